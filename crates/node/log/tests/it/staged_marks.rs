//! Tests that a staged damage mark is neither lost nor written too late.

use crate::support::{NOW, append, file, fresh, offset};
use keld_env::Disk;
use keld_env::sim::SimDisk;
use keld_log::{LogConfig, LogDirectory, PartitionLog};

fn is_marked(disk: &SimDisk) -> bool {
    disk.content(&file(".keld-damaged")).is_ok()
}

fn log_with_staged_mark() -> (SimDisk, LogDirectory, PartitionLog) {
    let (disk, directory, mut log) = fresh(&LogConfig::default());
    append(&mut log, &[b"a"]);
    log.flush(NOW).unwrap();
    disk.remove_file(&file("00000000000000000000.log")).unwrap();

    log.staging_marks(|log| log.check_segment(offset(0))).unwrap();

    assert!(!log.damaged().is_empty() && !is_marked(&disk));
    (disk, directory, log)
}

#[test]
fn a_clean_shutdown_writes_a_staged_mark() {
    let (disk, directory, log) = log_with_staged_mark();

    assert!(directory.close_logs(vec![log], NOW).is_empty());

    assert!(is_marked(&disk));
}

#[test]
fn a_late_writer_does_not_mark_a_log_whose_damage_is_gone() {
    let (disk, _directory, mut log) = log_with_staged_mark();
    let writer = log.take_mark_writer().unwrap();

    log.truncate_fully_and_start_at(offset(1), NOW).unwrap();
    writer.write();

    assert!(!is_marked(&disk));
}
