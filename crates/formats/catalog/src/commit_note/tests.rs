//! Tests of the cut with commit notes.

use super::*;
use crate::offset_checkpoint::{Commit, CommittedOffset, PartitionMark};
use crate::stored_id::Id;
use keld_types::Uuid;

const OBJECT: Id = Id(Uuid::from_bytes([1; 16]));
const TIERED: Id = Id(Uuid::from_bytes([2; 16]));
const KEYS: [PartitionKey; 4] = [(OBJECT, 0), (OBJECT, 1), (OBJECT, 2), (TIERED, 0)];

fn mark(end: i64) -> Mark {
    let mut mark =
        Mark { has_all_commits: true, object_topics: [OBJECT].into(), ..Mark::default() };
    for (topic, index) in KEYS {
        let marked = PartitionMark { end, transactional: true, ..PartitionMark::default() };
        mark.partitions.entry(topic).or_default().insert(index, marked);
    }
    mark
}

fn note(indexes: &[i32], first: i64, others: &[PartitionKey]) -> CommitNote {
    let open = |index: &i32| OpenTransaction {
        partition: (OBJECT, *index),
        producer_id: 7,
        offsets: first..first + 1,
    };
    CommitNote {
        open: indexes.iter().map(open).collect(),
        others: others.into(),
        ..CommitNote::default()
    }
}

fn group(offset: i64, position: i64) -> GroupOffsets {
    let metadata = String::new();
    let offset =
        CommittedOffset { topic: OBJECT, partition: 0, offset, metadata, position: Some(position) };
    let group = "g".to_owned();
    GroupOffsets { group, shard: 0, transactional: true, is_noted: true, offsets: vec![offset] }
}

/// The object partitions have 20 offsets in the store, and the tiered one has `tiered_end`.
fn restore(marks: &[Mark], notes: &[CommitNote], tiered_end: i64) -> (Vec<i64>, NotedCut) {
    let limit = |end| Limit { end, ..Limit::default() };
    let limits = KEYS.into_iter().zip([20, 20, 20, tiered_end].map(limit)).collect();
    let noted = cut_with_notes(&limits, marks, &KEYS[..3].iter().copied().collect(), notes);
    (noted.cut.ends.values().copied().collect(), noted)
}

#[test]
fn object_partitions_keep_their_records_and_commit_each_producers_last_note() {
    let (ends, noted) = restore(&[mark(10)], &[note(&[0, 1], 15, &[]), note(&[0], 12, &[])], 14);
    assert_eq!(ends, [20, 20, 20, 10]);
    assert_eq!(noted.commits, note(&[0, 1], 15, &[]).open);
}

#[test]
fn a_mixed_transaction_ties_the_partitions_that_notes_connect_to_it() {
    let notes = [note(&[0, 1], 12, &[]), note(&[0], 15, &[(TIERED, 0)]), note(&[2], 15, &[])];
    let (ends, noted) = restore(&[mark(10)], &notes, 14);
    assert_eq!(ends, [10, 10, 20, 10]);
    assert_eq!(noted.commits, note(&[2], 15, &[]).open);
}

#[test]
fn a_marked_mixed_transaction_ties_nothing_once_all_its_topics_have_the_mode() {
    let ends = |first| restore(&[mark(10)], &[note(&[0], first, &[(OBJECT, 1)])], 10).0;
    assert_eq!(ends(8), [20, 20, 20, 10]);
    assert_eq!(ends(9), [10, 10, 20, 10]);
}

#[test]
fn a_mixed_transaction_ties_nothing_once_its_other_topic_is_stored() {
    let notes = [note(&[0], 3, &[(TIERED, 0)]), note(&[0, 1], 15, &[])];
    let ends = |tiered_end| restore(&[mark(2), mark(5), mark(10)], &notes, tiered_end).0;
    assert_eq!(ends(5), [20, 20, 20, 5]);
    assert_eq!(ends(4), [10, 10, 20, 4]);
}

#[test]
fn a_topic_that_has_lost_the_mode_ties_nothing_once_it_is_stored() {
    let mut shared = note(&[0], 3, &[]);
    shared.open.push(OpenTransaction { partition: (TIERED, 0), ..shared.open[0].clone() });
    let ends = |end| restore(&[mark(2), mark(5), mark(10)], std::slice::from_ref(&shared), end).0;
    assert_eq!(ends(5), [20, 20, 20, 5]);
    assert_eq!(ends(4), [10, 20, 20, 4]);
}

#[test]
fn a_note_whose_records_are_not_all_stored_commits_nothing() {
    let (ends, noted) = restore(&[mark(10)], &[note(&[0, 1], 20, &[])], 10);
    assert_eq!((ends, noted.commits), (vec![10, 10, 20, 10], Vec::new()));
}

#[test]
fn a_cut_into_swept_history_applies_to_all_partitions() {
    let mut last = mark(10);
    last.commits =
        vec![Commit { markers: vec![(OBJECT, 0, 7), (TIERED, 0, 7)], ..Commit::default() }];
    let (ends, noted) = restore(&[mark(5), last], &[note(&[2], 15, &[])], 6);
    assert_eq!((ends, noted.commits), (vec![7, 10, 10, 6], Vec::new()));
}

#[test]
fn transactions_from_before_the_mode_was_on_get_the_usual_cut() {
    let before = Mark { object_topics: BTreeSet::new(), ..mark(10) };
    assert_eq!(restore(&[before], &[], 14).0, [10, 10, 10, 10]);
}

#[test]
fn a_group_gets_the_offset_that_is_later_in_the_offsets_topic() {
    let marks = [Mark { groups: vec![group(50, 5)], ..mark(10) }];
    let with = |offsets| CommitNote { groups: vec![offsets], ..note(&[0], 12, &[]) };
    let restored = |notes: &[CommitNote]| restore(&marks, notes, 10).1.cut.groups;
    assert_eq!(restored(&[with(group(90, 4))]), [group(50, 5)]);
    assert_eq!(restored(&[with(group(30, 8)), with(group(70, 6))]), [group(30, 8)]);
}

#[test]
fn another_topics_lost_transactions_do_not_rewind_a_noted_group() {
    let first = Mark { groups: vec![group(10, 1)], ..mark(5) };
    let unknown = Mark { has_all_commits: false, ..mark(8) };
    let last = Mark { groups: vec![group(50, 5)], ..mark(10) };
    let (ends, noted) = restore(&[first, unknown, last], &[], 6);
    assert_eq!((ends, noted.cut.groups), (vec![20, 20, 20, 5], vec![group(50, 5)]));
}
