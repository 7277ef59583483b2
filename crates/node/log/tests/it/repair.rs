//! Tests of finding corrupt batches, and of repairing them with another replica's bytes.

use crate::support::*;
use keld_env::sim::{Crash, SimDisk};
use keld_log::{LogConfig, LogDirectory, PartitionLog, Patch, ScrubStep, TruncatedRecords};
use keld_types::Offset;
use std::path::Path;

const SEGMENT: &str = "00000000000000000000.log";

/// A checkpointed log of five batches of equal size, and its bytes.
fn written(leader_epoch: i32) -> (SimDisk, LogDirectory, PartitionLog, Vec<u8>) {
    let (disk, directory, mut log) = fresh(&LogConfig::default());
    for sequence in 0..5 {
        let producer = Some(Producer { id: 7, epoch: 0, sequence });
        append_bytes(&mut log, &batch(&[b"value"], NOW, producer), leader_epoch, NOW).unwrap();
    }
    log.flush(NOW).unwrap();
    directory.note_offsets(&log);
    directory.write_checkpoints().unwrap();
    let bytes = disk.content(&file(SEGMENT)).unwrap();
    (disk, directory, log, bytes)
}

fn scrub(log: &mut PartitionLog) {
    let Some(mut scrub) = log.start_scrub(Offset::ZERO) else { return };
    loop {
        match scrub.step(100) {
            ScrubStep::Continue => {}
            ScrubStep::Done => return,
            ScrubStep::Suspect => log.confirm_corruption(&mut scrub).unwrap(),
            ScrubStep::Unreadable(error) => panic!("{error}"),
        }
    }
}

/// Repairs the log from a replica with `bytes` that supplies one batch at a time.
fn repair(log: &mut PartitionLog, bytes: &[u8]) {
    while let Some(from) = log.patchable_offsets().first().copied() {
        let batch = bytes.chunks(bytes.len() / 5).nth(from.get() as usize).unwrap();
        assert_eq!(log.patch(from, batch, NOW).unwrap(), Patch::Applied);
    }
}

#[test]
fn every_corrupt_byte_is_found_and_repaired() {
    let length = written(0).3.len();
    // No checksum covers the leader epoch.
    let positions = (0..length).filter(|at| !(12..16).contains(&(at % (length / 5))));
    for (position, is_restarted) in positions.flat_map(|at| [(at, false), (at, true)]) {
        let (mut disk, mut _directory, mut log, bytes) = written(0);
        disk.flip_bits(&file(SEGMENT), position as u64, 0x10).unwrap();
        if is_restarted {
            disk = disk.crashed(Crash::Killed);
            _directory = open_directory(&disk);
            log = open_log(&_directory, &LogConfig::default()).unwrap();
        }
        scrub(&mut log);
        assert!(log.trouble().is_some(), "byte {position}, restarted: {is_restarted}");

        repair(&mut log, &bytes);
        assert_eq!(log.trouble(), None);
        assert_eq!(log.producers()[0].last_sequence, 4);
        assert_eq!(append(&mut log, &[b"next"]).first_offset, offset(5));
        assert_eq!(read_values(&mut log).unwrap().len(), 6);
        let durable = disk.crashed(Crash::PowerLossAll);
        assert_eq!(durable.content(&file(SEGMENT)).unwrap(), bytes, "byte {position}");
    }
}

#[test]
fn a_range_of_several_batches_takes_only_intact_batches_of_the_same_history() {
    let (disk, _directory, _log, bytes) = written(0);
    let size = bytes.len() / 5;
    for batch in [1, 2, 4] {
        disk.flip_bits(&file(SEGMENT), (batch * size + 65) as u64, 1).unwrap();
    }
    let disk = disk.crashed(Crash::Killed);
    let corrupt = disk.content(&file(SEGMENT)).unwrap();
    let directory = open_directory(&disk);
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();

    assert_eq!(log.patch(offset(1), &corrupt[size..], NOW).unwrap(), Patch::Nothing);
    assert_eq!(log.patch(offset(1), &written(1).3[size..], NOW).unwrap(), Patch::Mismatch);
    assert_eq!(disk.content(&file(SEGMENT)).unwrap(), corrupt);

    repair(&mut log, &bytes);
    assert_eq!(log.damaged(), []);
    assert_eq!(disk.content(&file(SEGMENT)).unwrap(), bytes);
}

#[test]
fn a_scrub_finding_does_not_stop_appends_and_a_truncation_is_no_finding() {
    let (disk, _directory, mut log, _) = written(0);
    let mut overtaken = log.start_scrub(Offset::ZERO).unwrap();
    log.truncate_to(offset(2), NOW).unwrap();
    assert!(matches!(overtaken.step(1000), ScrubStep::Suspect));
    log.confirm_corruption(&mut overtaken).unwrap();
    assert_eq!(log.trouble(), None);

    disk.flip_bits(&file(SEGMENT), 65, 1).unwrap();
    scrub(&mut log);
    assert!(log.trouble().unwrap().contains("offset 0 to 1"));
    assert_eq!(append(&mut log, &[b"next"]).first_offset, offset(2));
}

#[test]
fn truncated_committed_records_are_kept_in_a_bounded_number_of_files() {
    let (disk, _directory, mut log, bytes) = written(0);
    let size = bytes.len() / 5;
    let list = |disk: &SimDisk| TruncatedRecords::list(disk, &Path::new(DIR).join("topic-0"));
    log.set_high_watermark(offset(4));
    log.keep_committed_from(offset(2), NOW, keld_log::TruncationCause::Election);
    log.truncate_to(offset(2), NOW).unwrap();

    let disk = disk.crashed(Crash::PowerLossAll);
    let copies = list(&disk).unwrap();
    let [copy] = &copies[..] else { panic!("{copies:?}") };
    assert_eq!((copy.from, copy.to, copy.is_complete), (offset(2), offset(4), true));
    assert_eq!(disk.content(&copy.path).unwrap(), bytes[2 * size..4 * size]);

    let directory = open_directory(&disk);
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();
    assert_eq!(read_values(&mut log).unwrap().len(), 2);
    log.set_high_watermark(offset(2));
    log.keep_committed_from(offset(1), NOW, keld_log::TruncationCause::Link);
    for later in 1..=10 {
        log.keep_committed_from(offset(1), NOW + later, keld_log::TruncationCause::Election);
    }
    let times: Vec<i64> = list(&disk).unwrap().iter().map(|it| it.truncated_ms - NOW).collect();
    assert_eq!(times, [0, 3, 4, 5, 6, 7, 8, 9, 10], "a link's copy is never replaced");
}

#[test]
fn every_corrupt_index_byte_is_found_and_rebuilt() {
    let config = LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
    let (disk, _directory, mut log) = fresh(&config);
    for later in 0..4 {
        append_bytes(&mut log, &batch(&[b"value"], NOW + later, None), 0, NOW).unwrap();
    }
    log.roll(NOW).unwrap();
    log.flush(NOW).unwrap();
    let finished = |log: &PartitionLog| {
        let mut scrub = log.start_scrub(Offset::ZERO).unwrap();
        assert!(matches!(scrub.step(1 << 20), ScrubStep::Done));
        scrub
    };
    assert!(!finished(&log).has_wrong_index());

    for name in ["00000000000000000000.index", "00000000000000000000.timeindex"] {
        let intact = disk.content(&file(name)).unwrap();
        assert!(intact.len() >= 24, "{name}");
        for position in 0..intact.len() {
            disk.flip_bits(&file(name), position as u64, 1).unwrap();
            let scrub = finished(&log);
            assert!(scrub.has_wrong_index(), "{name}, byte {position}");
            assert!(log.repair_indexes(&scrub).unwrap());
            assert_eq!(disk.content(&file(name)).unwrap(), intact, "{name}, byte {position}");
        }
    }
}
