//! Tests of replaying the write-ahead journal after a crash: which records are restored, and which
//! logs must not be modified.

mod handover;
mod overlap;

use crate::support::*;
use keld_env::sim::{Crash, DiskFault, DiskOperation, FaultEffect, SimDisk};
use keld_env::{Disk, OpenMode};
use keld_log::{DirectoryKind, Journal, LogConfig, LogDirectory, PartitionLog};
use keld_types::BrokerEpoch;
use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const SEGMENT: &str = "00000000000000000000.log";
const JOURNAL: &str = "/data/.keld-journal-0";

/// Starts a directory's journal, at its smallest size.
pub(crate) fn start_journal(directory: &LogDirectory, seed: u64) -> Arc<Journal> {
    directory.start_journal(1, seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)).unwrap()
}

/// Makes the log's appends durable as the broker would: through the write-ahead journal if
/// possible, otherwise with a normal flush. Returns whether it used the journal.
pub(crate) fn commit(log: &mut PartitionLog, journal: &Journal) -> bool {
    if journal.start_recycling() {
        journal.recycle().unwrap();
    }
    let mut record = journal.begin();
    let journaled = log.prepare_journaled(&mut record);
    let result = journal.write(record.finish());
    let Some(flush) = journaled else {
        if log.journal_bytes().is_some() && !log.has_journal_lease() {
            log.create_journal_lease(journal).unwrap();
        }
        log.flush(NOW).unwrap();
        return false;
    };
    log.complete_flush(flush.finish(&result), NOW).unwrap();
    true
}

struct Node {
    disk: SimDisk,
    directory: LogDirectory,
    journal: Arc<Journal>,
    log: PartitionLog,
}

impl Node {
    /// Creates a test log with two synced records, whose values are `s0` and `s1`. The log is ready
    /// to make its next append durable through the write-ahead journal.
    fn new(config: &LogConfig) -> Self {
        let (disk, directory, mut log) = fresh(config);
        let journal = start_journal(&directory, 1);
        for value in [b"s0", b"s1"] {
            append(&mut log, &[value]);
            assert!(!commit(&mut log, &journal));
        }
        Self { disk, directory, journal, log }
    }

    /// Creates a test log like [`Self::new`], then appends the values `j2`, `j3` and `j4`. They are
    /// durable only in the write-ahead journal.
    fn journaled() -> Self {
        let mut node = Self::new(&LogConfig::default());
        ["j2", "j3", "j4"].into_iter().for_each(|value| node.write(value));
        node
    }

    fn write(&mut self, value: &str) {
        append(&mut self.log, &[value.as_bytes()]);
        assert!(commit(&mut self.log, &self.journal), "{value} was not journaled");
        assert_eq!(self.log.durable_offset(), self.log.log_end_offset());
    }
}

/// Opens the log on `disk` and returns its values, separated by spaces.
fn values(disk: &SimDisk) -> String {
    let directory = open_directory(disk);
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();
    assert_eq!(log.damaged(), []);
    let found = read_values(&mut log).unwrap().into_iter();
    found.map(|(_, value)| String::from_utf8(value).unwrap()).collect::<Vec<_>>().join(" ")
}

fn names(disk: &SimDisk, dir: &Path) -> Vec<String> {
    disk.list(dir).unwrap().into_iter().map(|entry| entry.name).collect()
}

fn leases(disk: &SimDisk) -> Vec<PathBuf> {
    let names = names(disk, &file("")).into_iter();
    names.filter(|name| name.ends_with(".timeindex.deleted")).map(|name| file(&name)).collect()
}

fn overwrite(disk: &SimDisk, path: &Path, content: &[u8]) {
    let file = disk.open(path, OpenMode::Truncate).unwrap();
    file.write_all_at(&mut [IoSlice::new(content)], 0).unwrap();
    file.sync_data().unwrap();
}

/// Returns the bytes of a segment file that holds the values `s0` and `s1`, followed by `others`.
/// Tests use it to simulate a log that another broker has appended to.
fn other_segment(others: &[&str]) -> Vec<u8> {
    let (disk, _directory, mut log) = fresh(&LogConfig::default());
    for value in ["s0", "s1"].iter().chain(others) {
        append(&mut log, &[value.as_bytes()]);
    }
    disk.content(&file(SEGMENT)).unwrap()
}

#[test]
fn a_replay_restores_what_a_power_loss_took_from_the_segment() {
    let node = Node::journaled();
    let disk = node.disk.crashed(Crash::PowerLossAll);
    let complete = node.disk.content(&file(SEGMENT)).unwrap();
    let left = disk.content(&file(SEGMENT)).unwrap().len();
    assert!(left < complete.len());

    let replay = LogDirectory::recover(Arc::new(disk.clone()), DIR.into()).unwrap();
    assert_eq!(
        (replay.restored_segments, replay.restored_bytes),
        (1, (complete.len() - left) as u64)
    );
    let disk = disk.crashed(Crash::PowerLossAll);
    assert_eq!(disk.content(&file(SEGMENT)).unwrap(), complete);
    assert!(!LogDirectory::recover(Arc::new(disk.clone()), DIR.into()).unwrap().was_found);
    assert_eq!(values(&disk), "s0 s1 j2 j3 j4");
    assert_eq!(leases(&disk), [] as [PathBuf; 0]);
}

#[test]
fn after_a_kill_the_segment_is_complete_and_the_replay_syncs_it() {
    let disk = Node::journaled().disk.crashed(Crash::Killed);
    assert_eq!(open_directory(&disk).journal_replay().restored_bytes, 0);
    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4");
}

#[test]
fn a_clean_shutdown_leaves_neither_journal_nor_leases() {
    let Node { disk, directory, log, .. } = Node::journaled();
    assert!(directory.close_logs(vec![log], NOW).is_empty());
    directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
    let disk = disk.crashed(Crash::PowerLossAll);
    assert!(!names(&disk, Path::new(DIR)).iter().any(|name| name.contains("journal")));
    assert_eq!(leases(&disk), [] as [PathBuf; 0]);
    assert_eq!(values(&disk), "s0 s1 j2 j3 j4");
}

#[test]
fn the_background_sync_makes_the_journal_unnecessary() {
    let mut node = Node::journaled();
    assert!(node.log.close_idle_file() && node.log.close_idle_file(), "the file stays open");
    node.journal.sync_segments().unwrap();
    assert!(!node.log.close_idle_file());
    let disk = node.disk.crashed(Crash::PowerLossAll);
    disk.remove_file(Path::new(JOURNAL)).unwrap();
    assert_eq!(values(&disk), "s0 s1 j2 j3 j4");
}

#[test]
fn a_log_that_another_broker_has_loaded_is_not_replayed() {
    // The other broker may have truncated the log without appending anything.
    for (others, expected) in [(&[][..], "s0 s1"), (&["k2"], "s0 s1 k2")] {
        let disk = Node::journaled().disk.crashed(Crash::PowerLossAll);
        leases(&disk).iter().for_each(|lease| disk.remove_file(lease).unwrap());
        overwrite(&disk, &file(SEGMENT), &other_segment(others));
        assert_eq!(values(&disk), expected);
    }
}

#[test]
fn another_brokers_records_are_kept_even_if_the_lease_comes_back() {
    let disk = Node::journaled().disk.crashed(Crash::PowerLossAll);
    overwrite(&disk, &file(SEGMENT), &other_segment(&["j2", "k3"]));
    assert_eq!(leases(&disk).len(), 1);
    assert_eq!(values(&disk), "s0 s1 j2 k3");
}

#[test]
fn truncated_records_do_not_come_back() {
    let mut node = Node::journaled();
    node.log.truncate_to(offset(3), NOW).unwrap();
    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)), "s0 s1 j2");
}

#[cfg(debug_assertions)]
#[test]
fn without_revoking_the_lease_truncated_records_would_come_back() {
    let mut node = Node::journaled();
    keld_types::InjectedBug::plant(Some(keld_types::InjectedBug::StaleJournalReplayed));
    node.log.truncate_to(offset(3), NOW).unwrap();
    keld_types::InjectedBug::plant(None);
    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4");
}

#[test]
fn a_recreated_topic_gets_no_records_of_the_deleted_one() {
    let Node { disk, directory, log, .. } = Node::journaled();
    directory.retire(log, DirectoryKind::Delete, &"0".repeat(32)).unwrap();
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();
    append(&mut log, &[b"n0"]);
    append(&mut log, &[b"n1"]);
    log.flush(NOW).unwrap();
    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)), "n0 n1");
}

#[test]
fn a_stray_log_keeps_its_journaled_records() {
    let Node { disk, directory, log, .. } = Node::journaled();
    let complete = disk.content(&file(SEGMENT)).unwrap();
    let stray = directory.retire(log, DirectoryKind::Stray, &"0".repeat(32)).unwrap();
    let disk = disk.crashed(Crash::PowerLossAll);
    assert_eq!(disk.content(&stray.path.join(SEGMENT)).unwrap(), complete);
}

#[test]
fn a_compacted_segment_is_not_overwritten() {
    let config =
        LogConfig { compact: true, min_cleanable_dirty_ratio: 0.0, ..LogConfig::default() };
    let mut node = Node::new(&config);
    ["j2", "j3", "j4"].into_iter().for_each(|value| node.write(value));
    crate::compacting::compact_all(&mut node.log, NOW).unwrap();
    let compacted = node.disk.content(&file(SEGMENT)).unwrap();
    let disk = node.disk.crashed(Crash::Killed);
    assert_eq!(values(&disk), "j4");
    assert_eq!(disk.content(&file(SEGMENT)).unwrap(), compacted);
}

#[test]
fn a_damaged_record_is_reported_only_if_its_data_is_lost() {
    let node = Node::journaled();
    // The second record holds `j3`. Damage its magic, checksum, lengths, data and table.
    for position in [0, 5, 10, 14, 30, 100] {
        let damaged = |crash| {
            let disk = node.disk.crashed(crash);
            disk.flip_bits(Path::new(JOURNAL), 4096 + position, 0x10).unwrap();
            disk
        };
        assert_eq!(values(&damaged(Crash::Killed)), "s0 s1 j2 j3 j4", "at {position}");

        let disk = damaged(Crash::PowerLossAll);
        let directory = open_directory(&disk);
        assert_eq!(directory.journal_replay().damaged, [partition()], "at {position}");
        let log = open_log(&directory, &LogConfig::default()).unwrap();
        let lost: Vec<_> = log.damaged().iter().map(|it| (it.from.get(), it.to.get())).collect();
        assert_eq!((lost, log.log_end_offset()), (vec![(3, 4)], offset(5)), "at {position}");
    }
}

#[test]
fn a_copy_whose_segment_is_older_than_its_journal_opens_with_the_copied_records() {
    let mut node = Node::journaled();
    let copied = node.disk.content(&file(SEGMENT)).unwrap();
    // Both journal files are overwritten meanwhile.
    (0..100).for_each(|_| node.write("later"));
    let disk = node.disk.crashed(Crash::Killed);
    overwrite(&disk, &file(SEGMENT), &copied);
    assert_eq!(values(&disk), "s0 s1 j2 j3 j4");
}

#[test]
fn a_journal_of_garbage_or_of_any_length_does_no_harm() {
    let node = Node::journaled();
    let journal = node.disk.content(Path::new(JOURNAL)).unwrap();
    let huge_lengths = [&b"KJR1"[..], &[0xFF; 4092]].concat().repeat(8);
    for content in [&journal[..0], &journal[..3], &journal[..4096 + 60], &huge_lengths] {
        let disk = node.disk.crashed(Crash::Killed);
        overwrite(&disk, Path::new(JOURNAL), content);
        assert_eq!(values(&disk), "s0 s1 j2 j3 j4");
    }
}

#[test]
fn the_journal_is_recycled_and_grows_no_further_than_its_limit() {
    let (disk, directory, mut log) = fresh(&LogConfig::default());
    let journal = directory.start_journal(1 << 20, 7).unwrap();
    let mut journaled = 0;
    for _ in 0..600 {
        append(&mut log, &[b"value"]);
        journaled += usize::from(commit(&mut log, &journal));
    }
    assert_eq!(journaled, 598);
    assert_eq!(disk.content(Path::new(JOURNAL)).unwrap().len(), 512 << 10);
    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)).split(' ').count(), 600);
}

#[test]
fn without_space_for_a_journal_the_segments_are_synced() {
    let (disk, directory, mut log) = fresh(&LogConfig::default());
    disk.set_capacity(200 << 10);
    let journal = start_journal(&directory, 1);
    for value in [b"a", b"b", b"c", b"d"] {
        append(&mut log, &[value]);
        assert!(!commit(&mut log, &journal));
    }
    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)), "a b c d");
}

fn fail_journal_write(disk: &SimDisk, kind: ErrorKind) {
    let (operation, effect) = (Some(DiskOperation::Write), FaultEffect::Error(kind));
    disk.inject(DiskFault {
        operation,
        path_contains: "journal".into(),
        skip: 0,
        times: 1,
        effect,
    });
}

#[test]
fn a_journal_write_that_finds_the_disk_full_syncs_the_segments_instead() {
    let mut node = Node::journaled();
    fail_journal_write(&node.disk, ErrorKind::StorageFull);
    node.write("j5");
    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4 j5");
    node.write("j6");
    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4 j5 j6");
}

#[test]
fn a_failed_journal_write_makes_nothing_durable_and_takes_the_directory_offline() {
    let mut node = Node::journaled();
    fail_journal_write(&node.disk, ErrorKind::Other);
    append(&mut node.log, &[b"j5"]);
    let mut record = node.journal.begin();
    let flush = node.log.prepare_journaled(&mut record).unwrap();
    let result = node.journal.write(record.finish());
    assert!(node.log.complete_flush(flush.finish(&result), NOW).is_err());
    assert_eq!(node.log.durable_offset(), offset(5));
    assert!(node.directory.is_offline());
}

#[test]
fn a_record_that_is_in_flight_while_the_journal_is_erased_is_durable() {
    let mut node = Node::journaled();
    append(&mut node.log, &[b"j5"]);
    let mut record = node.journal.begin();
    let flush = node.log.prepare_journaled(&mut record).unwrap();
    let record = record.finish();

    node.directory.erase_journal().unwrap();
    node.log.complete_flush(flush.finish(&node.journal.write(record)), NOW).unwrap();

    assert_eq!(node.disk.stat(Path::new(JOURNAL)).unwrap(), None);
    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4 j5");
}

#[test]
fn small_appends_are_journaled_without_reading_them_back() {
    let mut node = Node::journaled();
    node.disk.inject(DiskFault {
        operation: Some(DiskOperation::Read),
        path_contains: SEGMENT.into(),
        skip: 0,
        times: 1,
        effect: FaultEffect::Error(ErrorKind::Other),
    });

    append(&mut node.log, &[b"j5"]);
    node.write("j6");
    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4 j5 j6");

    append(&mut node.log, &[&[b'x'; 10_000]]);
    assert!(!commit(&mut node.log, &node.journal), "a larger one is read back, which fails");
}

#[test]
fn a_failed_background_sync_keeps_the_journal() {
    let node = Node::journaled();
    let (operation, effect) = (Some(DiskOperation::Sync), FaultEffect::Error(ErrorKind::Other));
    node.disk.inject(DiskFault {
        operation,
        path_contains: ".log".into(),
        skip: 0,
        times: 1,
        effect,
    });
    assert!(node.journal.sync_segments().is_err());
    assert!(node.directory.is_offline());
    assert!(node.directory.close_cleanly(BrokerEpoch::new(1)).is_err());
    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4");
}

#[test]
fn a_replay_does_not_trust_the_page_cache_after_a_failed_sync() {
    let node = Node::journaled();
    fail_once(&node.disk, DiskOperation::Sync, ErrorKind::Other);
    assert!(node.journal.sync_segments().is_err());

    let disk = node.disk.crashed(Crash::Killed);
    assert!(open_directory(&disk).journal_replay().restored_bytes > 0);
    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4");
}

#[test]
fn a_replay_that_reads_ahead_does_not_trust_the_page_cache_either() {
    let mut node = Node::journaled();
    // As many leases as forty partitions have.
    (0..40).for_each(|_| node.log.create_journal_lease(&node.journal).unwrap());
    fail_once(&node.disk, DiskOperation::Sync, ErrorKind::Other);
    assert!(node.journal.sync_segments().is_err());

    let disk = node.disk.crashed(Crash::Killed);
    assert!(open_directory(&disk).journal_replay().restored_bytes > 0);
    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4");
}

#[test]
fn recovery_does_not_build_on_bytes_that_a_failed_sync_left_in_the_page_cache() {
    let mut node = Node::new(&LogConfig::default());
    append(&mut node.log, &[b"lost"]);
    fail_once(&node.disk, DiskOperation::Sync, ErrorKind::Other);
    assert!(node.log.flush(NOW).is_err());

    let disk = node.disk.crashed(Crash::Killed);
    let directory = open_directory(&disk);
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();
    append(&mut log, &[b"n2"]);
    log.flush(NOW).unwrap();
    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)), "s0 s1 n2");
}

#[test]
fn the_journal_is_kept_for_a_segment_that_cannot_be_opened() {
    let disk = Node::journaled().disk.crashed(Crash::PowerLossAll);
    fail_once(&disk, DiskOperation::Open, ErrorKind::PermissionDenied);
    let directory = open_directory(&disk);
    let error = open_log(&directory, &LogConfig::default()).unwrap_err();
    assert!(error.to_string().contains(SEGMENT), "{error}");
    assert!(directory.start_journal(1, 1).is_none(), "it would overwrite the kept one");
    directory.close_cleanly(BrokerEpoch::new(1)).unwrap();

    assert_eq!(values(&disk.crashed(Crash::PowerLossAll)), "s0 s1 j2 j3 j4");
}

/// Fails the next `operation` on the segment.
fn fail_once(disk: &SimDisk, operation: DiskOperation, kind: ErrorKind) {
    disk.inject(DiskFault {
        operation: Some(operation),
        path_contains: SEGMENT.into(),
        skip: 0,
        times: 1,
        effect: FaultEffect::Error(kind),
    });
}

#[test]
fn a_journal_that_is_kept_for_an_inaccessible_partition_is_not_reported_as_erased() {
    let disk = Node::journaled().disk.crashed(Crash::PowerLossAll);
    crate::missing_files::forbid(&disk, DiskOperation::Open, SEGMENT);
    let directory = open_directory(&disk);
    let error = directory.erase_journal().unwrap_err();
    assert!(error.to_string().contains(SEGMENT), "{error}");

    drop(directory);
    disk.heal();
    assert_eq!(values(&disk), "s0 s1 j2 j3 j4");
}

#[test]
fn a_checkpoint_does_not_free_a_file_that_was_spent_after_it_began() {
    let mut node = Node::journaled();
    assert!(node.journal.claim_checkpoint());
    node.journal.begin_checkpoint();
    assert!(!node.journal.continue_checkpoint().unwrap());
    // A file holds 32 records.
    (0..40).for_each(|_| node.write("during"));

    node.journal.finish_checkpoint(u64::MAX).unwrap();

    assert!(node.journal.start_recycling(), "the spent file needs a checkpoint of its own");
}

#[test]
fn a_sync_of_all_segments_includes_those_of_an_unfinished_checkpoint() {
    let node = Node::journaled();
    node.journal.begin_checkpoint();

    node.journal.sync_segments().unwrap();

    let synced = node.disk.crashed(Crash::PowerLossAll).content(&file(SEGMENT)).unwrap();
    assert_eq!(synced, node.disk.content(&file(SEGMENT)).unwrap());
}
