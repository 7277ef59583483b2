//! Tests that recovery continues from saved state instead of rereading the active segment.

use crate::support::*;
use keld_env::sim::{Crash, SimDisk};
use keld_log::{LogConfig, PartitionLog};

const SEGMENT: &str = "00000000000000000000.log";
const BATCHES: i32 = 40;

/// A batch of 512 KiB.
fn large(sequence: i32, fill: u8) -> bytes::Bytes {
    let producer = Some(Producer { id: 7, epoch: 0, sequence });
    batch(&[&vec![fill; 512 << 10]], NOW + i64::from(sequence), producer)
}

fn write(log: &mut PartitionLog, sequences: std::ops::Range<i32>, fill: u8) {
    for sequence in sequences {
        append_bytes(log, &large(sequence, fill), 0, NOW).unwrap();
        log.flush(NOW).unwrap();
    }
}

/// The disk of a killed node with a 20 MiB segment, whose second batch is corrupt. Recovery reports
/// that only if it reads the segment from its start.
fn killed() -> SimDisk {
    let (disk, directory, mut log) = fresh(&LogConfig::default());
    append_bytes(
        &mut log,
        &batch(&[b"x"], NOW, Some(Producer { id: 8, epoch: 0, sequence: 0 })),
        0,
        NOW,
    )
    .unwrap();
    write(&mut log, 0..BATCHES, 1);
    directory.note_offsets(&log);
    directory.write_checkpoints().unwrap();
    disk.flip_bits(&file(SEGMENT), 1000, 1).unwrap();
    disk.crashed(Crash::Killed)
}

#[test]
fn recovery_skips_the_synced_start_and_keeps_its_indexes_and_producers() {
    let directory = open_directory(&killed());
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();
    assert_eq!(log.damaged(), []);
    assert_eq!(log.log_end_offset(), offset(41));

    let sequences: Vec<_> = log.producers().iter().map(|it| it.last_sequence).collect();
    assert_eq!(sequences, [BATCHES - 1, 0]);
    for sequence in [3, 20, 39] {
        let found = log.offset_for_timestamp(NOW + sequence).unwrap().unwrap();
        assert_eq!(found.offset, offset(sequence + 1));
    }
    assert!(append_bytes(&mut log, &large(38, 1), 0, NOW).unwrap().is_duplicate);
}

#[test]
fn corrupt_saved_state_is_ignored() {
    let disk = killed();
    disk.flip_bits(&file(".keld-recovery"), 20, 1).unwrap();
    let log = open_log(&open_directory(&disk), &LogConfig::default()).unwrap();
    assert_eq!(log.damaged().len(), 1);
}

#[test]
fn state_that_was_saved_for_other_records_is_ignored() {
    let (disk, directory, mut log) = fresh(&LogConfig::default());
    append(&mut log, &[b"x"]);
    write(&mut log, 0..BATCHES, 2);
    directory.note_offsets(&log);
    directory.write_checkpoints().unwrap();
    let stale = killed().content(&file(".keld-recovery")).unwrap();
    keld_env::Disk::replace_file(&disk, &file(".keld-recovery"), &stale).unwrap();

    let directory = open_directory(&disk.crashed(Crash::Killed));
    let log = open_log(&directory, &LogConfig::default()).unwrap();
    assert_eq!(log.producers().len(), 1, "producer 8 wrote only to the other log");
}
