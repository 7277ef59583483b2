//! Tests that spilling the active segment's index entries changes no lookup and no sealed file.

use crate::support::*;
use keld_env::Disk;
use keld_env::sim::{Crash, SimDisk};
use keld_log::{LogConfig, LogDirectory, PartitionLog, ReadBounds};
use keld_types::BrokerEpoch;

const INDEXES: [&str; 2] = ["00000000000000000000.index", "00000000000000000000.timeindex"];

#[derive(Clone, Copy, Debug)]
enum Event {
    Nothing,
    Truncation,
    CleanRestart,
    Kill,
    RemovedFiles,
}

fn config() -> LogConfig {
    LogConfig { index_interval_bytes: 0, ..LogConfig::default() }
}

fn write_until(log: &mut PartitionLog, end: i64, spills: bool) {
    for next in log.log_end_offset().get()..end {
        append_bytes(log, &batch(&[b"x"], NOW + next, None), 0, NOW).unwrap();
        if spills {
            log.spill_indexes();
        }
    }
    log.flush(NOW).unwrap();
}

fn check_lookups(log: &mut PartitionLog) {
    let bounds = ReadBounds { bytes_max: 1, min_one_batch: true, ..everything(log) };
    for wanted in [4999, 2049, 2048, 1026, 1025, 1024, 512, 1, 0] {
        let data = log.read(offset(wanted), &bounds).unwrap();
        assert_eq!(records_of(&data)[0].offset, offset(wanted));
        assert_eq!(log.offset_for_timestamp(NOW + wanted).unwrap().unwrap().offset, offset(wanted));
    }
}

fn restart(disk: &SimDisk) -> (SimDisk, LogDirectory, PartitionLog) {
    let disk = disk.crashed(Crash::Killed);
    let directory = open_directory(&disk);
    let log = open_log(&directory, &config()).unwrap();
    (disk, directory, log)
}

fn sealed_indexes(event: Event, spills: bool) -> [Vec<u8>; 2] {
    let (mut disk, mut directory, mut log) = fresh(&config());
    write_until(&mut log, 5000, spills);
    let spilled_bytes = disk.content(&file(INDEXES[0])).map_or(0, |bytes| bytes.len());
    assert_eq!(spilled_bytes, if spills { 2048 * 8 } else { 0 });
    check_lookups(&mut log);

    match event {
        Event::Nothing => {}
        Event::Truncation => assert!(log.truncate_to(offset(700), NOW).unwrap()),
        Event::CleanRestart => {
            assert!(directory.close_logs(vec![log], NOW).is_empty());
            directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
            (disk, directory, log) = restart(&disk);
        }
        Event::Kill => (disk, directory, log) = restart(&disk),
        Event::RemovedFiles => {
            INDEXES.iter().for_each(|name| disk.remove_file(&file(name)).unwrap())
        }
    }

    write_until(&mut log, 7000, spills);
    check_lookups(&mut log);
    log.roll(NOW).unwrap();
    assert!(!directory.is_offline());
    INDEXES.map(|name| disk.content(&file(name)).unwrap())
}

#[test]
fn sealed_indexes_are_the_same_as_without_spilling() {
    let expected = sealed_indexes(Event::Nothing, false);
    for event in
        [Event::Nothing, Event::Truncation, Event::CleanRestart, Event::Kill, Event::RemovedFiles]
    {
        assert!(sealed_indexes(event, true) == expected, "{event:?}");
    }
}

#[test]
fn a_corrupt_spilled_entry_is_not_trusted() {
    let (disk, _directory, mut log) = fresh(&config());
    write_until(&mut log, 5000, true);

    // The position of offset 512.
    disk.flip_bits(&file(INDEXES[0]), 511 * 8 + 7, 1).unwrap();

    check_lookups(&mut log);
}

#[test]
fn spilled_entries_count_towards_the_size_of_the_index() {
    let (_disk, _directory, mut log) =
        fresh(&LogConfig { segment_index_bytes: 12 * 4500, ..config() });
    write_until(&mut log, 5000, true);
    assert_eq!(log.segment_base_offsets().last(), Some(offset(4500)));
}
