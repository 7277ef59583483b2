//! Tests of zero-fill: which logs qualify, its removal, and crash safety.

use crate::file_descriptors::open_nth;
use crate::support::*;
use keld_env::sim::{Crash, SimDisk};
use keld_log::{LogConfig, LogDirectory, PartitionLog};
use keld_types::BrokerEpoch;

const SEGMENT: &str = "00000000000000000000.log";

/// The number of flushes after which the log first writes zeros ahead of its appends.
const EARNING: usize = 65;

fn config() -> LogConfig {
    // Preallocate, so that the segment can be zero-filled from the start.
    LogConfig { preallocate: true, segment_bytes: 1 << 20, ..LogConfig::default() }
}

/// Appends to the log and flushes it `times` times, with `bytes` bytes per append and `apart_ms`
/// milliseconds between appends.
fn write(log: &mut PartitionLog, times: usize, (bytes, apart_ms): (usize, i64)) {
    for now_ms in (0..).map(|number| NOW + number * apart_ms).take(times) {
        append(log, &[&vec![b'x'; bytes]]);
        log.hint_exclusive_flush(now_ms);
        log.flush(now_ms).unwrap();
    }
}

/// Counts the zeros that the log wrote after its last batch. The last record itself ends in one
/// zero, its header count, which is not counted.
fn zeros(disk: &SimDisk) -> usize {
    disk.content(&file(SEGMENT)).unwrap().iter().rev().take_while(|byte| **byte == 0).count() - 1
}

fn busy() -> (SimDisk, LogDirectory, PartitionLog) {
    let (disk, directory, mut log) = fresh(&config());
    write(&mut log, EARNING, (2100, 0));
    assert!(zeros(&disk) >= 256 << 10);
    (disk, directory, log)
}

#[test]
fn only_many_small_syncs_in_a_short_time_earn_them() {
    let refused = LogConfig { zeros_ahead: false, ..config() };
    let without_space = LogConfig { preallocate: false, ..config() };
    for (config, times, each) in [
        (config(), EARNING - 1, (2100, 0)),
        (config(), EARNING, (2100, 5)),
        (config(), EARNING, (1000, 0)),
        (refused, EARNING, (2100, 0)),
        (without_space, EARNING, (2100, 0)),
    ] {
        let (disk, _directory, mut log) = fresh(&config);
        write(&mut log, times, each);
        assert_eq!(zeros(&disk), 0, "{times} of {each:?}");
    }
}

#[test]
fn they_stay_ahead_and_within_the_segment() {
    let (disk, _directory, mut log) = busy();
    for _ in 0..40 {
        write(&mut log, 10, (2100, 0));
        assert!(zeros(&disk) > 0 && disk.content(&file(SEGMENT)).unwrap().len() <= 1 << 20);
    }
    assert_eq!(read_values(&mut log).unwrap().len(), EARNING + 400);
}

#[test]
fn a_file_that_was_closed_behind_a_clean_start_is_not_taken_for_changed() {
    let (disk, directory, mut log) = fresh(&config());
    write(&mut log, 1, (2100, 0));
    assert!(directory.close_logs(vec![log], NOW).is_empty());
    directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
    drop(directory);
    disk.set_open_files_max(32);
    let directory = open_directory(&disk);
    let mut log = open_log(&directory, &config()).unwrap();
    write(&mut log, EARNING, (2100, 0));
    assert!(zeros(&disk) > 0);
    // The other logs' files evict this one from the cache.
    let mut others: Vec<_> = (0..100).map(|index| open_nth(&directory, index)).collect();
    others.iter_mut().for_each(|other| write(other, 1, (1, 0)));
    write(&mut log, 1, (2100, 0));
    assert_eq!(read_values(&mut log).unwrap().len(), EARNING + 2);
}

#[test]
fn every_crash_around_their_end_is_recovered() {
    type End = fn(PartitionLog, &LogDirectory);
    let ends: [(&str, End); 5] = [
        ("a roll", |mut log, _| {
            log.roll(NOW).unwrap();
            write(&mut log, 1, (2100, 0));
        }),
        ("a stop", |log, directory| {
            assert!(directory.close_logs(vec![log], NOW).is_empty());
            directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
        }),
        ("a rest and a stop", |mut log, directory| {
            while log.close_idle_file() {}
            log.close(NOW).unwrap();
            directory.note_offsets(&log);
            directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
        }),
        ("a rest", |mut log, _| while log.close_idle_file() {}),
        ("a cut", |mut log, _| {
            write(&mut log, 1, (2100, 0));
            log.truncate_to(log.log_end_offset() + -1, NOW).unwrap();
        }),
    ];
    for (name, end) in ends {
        let (disk, directory, mut log) = busy();
        disk.record();
        write(&mut log, 1, (2100, 0));
        let flushed_at = disk.recorded();
        directory.note_offsets(&log);
        directory.write_checkpoints().unwrap();
        end(log, &directory);
        assert_eq!(zeros(&disk), 0, "after {name}");
        for changes in 0..=disk.recorded() {
            let partial = (0..4).map(|seed| Crash::PowerLoss { seed });
            for crash in partial.chain([Crash::Killed, Crash::PowerLossAll]) {
                let context = format!("{name}, {changes} changes, {crash:?}");
                let disk = disk.crashed_at(changes, crash).unwrap();
                let directory = open_directory(&disk);
                let mut log = open_log(&directory, &config()).unwrap();
                assert!(log.damaged().is_empty(), "{context}");
                assert_eq!(zeros(&disk), 0, "{context}");
                let found = read_values(&mut log).unwrap().len();
                assert!(found >= EARNING + usize::from(changes >= flushed_at), "{context}");
            }
        }
    }
}
