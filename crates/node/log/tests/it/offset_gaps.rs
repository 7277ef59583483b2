//! Tests of replicas of a compacted log, which have offset gaps within and between segments
//! regardless of the current cleanup policy.

use crate::support::*;
use bytes::Bytes;
use keld_env::sim::{Crash, SimDisk};
use keld_env::{Disk, OpenMode};
use keld_log::{LogConfig, LogDirectory, PartitionLog};
use keld_record::{BatchBuilder, Compression, Record};
use std::io::IoSlice;

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 150,
        retention_ms: -1,
        ..LogConfig::default()
    }
}

/// Builds a compacted batch as a leader would send it to a follower. It has records only at
/// `offsets`, with gaps between them.
fn left(offsets: &[i64]) -> Bytes {
    let mut builder =
        BatchBuilder::new(Compression::None).base_offset(offset(offsets[0])).leader_epoch(epoch(3));
    for at in offsets {
        let value = format!("value-{at}-{}", "abcdefgh".repeat(4));
        let record = Record {
            offset: offset(*at),
            timestamp: NOW + at,
            key: Some(Bytes::from_static(b"k")),
            value: Some(value.into()),
            headers: Vec::new(),
        };
        builder.append_at(&record).unwrap();
    }
    builder.finish().unwrap()
}

/// Returns the record offsets of each test batch. The first batches have offset gaps of all sizes,
/// as compaction leaves them. The last ones are contiguous, as if written after compaction was
/// disabled.
fn batches() -> Vec<Vec<i64>> {
    let mut batches = vec![vec![7], vec![9, 12], vec![13], vec![40, 41, 49]];
    let mut next = 60;
    for step in 0..20 {
        batches.push(vec![next, next + 1 + step % 3]);
        next += 4 + step % 5 * 7;
    }
    batches.extend((0..12).map(|at| vec![next + at]));
    batches
}

fn copy(log: &mut PartitionLog, offsets: &[i64]) {
    log.append_as_follower(&left(offsets), epoch(3), NOW).unwrap();
}

fn offsets_of(log: &mut PartitionLog) -> Vec<i64> {
    read_values(log).unwrap().into_iter().map(|(at, _)| at).collect()
}

fn checkpoint(directory: &LogDirectory, log: &PartitionLog) {
    directory.note_offsets(log);
    directory.write_checkpoints().unwrap();
}

/// Checks that the log opens undamaged after a crash, has the flushed records and accepts appends.
fn check(disk: &SimDisk, written: &[i64], flushed: usize, crash: &Crash, context: &str) {
    let directory = open_directory(disk);
    let mut log = open_log(&directory, &config()).unwrap();
    assert_eq!(log.damaged(), [], "{context}");
    let found = offsets_of(&mut log);
    assert!(found.len() >= flushed, "{context}: {} of {flushed} are left", found.len());
    assert_eq!(found[..flushed], written[..flushed], "{context}");
    // A power loss may keep an unflushed segment but lose the end of the previous one, which looks
    // like a compaction gap.
    if matches!(crash, Crash::Killed | Crash::PowerLossAll) {
        assert_eq!(found, written[..found.len()], "{context}");
    }
    assert!(found.iter().all(|at| written.contains(at)), "{context}");
    let next = found.last().map_or(log.log_end_offset().get(), |last| last + 1);
    assert_eq!(log.log_end_offset().get(), next, "{context}");
    append_bytes(&mut log, &batch(&[b"new"], NOW, None), 4, NOW).unwrap();
    assert_eq!(offsets_of(&mut log).len(), found.len() + 1, "{context}");
}

#[test]
fn offset_gaps_are_not_reported_as_damage_after_any_crash() {
    let (disk, directory, mut log) = fresh(&config());
    disk.record();
    let mut written = Vec::new();
    // Operations done, records written by then, and how many of them are durable.
    let mut known = vec![(0, 0)];
    for (index, offsets) in batches().iter().enumerate() {
        copy(&mut log, offsets);
        written.extend_from_slice(offsets);
        if index % 7 == 3 {
            log.flush(NOW).unwrap();
            known.push((disk.recorded(), written.len()));
        }
        if index % 9 == 5 {
            checkpoint(&directory, &log);
        }
    }
    assert!(log.segment_count() > 4);
    for changes in 0..=disk.recorded() {
        let flushed = known.iter().rev().find(|(done, _)| *done <= changes).map_or(0, |k| k.1);
        let unsynced = disk.crashed_at(changes, Crash::Killed).unwrap().unsynced();
        let one = unsynced.saturating_sub(1 + changes % 3);
        let crashes = [
            Crash::Killed,
            Crash::PowerLossAll,
            Crash::PowerLoss { seed: changes as u64 },
            Crash::Keep((0..unsynced).map(|n| n != one).collect()),
        ];
        for crash in crashes {
            let context = format!("{changes} changes, {crash:?}");
            let left = disk.crashed_at(changes, crash.clone()).unwrap();
            check(&left, &written, flushed, &crash, &context);
        }
    }
}

/// Checks that a log accepts an offset gap between two segments. A Kafka follower creates one when
/// it starts a segment at the first batch after a gap.
#[test]
fn a_segment_may_start_after_an_offset_gap() {
    let (disk, directory, log) = fresh(&config());
    drop((log, directory));
    for (base, offsets) in [(0, vec![vec![0, 2], vec![5]]), (9, vec![vec![9], vec![11]])] {
        let path = file(&format!("{base:020}.log"));
        let bytes: Vec<u8> = offsets.iter().flat_map(|offsets| left(offsets).to_vec()).collect();
        let file = disk.open(&path, OpenMode::Truncate).unwrap();
        file.write_all_at(&mut [IoSlice::new(&bytes)], 0).unwrap();
    }
    let directory = open_directory(&disk);
    let mut log = open_log(&directory, &config()).unwrap();
    assert_eq!(log.damaged(), []);
    assert_eq!(offsets_of(&mut log), [0, 2, 5, 9, 11]);
    assert_eq!(log.log_end_offset(), offset(12));
}

/// Checks that a corrupt base offset is not mistaken for a compaction gap. The checksum does not
/// cover the base offset, but the next batch reveals the corruption.
#[test]
fn a_corrupt_base_offset_is_reported_as_damage_and_not_taken_for_a_gap() {
    let (disk, directory, mut log) = fresh(&config());
    for at in 0..4 {
        copy(&mut log, &[at]);
    }
    log.flush(NOW).unwrap();
    checkpoint(&directory, &log);
    drop((log, directory));
    let size = left(&[0]).len() as u64;
    for (at, byte, mask) in [(1, 7, 0x10), (1, 6, 0x01), (3, 7, 0x40)] {
        let disk = disk.crashed(Crash::Killed);
        disk.flip_bits(&file("00000000000000000000.log"), at * size + byte, mask).unwrap();
        let log = open_log(&open_directory(&disk), &config()).unwrap();
        assert_eq!(log.damaged().len(), 1, "batch {at}, byte {byte}");
        assert_eq!(log.log_end_offset(), offset(4));
    }
}
