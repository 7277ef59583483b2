//! The reasons for which there is no newer cut. `crates/services/pipes/tests/it/failover.rs` checks the
//! cuts themselves.

use super::*;
use crate::checkpoint_builder::CommitsReport;
use crate::offset_checkpoint::PartitionMark;
use keld_types::Uuid;

const TOPIC: Id = Id(Uuid::from_parts(1, 1));
const OUTPUT: PartitionKey = (TOPIC, 0);

/// Adds a mark in which `OUTPUT` has these offsets.
fn observe(finder: &mut CutFinder, (stable, end): (i64, i64), time_ms: i64) {
    let marked = PartitionMark { stable, end, transactional: true, ..PartitionMark::default() };
    let partitions = [(TOPIC, [(OUTPUT.1, marked)].into())].into();
    let commits = CommitsReport {
        end: JournalPosition { process: TOPIC, commits: 0 },
        commits: Vec::new(),
        shards: [(0, 0)].into(),
        metadata_offset: 0,
    };
    let round = Round {
        partitions: [OUTPUT].into(),
        transaction_shards: 1,
        offsets: vec![OffsetsReport { partitions, ..OffsetsReport::default() }],
        commits: [(0, commits)].into(),
        ..Round::default()
    };
    finder.observe(round, time_ms);
}

#[test]
fn the_cut_waits_for_a_slow_mirror_and_for_an_unreported_partition() {
    let mut finder = CutFinder::default();
    let last = 2 * i64::try_from(MARKS_MAX).unwrap();
    (1..=last).for_each(|end| observe(&mut finder, (end, end), end));
    assert_eq!(finder.marks.len(), MARKS_MAX);
    assert_eq!(finder.find(&[(OUTPUT, 0)].into(), &BTreeMap::new()), Err(Holdup::Behind(OUTPUT)));

    let mut ends = BTreeMap::from([(OUTPUT, last)]);
    let mut time_ms = None;
    for _ in 0..4 {
        observe(&mut finder, (last, last), 1000);
        time_ms = finder.find(&ends, &BTreeMap::new()).ok().map(|it| it.time_ms);
    }
    assert_eq!(time_ms, Some(1000));

    ends.insert((TOPIC, 1), 1);
    assert_eq!(finder.find(&ends, &BTreeMap::new()), Err(Holdup::Unreported((TOPIC, 1))));
}

#[test]
fn the_cut_waits_until_the_compacted_offsets_are_stable() {
    let mut finder = CutFinder::default();
    let ends = [(OUTPUT, 10)].into();
    (0..2).for_each(|time_ms| observe(&mut finder, (7, 10), time_ms));
    assert!(finder.find(&ends, &[(OUTPUT, 7)].into()).is_ok());

    // The transaction from offset 7 on has committed beyond the mirror's end.
    for compacted in [8, 11] {
        let found = finder.find(&ends, &[(OUTPUT, compacted)].into());
        assert_eq!(found, Err(Holdup::Compacted(OUTPUT)));
    }
}
