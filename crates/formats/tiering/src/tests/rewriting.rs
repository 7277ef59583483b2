//! Tests of rewriting a partition of `__remote_log_metadata`.

use keld_types::PartitionIndex;

use super::{BROKER, partition, segment};
use crate::{MetadataRecord, MetadataState, PartitionDeleteState, SegmentState};

/// Uploads, failed attempts and deletions of one partition, and then its own deletion.
fn history() -> Vec<MetadataRecord> {
    let partition = partition(0);
    let segments =
        [0, 1, 2, 3, 4].map(|id| segment(id, &[(0, id as i64 * 10)], id as i64 * 10 + 10));
    let started = |segment| MetadataRecord::Segment { partition: partition.clone(), segment };
    let mut records: Vec<_> = segments.iter().cloned().map(started).collect();
    for (state, ids) in [
        (SegmentState::CopyFinished, &[0_usize, 1, 2][..]),
        (SegmentState::DeleteStarted, &[0, 1, 3][..]),
        (SegmentState::DeleteFinished, &[0, 1][..]),
    ] {
        let update =
            |id: &usize| MetadataRecord::update(&partition, &segments[*id], state, BROKER, 7);
        records.extend(ids.iter().map(update));
    }
    records.push(MetadataRecord::PartitionDelete {
        partition,
        broker: BROKER,
        event_timestamp_ms: 8,
        state: PartitionDeleteState::Marked,
        expires_ms: Some(9),
    });
    records
}

#[test]
fn a_reader_that_starts_at_a_rewrite_gets_the_same_state_whatever_is_written_meanwhile() {
    let history = history();
    for (begin, pace) in (0..=history.len()).flat_map(|at| [0, 1, 2, 20].map(|pace| (at, pace))) {
        let mut current = MetadataState::default();
        history[..begin].iter().for_each(|record| current.apply(record.clone()));
        let mut later = history[begin..].iter().cloned();
        let mut fresh = MetadataState::default();
        fresh.apply(MetadataRecord::rewrite_marker(BROKER, 0));

        for item in current.rewrite_items(PartitionIndex::new(0), 1) {
            for record in later.by_ref().take(pace) {
                current.apply(record.clone());
                fresh.apply(record);
            }
            let before = current.encode();
            for record in current.rewrite_records(&item, BROKER) {
                let record = MetadataRecord::decode(&record.encode()).unwrap();
                current.apply(record.clone());
                fresh.apply(record);
            }
            assert_eq!(current.encode(), before, "from record {begin}, {pace} in between");
        }

        for record in later {
            current.apply(record.clone());
            fresh.apply(record);
        }
        assert_eq!(fresh.encode(), current.encode(), "from record {begin}, {pace} in between");
    }
}

#[test]
fn a_replaced_segment_does_not_count_as_deleted_offsets() {
    let partition = partition(0);
    let copies = [1, 2].map(|id| segment(id, &[(0, 10)], 20));
    let mut state = MetadataState::default();
    for copy in &copies {
        state
            .apply(MetadataRecord::Segment { partition: partition.clone(), segment: copy.clone() });
        state.apply(MetadataRecord::update(
            &partition,
            copy,
            SegmentState::CopyFinished,
            BROKER,
            7,
        ));
    }

    for (copy, expected) in copies.iter().zip([None, Some(20)]) {
        state.apply(MetadataRecord::update(
            &partition,
            copy,
            SegmentState::DeleteStarted,
            BROKER,
            8,
        ));
        let deleted_end = state.get(partition.id).unwrap().segments.deleted_end();
        assert_eq!(deleted_end.map(|end| end.get()), expected);
    }
}

#[test]
fn the_records_of_a_rewrite_are_applied_without_a_search() {
    let partition = partition(0);
    let mut state = MetadataState::default();
    for id in 0..100 {
        let segment = segment(id, &[(0, id as i64)], id as i64 + 1);
        let finished =
            MetadataRecord::update(&partition, &segment, SegmentState::CopyFinished, BROKER, 7);
        state.apply(MetadataRecord::Segment { partition: partition.clone(), segment });
        state.apply(finished);
    }

    let items = state.rewrite_items(PartitionIndex::new(0), 1);
    for (position, item) in items.iter().take(100).enumerate() {
        for record in state.rewrite_records(item, BROKER) {
            state.apply(record);
            let first = state.get(partition.id).unwrap().segments.search_order().next();
            assert_eq!(first, Some(position));
        }
    }
}
