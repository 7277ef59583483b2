//! Tests of repairing lost ranges by writing their segments again with another replica's batches.

use crate::compacting::options;
use crate::support::*;
use crate::txn_index_scrub::append as append_transactional;
use keld_env::sim::{Crash, SimDisk};
use keld_env::{Disk as _, OpenMode};
use keld_log::{
    DamagedRange, LogConfig, LogDirectory, LogError, PartitionLog, PeerBatches, ReadBounds,
    ScrubStep, SegmentRewrite, Supply,
};
use keld_types::{BrokerEpoch, ErasedOffsets};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

const RECORDS: i64 = 20;
const RECORDS_PER_SEGMENT: i64 = 4;

fn config() -> LogConfig {
    LogConfig { replicated: true, retention_ms: -1, ..LogConfig::default() }
}

fn segment(base: i64) -> PathBuf {
    file(&format!("{base:020}.log"))
}

fn checkpoint(directory: &LogDirectory, log: &mut PartitionLog) {
    log.flush(NOW).unwrap();
    log.set_high_watermark(log.log_end_offset());
    directory.note_offsets(log);
    directory.write_checkpoints().unwrap();
}

/// A checkpointed replica with five segments.
fn written(config: &LogConfig) -> (SimDisk, LogDirectory, PartitionLog) {
    let (disk, directory, mut log) = fresh(config);
    for at in 0..RECORDS {
        if at % RECORDS_PER_SEGMENT == 0 {
            log.roll(NOW).unwrap();
        }
        let producer = Some(Producer { id: 7, epoch: 0, sequence: at as i32 });
        append_bytes(&mut log, &batch(&[at.to_string().as_bytes()], NOW, producer), 0, NOW)
            .unwrap();
    }
    checkpoint(&directory, &mut log);
    (disk, directory, log)
}

fn reopened(disk: &SimDisk, config: &LogConfig) -> (LogDirectory, PartitionLog) {
    let directory = open_directory(disk);
    let log = open_log(&directory, config).unwrap();
    (directory, log)
}

fn check_files(log: &mut PartitionLog) {
    for base in log.expected_files().suspects() {
        log.check_segment(base).unwrap();
    }
}

/// Repairs the first target with at most `fetches` single batches. Returns whether there was one.
fn rewrite(log: &mut PartitionLog, peer: &mut PartitionLog, fetches: usize) -> bool {
    let Some(target) = log.repair_targets(true).first().copied() else { return false };
    let mut rewrite = log.start_rewrite(target.from).unwrap().unwrap();
    fetch(&mut rewrite, peer, fetches);
    assert!(log.complete_rewrite(&mut rewrite, NOW).unwrap());
    true
}

/// Passes at most `fetches` single batches to `rewrite`, and finishes it.
fn fetch(rewrite: &mut SegmentRewrite, peer: &mut PartitionLog, fetches: usize) {
    let bounds = ReadBounds { bytes_max: 1, ..everything(peer) };
    for _ in 0..fetches {
        let Some(from) = rewrite.next_offset() else { break };
        let records = peer.read(from, &bounds).unwrap().read_all().unwrap();
        let extent = peer.extent();
        let high_watermark = peer.high_watermark();
        let batches = PeerBatches { records: &records, high_watermark, extent: Some(&extent) };
        assert_eq!(rewrite.append(&batches).unwrap(), Supply::Advanced);
    }
    rewrite.finish().unwrap();
}

/// Repairs every loss that is known or that reads find, and checks that no read skips a record.
#[track_caller]
fn repair_all(log: &mut PartitionLog, peer: &mut PartitionLog, context: &str) {
    let expected = read_values(peer).unwrap();
    for _ in 0..5 {
        match read_values(log) {
            Ok(found) if log.trouble().is_none() => {
                assert_eq!(found, expected, "{context}");
                return;
            }
            Ok(_) | Err(LogError::Damaged { .. }) => {
                assert!(rewrite(log, peer, usize::MAX), "{context}");
            }
            Err(error) => panic!("{context}: {error}"),
        }
    }
    panic!("{context}: {:?}", log.trouble());
}

/// Removes a segment file, or shortens it to the given length.
fn lose(disk: &SimDisk, base: i64, length: Option<u64>) {
    match length {
        Some(length) => {
            let file = disk.open(&segment(base), OpenMode::Write).unwrap();
            file.truncate(length).unwrap();
            file.sync_data().unwrap();
        }
        None => {
            disk.remove_file(&segment(base)).unwrap();
            disk.sync_dir(segment(base).parent().unwrap()).unwrap();
        }
    }
}

#[test]
fn a_removed_or_shortened_segment_is_never_skipped_and_comes_back() {
    let (peer_disk, _peer_directory, mut peer) = written(&config());
    let size = peer_disk.content(&segment(0)).unwrap().len() as u64 / 4;
    let lengths = [None, Some(0), Some(2 * size), Some(2 * size + 30)];
    for (base, length) in [0, 8, 16].into_iter().flat_map(|base| lengths.map(|it| (base, it))) {
        for is_running in [true, false] {
            let (mut disk, mut _directory, mut log) = written(&config());
            lose(&disk, base, length);
            if is_running {
                check_files(&mut log);
            } else {
                disk = disk.crashed(Crash::Killed);
                (_directory, log) = reopened(&disk, &config());
            }

            let context = format!("segment {base}, {length:?} bytes, running: {is_running}");
            assert_eq!(log.log_start_offset(), offset(0), "{context}");
            repair_all(&mut log, &mut peer, &context);
            assert_eq!(log.producers()[0].last_sequence, RECORDS as i32 - 1, "{context}");
            assert_eq!(append(&mut log, &[b"next"]).first_offset, offset(RECORDS), "{context}");

            let (_directory, mut log) = reopened(&disk.crashed(Crash::PowerLossAll), &config());
            assert_eq!(
                read_values(&mut log).unwrap(),
                read_values(&mut peer).unwrap(),
                "{context}"
            );
        }
    }
}

#[test]
fn a_segment_that_was_lost_with_the_epoch_checkpoint_comes_back_with_its_epochs() {
    let write = || {
        let (disk, directory, mut log) = fresh(&config());
        for at in 0..RECORDS {
            if at % RECORDS_PER_SEGMENT == 0 {
                log.roll(NOW).unwrap();
            }
            log.assign_epoch(epoch(at as i32 / 3), offset(at)).unwrap();
            append_bytes(&mut log, &batch(&[b"value"], NOW, None), at as i32 / 3, NOW).unwrap();
        }
        checkpoint(&directory, &mut log);
        (disk, directory, log)
    };
    let (_peer_disk, _peer_directory, mut peer) = write();
    for base in [0, 8] {
        let (disk, _directory, _log) = write();
        let disk = disk.crashed(Crash::Killed);
        disk.remove_file(&file("leader-epoch-checkpoint")).unwrap();
        lose(&disk, base, None);

        let (_directory, mut log) = reopened(&disk, &config());
        repair_all(&mut log, &mut peer, &format!("segment {base}"));
        assert_eq!(log.epoch_entries(), peer.epoch_entries(), "segment {base}");
        let (_directory, log) = reopened(&disk.crashed(Crash::PowerLossAll), &config());
        assert_eq!(log.epoch_entries(), peer.epoch_entries(), "segment {base}");
    }
}

/// In a compacted log, only the stored loss tells a gap from one that compaction has left.
#[test]
fn a_repair_continues_after_a_power_loss_at_any_point() {
    let config = LogConfig { compact: true, ..config() };
    let (_peer_disk, _peer_directory, mut peer) = written(&config);
    for (base, length) in [(0, None), (8, Some(100)), (16, Some(100))] {
        let (disk, _directory, mut log) = written(&config);
        lose(&disk, base, length);
        check_files(&mut log);

        disk.record();
        while rewrite(&mut log, &mut peer, 2) {}
        for changes in 0..=disk.recorded() {
            let crashed = disk.crashed_at(changes, Crash::PowerLoss { seed: changes as u64 });
            let (_directory, mut log) = reopened(&crashed.unwrap(), &config);
            repair_all(&mut log, &mut peer, &format!("segment {base}, after {changes} changes"));
        }
    }
}

#[test]
fn records_that_no_replica_has_are_skipped_and_stay_reported() {
    let (disk, directory, mut log) = written(&config());
    lose(&disk, 0, None);
    lose(&disk, 8, None);
    check_files(&mut log);
    let range = |from, to| DamagedRange { from: offset(from), to: offset(to) };
    assert_eq!(log.repair_targets(false), [range(0, 4), range(8, 12)]);

    log.end_search(range(8, 12), false).unwrap();
    assert!(log.read(offset(8), &everything(&log)).is_err(), "a replica has not responded");
    log.end_search(range(8, 12), true).unwrap();
    log.end_search(range(0, 4), true).unwrap();
    assert_eq!(log.log_start_offset(), offset(4));
    assert_eq!(read_values(&mut log).unwrap().len(), 12);

    checkpoint(&directory, &mut log);
    let (_directory, mut log) = reopened(&disk.crashed(Crash::Killed), &config());
    assert_eq!(read_values(&mut log).unwrap().len(), 12);
    assert!(log.trouble().unwrap().contains("offset 8 to 12"));
    assert_eq!((log.repair_targets(false), log.repair_targets(true)), (vec![], vec![range(8, 12)]));
}

#[test]
fn a_lost_segments_aborted_transactions_are_indexed_again() {
    let write = || {
        let (disk, directory, mut log) = fresh(&config());
        for end in [None, Some(false), Some(true)] {
            append_transactional(&mut log, if end == Some(true) { 2 } else { 1 }, end);
            log.roll(NOW).unwrap();
        }
        checkpoint(&directory, &mut log);
        (disk, directory, log)
    };
    let (_peer_disk, _peer_directory, mut peer) = write();
    let (disk, _directory, mut log) = write();
    let index = file("00000000000000000001.txnindex");
    let intact = disk.content(&index).unwrap();
    disk.remove_file(&index).unwrap();
    disk.remove_file(&file("00000000000000000001.snapshot")).unwrap();
    lose(&disk, 1, None);
    check_files(&mut log);
    let committed = ReadBounds { with_aborted: true, ..everything(&log) };
    assert!(matches!(log.read(offset(0), &committed), Err(LogError::Damaged { .. })));

    assert!(rewrite(&mut log, &mut peer, usize::MAX));
    assert_eq!(disk.crashed(Crash::PowerLossAll).content(&index).unwrap(), intact);
    assert_eq!(log.aborted_transactions(offset(0), offset(1)).unwrap().len(), 1);
    assert_eq!(log.last_stable_offset(), offset(3));
}

#[test]
fn a_compacted_replica_keeps_no_hole_from_a_power_loss_after_a_roll() {
    let config = LogConfig { compact: true, ..config() };
    let (disk, _directory, mut log) = written(&config);
    let synced = disk.content(&segment(16)).unwrap().len() as u64;
    append(&mut log, &[b"lost"]);
    log.roll(NOW).unwrap();
    append(&mut log, &[b"kept"]);

    let disk = disk.crashed(Crash::Killed);
    lose(&disk, 16, Some(synced));
    let (_directory, log) = reopened(&disk, &config);
    assert_eq!(log.log_end_offset(), offset(RECORDS));
}

#[test]
fn a_compacted_log_stays_damaged_until_all_of_its_lost_end_is_back() {
    let config = LogConfig { compact: true, ..config() };
    let (_peer_disk, _peer_directory, mut peer) = written(&config);
    let (disk, _directory, mut log) = written(&config);
    for base in [8, 12, 16] {
        lose(&disk, base, None);
    }
    check_files(&mut log);

    assert!(rewrite(&mut log, &mut peer, 1));
    assert_eq!(log.lost_tail(), Some(offset(9)));
    let (_directory, mut restarted) = reopened(&disk.crashed(Crash::Killed), &config);
    repair_all(&mut restarted, &mut peer, "restarted");
    repair_all(&mut log, &mut peer, "running");
}

#[test]
fn a_rewrite_brings_back_no_erased_record() {
    let (_peer_disk, _peer_directory, mut peer) = written(&config());
    let (disk, _directory, mut log) = written(&config());
    lose(&disk, 8, None);
    check_files(&mut log);
    let mut erased = ErasedOffsets::default();
    erased.insert(epoch(0), offset(9)..offset(10));

    let mut earlier = log.start_rewrite(offset(8)).unwrap().unwrap();
    fetch(&mut earlier, &mut peer, usize::MAX);
    log.start_erasure(&Arc::new(erased.clone()), &options(NOW)).unwrap();
    assert!(!log.complete_rewrite(&mut earlier, NOW).unwrap());
    drop(earlier);

    let mut later = log.start_rewrite(offset(8)).unwrap().unwrap();
    later.erase(erased);
    fetch(&mut later, &mut peer, usize::MAX);
    assert!(log.complete_rewrite(&mut later, NOW).unwrap());
    let offsets: Vec<i64> = read_values(&mut log).unwrap().iter().map(|it| it.0).collect();
    assert_eq!(offsets, (0..RECORDS).filter(|at| *at != 9).collect::<Vec<_>>());
}

#[test]
fn an_unreadable_range_is_replaced_whole_and_spares_later_appends() {
    let (_peer_disk, _peer_directory, mut peer) = written(&config());
    let (_disk, _directory, mut log) = written(&config());
    let mut scrub = log.start_scrub(offset(16)).unwrap();
    assert!(matches!(scrub.step(1), ScrubStep::Continue));
    log.note_unreadable(&scrub, &io::Error::other("bad sector"));

    let mut partial = log.start_rewrite(offset(17)).unwrap().unwrap();
    fetch(&mut partial, &mut peer, 1);
    assert!(!log.complete_rewrite(&mut partial, NOW).unwrap());
    drop(partial);

    for replica in [&mut log, &mut peer] {
        replica.truncate_to(offset(19), NOW).unwrap();
        append(replica, &[b"later"]);
    }
    repair_all(&mut log, &mut peer, "truncated");
}

#[test]
fn a_scrub_finding_is_reported_after_a_restart_until_it_is_repaired() {
    let (_peer_disk, _peer_directory, mut peer) = written(&config());
    for is_clean in [false, true] {
        let (disk, directory, mut log) = written(&config());
        let size = disk.content(&segment(4)).unwrap().len() as u64;
        disk.flip_bits(&segment(4), size / 2 - 2, 1).unwrap();
        let mut scrub = log.start_scrub(offset(4)).unwrap();
        assert!(matches!(scrub.step(size), ScrubStep::Suspect));
        log.confirm_corruption(&mut scrub).unwrap();
        let trouble = log.trouble().unwrap();
        if is_clean {
            assert!(directory.close_logs(vec![log], NOW).is_empty());
            directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
        }

        let disk = disk.crashed(Crash::Killed);
        let (_directory, mut log) = reopened(&disk, &config());
        assert_eq!(log.trouble(), Some(trouble), "clean: {is_clean}");
        assert!(rewrite(&mut log, &mut peer, usize::MAX));

        let disk = disk.crashed(Crash::Killed);
        let (_directory, mut log) = reopened(&disk, &config());
        assert_eq!(log.trouble(), None);
        assert!(disk.content(&file(".keld-corrupt")).is_err());
    }
}

#[test]
fn a_scrub_confirms_corruption_in_a_segment_that_has_grown() {
    let (disk, _directory, mut log) = fresh(&config());
    let append = |log: &mut PartitionLog| {
        append_bytes(log, &batch(&[b"value".as_slice()], NOW, None), 0, NOW).unwrap();
        log.flush(NOW).unwrap();
    };
    append(&mut log);
    // The checksum covers the attributes.
    disk.flip_bits(&segment(0), 22, 1).unwrap();
    let mut scrub = log.start_scrub(offset(0)).unwrap();
    assert!(matches!(scrub.step(1), ScrubStep::Suspect));

    append(&mut log);
    append(&mut log);
    log.confirm_corruption(&mut scrub).unwrap();

    assert_eq!(scrub.corrupt_ranges(), 1);
    assert!(log.trouble().is_some());
}

#[test]
fn a_copy_inherits_a_loss_and_restarts_after_its_repair() {
    let (_peer_disk, _peer_directory, mut peer) = written(&config());
    let (disk, _directory, mut log) = written(&config());
    lose(&disk, 8, None);
    check_files(&mut log);
    log.end_search(log.repair_targets(false)[0], true).unwrap();

    let (_copy_disk, _copy_directory, mut copy) = fresh(&LogConfig::default());
    while copy.log_end_offset() < log.log_end_offset() {
        let read = log.read(copy.log_end_offset(), &everything(&log)).unwrap();
        copy.append_as_follower(&read.read_all().unwrap(), epoch(0), NOW).unwrap();
    }
    copy.set_config(config());
    copy.inherit_losses(&log).unwrap();
    assert_eq!(copy.extent().unusable, log.extent().unusable);
    assert!(copy.trouble().unwrap().contains("offset 8 to 12"));

    assert!(rewrite(&mut log, &mut peer, usize::MAX));
    copy.restart_if_repaired(&log, NOW).unwrap();
    assert_eq!(copy.log_end_offset(), offset(0));
}
