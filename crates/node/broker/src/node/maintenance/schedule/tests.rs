//! Tests of which partitions a maintenance round visits.

use super::*;
use keld_types::{PartitionIndex, TopicId, Uuid};

const NONE: Checks = Checks { checkpoint: false, retention: false, expiry: false };
const RETENTION: Checks = Checks { retention: true, ..NONE };
const ALL: Checks = Checks { checkpoint: true, retention: true, expiry: true };
const NOTHING: DueTimes = DueTimes {
    chore: NextDue::Never,
    checkpoint: NextDue::Never,
    retention: NextDue::Never,
    expiry: NextDue::Never,
};

fn partition(index: i32) -> TopicIdPartition {
    let topic_id = TopicId::new(Uuid::from_parts(1, 1));
    TopicIdPartition { topic_id, partition: PartitionIndex::new(index) }
}

fn looks(schedule: &mut Schedule, touched: &[i32], due: Checks, now_ms: i64) -> Vec<(i32, Checks)> {
    let touched = touched.iter().copied().map(partition).collect();
    let looks = schedule.round(touched, due, now_ms);
    looks.into_iter().map(|(at, checks)| (at.partition.get(), checks)).collect()
}

#[test]
fn a_touched_partition_is_visited_at_once_and_at_the_next_check_of_each_kind() {
    let mut schedule = Schedule::default();
    for round in 0..3 {
        assert_eq!(looks(&mut schedule, &[7], NONE, round), [(7, NONE)]);
        schedule.settle(partition(7), NONE, NOTHING);
    }
    assert_eq!(looks(&mut schedule, &[], NONE, 3), []);
    assert_eq!(looks(&mut schedule, &[], RETENTION, 4), [(7, RETENTION)]);
    schedule.settle(partition(7), RETENTION, NOTHING);
    let rest = Checks { retention: false, ..ALL };
    assert_eq!(looks(&mut schedule, &[], ALL, 5), [(7, rest)], "one check is as good as many");
    schedule.settle(partition(7), rest, NOTHING);
    assert_eq!(looks(&mut schedule, &[], ALL, i64::MAX), []);
}

#[test]
fn a_partition_is_visited_at_the_first_check_after_its_due_time() {
    let mut schedule = Schedule::default();
    looks(&mut schedule, &[1, 2, 3], ALL, 0);
    for (index, due_ms) in [(1, 100), (2, 50), (3, 200)] {
        let due_times = DueTimes { retention: NextDue::At(due_ms), ..NOTHING };
        schedule.settle(partition(index), ALL, due_times);
    }
    assert_eq!(looks(&mut schedule, &[], ALL, 49), []);
    assert_eq!(looks(&mut schedule, &[], NONE, 150), [], "no check is due");
    assert_eq!(looks(&mut schedule, &[], RETENTION, 150), [(1, RETENTION), (2, RETENTION)]);
    // A later visit's due time replaces the earlier one.
    schedule.settle(partition(1), RETENTION, DueTimes { retention: NextDue::At(400), ..NOTHING });
    schedule.settle(partition(2), RETENTION, DueTimes { retention: NextDue::Soon, ..NOTHING });
    assert_eq!(looks(&mut schedule, &[3], RETENTION, 160), [(2, RETENTION), (3, RETENTION)]);
    schedule.settle(partition(2), RETENTION, NOTHING);
    schedule.settle(partition(3), RETENTION, DueTimes { retention: NextDue::At(300), ..NOTHING });
    assert_eq!(looks(&mut schedule, &[], RETENTION, 299), []);
    assert_eq!(looks(&mut schedule, &[], RETENTION, 400), [(1, RETENTION), (3, RETENTION)]);
}

#[test]
fn a_due_chore_is_visited_in_any_round_without_waiting_for_a_check() {
    let mut schedule = Schedule::default();
    looks(&mut schedule, &[1], ALL, 0);
    assert!(schedule.is_idle(i64::MAX));
    schedule.settle(partition(1), ALL, DueTimes { chore: NextDue::At(10), ..NOTHING });
    assert!(schedule.is_idle(9));
    assert_eq!(looks(&mut schedule, &[], ALL, 9), []);
    assert!(!schedule.is_idle(10));
    assert_eq!(looks(&mut schedule, &[], NONE, 10), [(1, NONE)]);
    schedule.settle(partition(1), NONE, DueTimes { chore: NextDue::Soon, ..NOTHING });
    assert!(!schedule.is_idle(0));
    assert_eq!(looks(&mut schedule, &[], NONE, 0), [(1, NONE)]);
}

#[test]
fn a_forgotten_partition_leaves_no_schedule_entries() {
    let mut schedule = Schedule::default();
    looks(&mut schedule, &[1, 2], NONE, 0);
    let at = NextDue::At(10);
    let due_times = DueTimes { chore: at, checkpoint: NextDue::Soon, retention: at, expiry: at };
    for index in [1, 2] {
        schedule.settle(partition(index), ALL, due_times);
        schedule.forget(partition(index));
    }
    assert_eq!(looks(&mut schedule, &[], ALL, i64::MAX), []);
    for line in schedule.lines() {
        assert!(line.soon.is_empty() && line.order.is_empty() && line.times.is_empty());
    }
}
