//! Tests that the leader epochs match the batches after a power loss left an outdated checkpoint.

use crate::support::*;
use keld_env::Disk;
use keld_env::sim::SimDisk;
use keld_log::{LogConfig, LogDirectory, PartitionLog};

/// Each batch gets its own segment, so a recovery reads only the batches after the recovery point.
fn config() -> LogConfig {
    LogConfig { segment_bytes: 100, retention_ms: -1, ..LogConfig::default() }
}

fn append_in(log: &mut PartitionLog, leader_epoch: i32) {
    append_bytes(log, &batch(&[b"value"], NOW, None), leader_epoch, NOW).unwrap();
}

/// Opens a log with one record per epoch in `epochs`, after an unclean shutdown that left
/// `checkpoint` as its leader epoch checkpoint.
fn recovered(epochs: &[i32], checkpoint: &str) -> (SimDisk, LogDirectory, PartitionLog) {
    let (disk, directory, mut log) = fresh(&config());
    epochs.iter().for_each(|leader_epoch| append_in(&mut log, *leader_epoch));
    drop((log, directory));
    disk.replace_file(&file("leader-epoch-checkpoint"), checkpoint.as_bytes()).unwrap();
    let directory = open_directory(&disk);
    let log = open_log(&directory, &config()).unwrap();
    (disk, directory, log)
}

/// Moves the recovery point to the log end, and opens the log as after another unclean shutdown.
fn recovered_again(disk: &SimDisk, directory: LogDirectory, mut log: PartitionLog) -> PartitionLog {
    log.flush(NOW).unwrap();
    directory.note_offsets(&log);
    directory.write_checkpoints().unwrap();
    drop((log, directory));
    open_log(&open_directory(disk), &config()).unwrap()
}

#[test]
fn an_epoch_that_recovery_rebuilt_survives_the_next_recovery() {
    let (disk, directory, mut log) = recovered(&[2, 3], "0\n1\n2 0\n");
    append_in(&mut log, 3);
    let log = recovered_again(&disk, directory, log);
    assert_eq!(log.epoch_entries(), [(epoch(2), offset(0)), (epoch(3), offset(1))]);
}

#[test]
fn an_epoch_whose_records_were_lost_does_not_claim_later_records() {
    let (disk, directory, mut log) = recovered(&[2], "0\n2\n2 0\n3 1\n");
    append_in(&mut log, 2);
    let log = recovered_again(&disk, directory, log);
    assert_eq!(log.epoch_entries(), [(epoch(2), offset(0))]);
}
