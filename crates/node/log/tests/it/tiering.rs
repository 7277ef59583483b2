//! Tests of a tiered log's local part: exports, trimming, and continuing after remote records.

use crate::support::*;
use keld_env::Disk;
use keld_env::sim::{Crash, SimDisk};
use keld_log::{
    ExportedSegment, LogConfig, LogDirectory, LogError, PartitionLog, PrependedSegment, RemoteState,
};
use keld_record::{BatchBuilder, BatchProducer, Compression, EndTxnMarker};
use keld_types::{BrokerEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use std::path::Path;

const EPOCHS: [(i32, i64); 3] = [(1, 0), (2, 5), (3, 25)];

fn config() -> LogConfig {
    LogConfig { tiered: true, index_interval_bytes: 100, ..LogConfig::default() }
}

fn epochs(entries: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
    entries.iter().map(|(number, start)| (epoch(*number), offset(*start))).collect()
}

/// Appends the test record with offset `at`. At offset 3 producer 7 begins a transaction, and at
/// offset 23 it aborts that transaction.
fn append_at(log: &mut PartitionLog, at: i64) {
    let (number, _) = EPOCHS.into_iter().rfind(|(_, start)| *start <= at).unwrap();
    let mut builder =
        BatchBuilder::new(Compression::None).base_offset(offset(at)).leader_epoch(epoch(number));
    if at == 3 || at == 23 {
        let (id, epoch) = (ProducerId::new(7), ProducerEpoch::new(0));
        builder = builder.producer(BatchProducer { id, epoch, base_sequence: 0 });
        builder = builder.transactional(true).control(at == 23);
    }
    if at == 23 {
        let marker = EndTxnMarker { committed: false, coordinator_epoch: 0 };
        builder.append_control(NOW + at, &marker.to_control_record()).unwrap();
    } else {
        builder.append(NOW + at, None, Some(b"0123456789"), &[]).unwrap();
    }
    log.append_as_follower(&builder.finish().unwrap(), epoch(number), NOW).unwrap();
    log.set_high_watermark(log.log_end_offset());
}

/// Creates a flushed log with one record for each offset below `end`, and ten records per segment.
fn filled(end: i64) -> (SimDisk, LogDirectory, PartitionLog) {
    let (disk, directory, mut log) = fresh(&config());
    for at in 0..end {
        if at % 10 == 0 {
            log.roll(NOW).unwrap();
        }
        append_at(&mut log, at);
    }
    log.flush(NOW).unwrap();
    (disk, directory, log)
}

fn export(log: &mut PartitionLog, base: i64) -> Result<Option<ExportedSegment>, LogError> {
    log.begin_export(offset(base))?.map(|export| export.run()).transpose()
}

fn trim(log: &mut PartitionLog, below: i64) -> usize {
    let Some(mut trim) = log.plan_trim(offset(below)) else { return 0 };
    trim.prepare().unwrap();
    let count = log.complete_trim(&trim, NOW).unwrap();
    log.removal().run().unwrap();
    count
}

fn starts(log: &PartitionLog) -> (i64, i64) {
    (log.log_start_offset().get(), log.local_start_offset().get())
}

fn reopened(disk: &SimDisk, config: &LogConfig) -> PartitionLog {
    open_log(&open_directory(disk), config).unwrap()
}

fn aborted(log: &mut PartitionLog) -> Vec<i64> {
    let found = log.aborted_transactions(log.local_start_offset(), log.log_end_offset()).unwrap();
    found.iter().map(|it| it.first_offset.get()).collect()
}

#[test]
fn an_export_has_the_segment_and_the_files_that_kafka_uploads() {
    let (disk, _directory, mut log) = filled(35);
    let exported = export(&mut log, 20).unwrap().unwrap();
    let on_disk = |name: &str| disk.content(&file(name)).unwrap();
    assert_eq!((exported.next_offset, exported.max_timestamp), (offset(30), NOW + 29));
    assert_eq!(exported.size, on_disk("00000000000000000020.log").len() as u64);
    assert_eq!(exported.offset_index, on_disk("00000000000000000020.index"));
    assert_eq!(exported.time_index, on_disk("00000000000000000020.timeindex"));
    assert_eq!(exported.transaction_index.unwrap(), on_disk("00000000000000000020.txnindex"));
    assert_eq!(exported.producer_snapshot, on_disk("00000000000000000030.snapshot"));
    assert_eq!(exported.segment_epochs, epochs(&[(2, 20), (3, 25)]));
    assert_eq!(keld_log::decode_leader_epochs(&exported.leader_epochs), Ok(epochs(&EPOCHS)));
    assert!(export(&mut log, 10).unwrap().unwrap().transaction_index.is_none());
    assert!(export(&mut log, 30).unwrap().is_none(), "the active segment");
}

#[test]
fn a_segment_above_the_last_stable_offset_is_not_exported() {
    let (_disk, _directory, mut log) = filled(23);
    assert!(export(&mut log, 0).unwrap().is_none());
    append_at(&mut log, 23);
    assert!(export(&mut log, 0).unwrap().is_some());
}

#[test]
fn a_missing_snapshot_is_rebuilt_for_an_export_and_a_trim() {
    let (disk, _directory, mut log) = filled(35);
    let expected = export(&mut log, 10).unwrap().unwrap().producer_snapshot;
    let open = keld_log::open_transactions(&expected).unwrap();
    assert_eq!(open[0].current_txn_start_offset, Some(offset(3)));
    for name in ["00000000000000000020.snapshot", "00000000000000000010.snapshot"] {
        disk.remove_file(&file(name)).unwrap();
        assert_eq!(export(&mut log, 10).unwrap().unwrap().producer_snapshot, expected, "{name}");
    }
    assert_eq!(trim(&mut log, 20), 2);
    assert_eq!(disk.content(&file("00000000000000000020.snapshot")).unwrap(), expected);
}

#[test]
fn a_corrupt_segment_is_not_exported() {
    let (disk, _directory, mut log) = filled(35);
    disk.flip_bits(&file("00000000000000000010.log"), 70, 1).unwrap();
    let error = export(&mut log, 10).unwrap_err();
    assert!(matches!(error, LogError::Corrupt { position: 0, .. }), "{error}");
}

#[test]
fn trimmed_offsets_are_remote_and_not_out_of_range() {
    let (_disk, _directory, mut log) = filled(35);
    log.increment_log_start_offset(offset(2)).unwrap();
    assert_eq!(trim(&mut log, 29), 2);
    assert_eq!(starts(&log), (2, 20));
    let bounds = everything(&log);
    assert!(matches!(log.read(offset(1), &bounds), Err(LogError::OffsetOutOfRange { .. })));
    assert!(matches!(log.read(offset(2), &bounds), Err(LogError::Remote { .. })));
    assert!(matches!(log.read(offset(19), &bounds), Err(LogError::Remote { .. })));
    assert_eq!(records_of(&log.read(offset(20), &bounds).unwrap())[0].offset, offset(20));
    assert_eq!(log.epoch_entries(), epochs(&[(1, 2), (2, 5), (3, 25)]));
    assert_eq!(trim(&mut log, 100), 1, "the active segment stays");
    log.increment_log_start_offset(offset(32)).unwrap();
    assert_eq!(starts(&log), (32, 32));
}

#[test]
fn retention_deletes_only_what_lies_below_the_log_start() {
    let (_disk, _directory, mut log) = filled(35);
    log.set_config(LogConfig { retention_ms: 1, retention_bytes: 1, ..config() });
    assert_eq!(log.delete_old_segments(NOW + 1_000_000).unwrap(), 0);
    assert_eq!(log.next_deletion_ms(), None);
    log.increment_log_start_offset(offset(12)).unwrap();
    assert_eq!(log.delete_old_segments(NOW + 1_000_000).unwrap(), 1);
}

#[test]
fn the_log_start_survives_a_restart_in_kafkas_checkpoint() {
    let (disk, directory, mut log) = filled(35);
    log.increment_log_start_offset(offset(2)).unwrap();
    trim(&mut log, 20);
    assert!(directory.close_logs(vec![log], NOW).is_empty());
    directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
    let checkpoint = disk.content(&Path::new(DIR).join("log-start-offset-checkpoint")).unwrap();
    assert_eq!(checkpoint, b"0\n1\ntopic 0 2\n");
    for removed in [None, Some(".keld-manifest"), Some(".kafka_cleanshutdown")] {
        let stopped = || {
            let disk = disk.crashed(Crash::Killed);
            removed.inspect(|name| disk.remove_file(&Path::new(DIR).join(name)).unwrap());
            disk
        };
        let mut log = reopened(&stopped(), &config());
        assert_eq!(starts(&log), (2, 20), "without {removed:?}");
        assert_eq!(log.epoch_entries(), epochs(&[(1, 2), (2, 5), (3, 25)]));
        assert_eq!(aborted(&mut log), [3]);
        let untiered = reopened(&stopped(), &LogConfig::default());
        assert_eq!(starts(&untiered), (20, 20), "without {removed:?}");
    }
}

#[test]
fn switching_tiering_off_moves_the_log_start_to_the_local_start() {
    let (_disk, _directory, mut log) = filled(35);
    trim(&mut log, 20);
    log.set_config(LogConfig::default());
    assert_eq!(starts(&log), (20, 20));
    assert_eq!(log.earliest_epoch(), Some(epoch(2)));
    assert_eq!(trim(&mut log, 30), 0);
}

#[test]
fn records_that_expire_after_tiering_has_ended_stay_deleted() {
    let (disk, directory, mut log) = filled(35);
    let retention_bytes = i64::try_from(log.size_bytes() / 2).unwrap();
    log.set_config(LogConfig { retention_bytes, tiered: false, ..config() });
    assert_eq!(log.delete_old_segments(NOW).unwrap(), 1);
    let after_crash = || starts(&reopened(&disk.crashed(Crash::Killed), &config()));

    assert_eq!(after_crash(), (10, 10));
    directory.note_offsets(&log);
    directory.write_checkpoints().unwrap();
    assert_eq!(after_crash(), (10, 10));
}

#[test]
fn a_crash_during_a_trim_keeps_the_log_start_the_epochs_and_the_producers() {
    let (disk, _directory, mut log) = filled(35);
    disk.record();
    trim(&mut log, 20);
    for changes in 0..=disk.recorded() {
        let crashes = (0..4).map(|seed| Crash::PowerLoss { seed });
        for crash in crashes.chain([Crash::Killed, Crash::PowerLossAll]) {
            let state = format!("{crash:?} after {changes} changes");
            let crashed = disk.crashed_at(changes, crash).unwrap();
            // A power loss can also destroy this file, which is rewritten in place.
            crashed.remove_file(&file("leader-epoch-checkpoint")).unwrap();
            let mut log = reopened(&crashed, &config());
            assert!(matches!(starts(&log), (0, 0 | 10 | 20)), "{state}");
            assert_eq!(log.epoch_entries(), epochs(&EPOCHS), "{state}");
            assert_eq!(aborted(&mut log), [3], "{state}");
        }
    }
}

fn state_at_20() -> RemoteState {
    let (_disk, _directory, mut log) = filled(35);
    let exported = export(&mut log, 10).unwrap().unwrap();
    let state = RemoteState {
        log_start: Offset::ZERO,
        end: exported.next_offset,
        epochs: keld_log::decode_leader_epochs(&exported.leader_epochs).unwrap(),
        producer_snapshot: exported.producer_snapshot,
    };
    assert_eq!(log.remote_state().unwrap(), None);
    trim(&mut log, 20);
    assert_eq!(log.remote_state().unwrap().as_ref(), Some(&state));
    state
}

#[test]
fn a_reset_log_continues_the_transactions_of_its_remote_records() {
    let (_disk, _directory, mut log) = filled(2);
    log.reset_to_remote(&state_at_20(), NOW).unwrap();
    assert_eq!((starts(&log), log.high_watermark()), ((0, 20), offset(20)));
    assert_eq!(log.last_stable_offset(), offset(3));
    (20..25).for_each(|at| append_at(&mut log, at));
    assert_eq!((log.last_stable_offset(), aborted(&mut log)), (offset(25), vec![3]));
}

#[test]
fn a_crash_during_a_reset_leaves_the_old_log_an_empty_one_or_the_new_one() {
    let state = state_at_20();
    let (disk, _directory, mut log) = filled(2);
    disk.record();
    log.reset_to_remote(&state, NOW).unwrap();
    for changes in 0..=disk.recorded() {
        let crashes = (0..4).map(|seed| Crash::PowerLoss { seed });
        for crash in crashes.chain([Crash::Killed, Crash::PowerLossAll]) {
            let what = format!("{crash:?} after {changes} changes");
            let log = reopened(&disk.crashed_at(changes, crash).unwrap(), &config());
            assert!(log.damaged().is_empty(), "{what}");
            if log.log_end_offset() == offset(20) {
                assert_eq!(starts(&log), (0, 20), "{what}");
                assert_eq!(log.epoch_entries(), state.epochs, "{what}");
                assert_eq!(log.first_unstable_offset(), Some(offset(3)), "{what}");
            } else {
                assert!(changes < disk.recorded() && log.log_end_offset() <= offset(2), "{what}");
                assert!(log.producers().is_empty() && log.latest_epoch() <= epoch(1), "{what}");
            }
        }
    }
}

#[test]
fn an_invalid_remote_state_changes_nothing() {
    let (_disk, _directory, mut log) = filled(2);
    let state = RemoteState { producer_snapshot: vec![1; 20].into(), ..state_at_20() };
    let error = log.reset_to_remote(&state, NOW).unwrap_err();
    assert!(error.to_string().contains("invalid producer snapshot"), "{error}");
    assert_eq!(read_values(&mut log).unwrap().len(), 2);
}

#[test]
fn a_truncation_below_the_local_start_does_not_raise_the_log_start() {
    let (_disk, _directory, mut log) = filled(35);
    log.increment_log_start_offset(offset(2)).unwrap();
    trim(&mut log, 20);
    log.truncate_to(offset(20), NOW).unwrap();
    assert_eq!((starts(&log), log.first_unstable_offset()), ((2, 20), Some(offset(3))));
    log.truncate_to(offset(15), NOW).unwrap();
    assert_eq!((starts(&log), log.log_end_offset()), ((2, 2), offset(2)));
}

#[test]
fn a_trim_that_was_planned_before_a_truncation_is_dropped() {
    let (_disk, _directory, mut log) = filled(35);
    let mut trim = log.plan_trim(offset(20)).unwrap();
    trim.prepare().unwrap();
    log.truncate_to(offset(25), NOW).unwrap();
    assert_eq!(log.complete_trim(&trim, NOW).unwrap(), 0);
}

/// Writes the segment for `base..end` from the exports of an untrimmed log.
fn fetched(log: &PartitionLog, base: i64, end: i64) -> PrependedSegment {
    let (disk, _directory, mut source) = filled(35);
    let batches = disk.content(&file(&format!("{base:020}.log"))).unwrap();
    let aborted = export(&mut source, base).unwrap().unwrap().transaction_index;
    let previous = export(&mut source, base - 10).unwrap();
    let producers = previous.map(|it| it.producer_snapshot).unwrap_or_default();

    let mut new = log.begin_prepend(offset(base)..offset(end)).unwrap().unwrap();
    // Batches that the segment already has are skipped.
    new.append(&batches).unwrap();
    new.append(&batches).unwrap();
    new.finish(&aborted.unwrap_or_default(), &producers).unwrap();
    new
}

fn has_fetched_files(disk: &SimDisk) -> bool {
    let log_file = file("x");
    let entries = disk.list(log_file.parent().unwrap()).unwrap();
    entries.iter().any(|entry| entry.name.ends_with(".fetched"))
}

#[test]
fn a_crash_while_segments_are_prepended_leaves_whole_segments() {
    let (disk, _directory, mut log) = filled(35);
    let values = read_values(&mut log).unwrap();
    trim(&mut log, 30);
    disk.record();
    for base in [20, 10, 0] {
        let mut new = fetched(&log, base, base + 10);
        assert!(log.complete_prepend(&mut new, NOW).unwrap());
        assert_eq!((starts(&log), aborted(&mut log)), ((0, base), vec![3]));
    }
    assert_eq!(read_values(&mut log).unwrap(), values);

    for changes in 0..=disk.recorded() {
        let crashes = (0..2).map(|seed| Crash::PowerLoss { seed });
        for crash in crashes.chain([Crash::Killed, Crash::PowerLossAll]) {
            let state = format!("{crash:?} after {changes} changes");
            let crashed = disk.crashed_at(changes, crash).unwrap();
            let mut log = reopened(&crashed, &config());
            assert!(log.damaged().is_empty() && !has_fetched_files(&crashed), "{state}");
            assert_eq!(log.log_end_offset(), offset(35), "{state}");

            let (log_start, local_start) = starts(&log);
            assert!(log_start == 0 && (changes < disk.recorded() || local_start == 0), "{state}");
            assert_eq!(aborted(&mut log).is_empty(), local_start == 30, "{state}");
            log.set_config(LogConfig::default());
            let kept: Vec<_> =
                values.iter().filter(|(at, _)| *at >= local_start).cloned().collect();
            assert_eq!(read_values(&mut log).unwrap(), kept, "{state}");
        }
    }
}

#[test]
fn a_prepended_segment_ends_at_the_local_start_and_is_void_after_a_truncation() {
    let (disk, _directory, mut log) = filled(2);
    let producer_snapshot = bytes::Bytes::new();
    let state = RemoteState { end: offset(22), producer_snapshot, ..state_at_20() };
    log.reset_to_remote(&state, NOW).unwrap();
    append_at(&mut log, 22);
    assert!(log.begin_prepend(offset(10)..offset(20)).unwrap().is_none());

    let mut new = fetched(&log, 20, 22);
    log.truncate_to(offset(22), NOW).unwrap();
    assert!(!log.complete_prepend(&mut new, NOW).unwrap());
    drop(new);
    assert!(!has_fetched_files(&disk));

    // The remote segment's abort marker at offset 23 is not part of this log.
    let mut new = fetched(&log, 20, 22);
    assert!(log.complete_prepend(&mut new, NOW).unwrap());
    assert_eq!((starts(&log), aborted(&mut log)), ((0, 20), vec![]));
    let bounds = everything(&log);
    assert_eq!(records_of(&log.read(offset(20), &bounds).unwrap()).len(), 2);
}
