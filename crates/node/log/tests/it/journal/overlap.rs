//! Tests of several journal records in flight, which reach the disk in any order or in part.

use super::{JOURNAL, Node, commit, values};
use crate::support::{NOW, append, open_directory};
use keld_env::sim::Crash;
use keld_log::{FinishedRecord, JournaledFlush};
use std::path::Path;

type InFlight = (FinishedRecord, JournaledFlush);

fn begin(node: &mut Node, value: &str) -> InFlight {
    append(&mut node.log, &[value.as_bytes()]);
    let mut record = node.journal.begin();
    let flush = node.log.prepare_journaled(&mut record).unwrap();
    (record.finish(), flush)
}

fn complete(node: &mut Node, (record, flush): InFlight) {
    let result = node.journal.write(record);
    node.log.complete_flush(flush.finish(&result), NOW).unwrap();
}

/// Writes three overlapping records in `order`, and cuts the power after each disk operation.
fn check_power_losses(order: [usize; 3], confirms_early: bool) {
    let mut node = Node::journaled();
    // Each record has several sectors, so that it can tear.
    let appended = ["a", "b", "c"].map(|letter| letter.repeat(5000));
    let all = format!("s0 s1 j2 j3 j4 {}", appended.join(" "));
    let mut records = appended.map(|value| {
        let in_flight = begin(&mut node, &value);
        if confirms_early {
            node.journal.confirm_write(&in_flight.0);
        }
        Some(in_flight)
    });

    node.disk.record();
    for index in order {
        let first = node.disk.recorded();
        let durable_before = node.log.durable_offset();
        complete(&mut node, records[index].take().unwrap());

        let last = node.disk.recorded();
        for changes in first + 1..=last {
            let durable = if changes == last { node.log.durable_offset() } else { durable_before };
            let torn = (0..12).map(|seed| Crash::PowerLoss { seed });
            let mut disks: Vec<_> = torn
                .chain([Crash::PowerLossAll])
                .map(|crash| node.disk.crashed_at(changes, crash).unwrap())
                .collect();
            if changes < last && index == 2 {
                // The third record starts in block 8. Its tables arrive, but not all of its data.
                let disk = node.disk.crashed(Crash::PowerLossAll);
                disk.flip_bits(Path::new(JOURNAL), 9 * 4096, 0xFF).unwrap();
                disks.push(disk);
            }

            for disk in disks {
                let is_intact = open_directory(&disk).journal_replay().damaged.is_empty();
                assert!(is_intact, "a torn record counts as damage: {order:?} at {changes}");
                let found = values(&disk);
                assert!(all.starts_with(&found), "{order:?} at {changes}");
                let count = i64::try_from(found.split(' ').count()).unwrap();
                assert!(count >= durable.get(), "{order:?} at {changes}");
            }
        }
    }
}

#[test]
fn reordered_and_torn_records_lose_nothing_durable() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        check_power_losses(order, false);
    }
}

#[test]
#[should_panic(expected = "a torn record counts as damage")]
fn copying_the_table_of_a_record_in_flight_is_caught() {
    check_power_losses([2, 1, 0], true);
}

#[test]
fn a_damaged_record_is_reported_unless_an_overlapping_one_has_its_bytes() {
    let mut node = Node::journaled();
    let first = begin(&mut node, "j5");
    let second = begin(&mut node, "j6");
    complete(&mut node, second);
    complete(&mut node, first);
    node.write("j7");

    for (block, damaged) in [(3, 0), (4, 1)] {
        let disk = node.disk.crashed(Crash::PowerLossAll);
        disk.flip_bits(Path::new(JOURNAL), block * 4096, 0x10).unwrap();
        assert_eq!(open_directory(&disk).journal_replay().damaged.len(), damaged, "{block}");
    }
}

#[test]
fn a_late_write_does_not_overwrite_a_newer_record() {
    let mut node = Node::journaled();
    let late = begin(&mut node, "late");
    // The two files hold 64 records, so the last of these would take the late one's place.
    for _ in 0..64 {
        append(&mut node.log, &[b"later"]);
        commit(&mut node.log, &node.journal);
    }

    complete(&mut node, late);

    assert_eq!(values(&node.disk.crashed(Crash::PowerLossAll)).split(' ').count(), 70);
}
