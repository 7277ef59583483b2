//! Tests of look-ups in the remote segment index, and of the upload and retention decisions.

use keld_types::{LeaderEpoch, Offset};

use super::{BROKER, epochs, partition, segment};
use crate::SegmentState::{CopyFinished, DeleteFinished, DeleteStarted};
use crate::{
    Lineage, LocalSegment, MetadataRecord, MetadataState, Planner, Policy, RemoteSegment, Replica,
    SegmentIndex, SegmentState,
};

/// A test fixture: a replica and its partition's remote segments, with the clock at 1000 ms.
struct Fixture {
    state: MetadataState,
    empty: SegmentIndex,
    epochs: Vec<(LeaderEpoch, Offset)>,
    segments: Vec<LocalSegment>,
    log_start: i64,
    last_stable: i64,
    policy: Policy,
}

impl Fixture {
    /// Creates a replica with the leader epoch history `lineage`. `bounds` holds the base offsets
    /// of the local segments, followed by the log end offset.
    fn new(lineage: &[(i32, i64)], bounds: &[i64]) -> Self {
        let segments = bounds.windows(2).map(|pair| LocalSegment {
            base_offset: Offset::new(pair[0]),
            end_offset: Offset::new(pair[1]),
            size_bytes: (pair[1] - pair[0]).unsigned_abs() * 10,
            max_timestamp_ms: pair[1] - 1,
            written_ms: pair[1],
        });
        Self {
            state: MetadataState::default(),
            empty: SegmentIndex::default(),
            epochs: epochs(lineage),
            segments: segments.collect(),
            log_start: 0,
            last_stable: *bounds.last().unwrap(),
            policy: Policy { copy_lag_ms: Some(0), ..Policy::default() },
        }
    }

    fn start(&mut self, segment: &RemoteSegment) {
        let (partition, segment) = (partition(0), segment.clone());
        self.state.apply(MetadataRecord::Segment { partition, segment });
    }

    fn set(&mut self, segment: &RemoteSegment, state: SegmentState) {
        self.state.apply(MetadataRecord::update(&partition(0), segment, state, BROKER, 0));
    }

    fn upload(&mut self, id: u64, entries: &[(i32, i64)], end: i64) -> RemoteSegment {
        let segment = segment(id, entries, end);
        self.start(&segment);
        self.set(&segment, CopyFinished);
        segment
    }

    fn planner(&self) -> Planner<'_> {
        let log_end = self.segments.last().unwrap().end_offset;
        let replica = Replica {
            log_start: Offset::new(self.log_start),
            local_start: self.segments[0].base_offset,
            last_stable: Offset::new(self.last_stable),
            lineage: Lineage { epochs: &self.epochs, log_end },
            segments: &self.segments,
        };
        let remote = self.state.get(partition(0).id).map_or(&self.empty, |entry| &entry.segments);
        Planner { replica, remote, policy: self.policy, now_ms: 1000 }
    }

    fn obsolete(&self, epoch: i32) -> Vec<u64> {
        let segments = self.planner().obsolete_segments(LeaderEpoch::new(epoch));
        segments.map(|segment| segment.id.least_significant()).collect()
    }
}

fn at(offset: i64) -> Option<Offset> {
    Some(Offset::new(offset))
}

#[test]
fn only_sealed_stable_segments_are_uploaded_from_the_first_uncovered_offset() {
    let mut replica = Fixture::new(&[(0, 0)], &[0, 100, 200, 250]);
    replica.last_stable = 99;
    assert_eq!(replica.planner().next_upload(), None);
    replica.last_stable = 250;
    replica.start(&segment(9, &[(0, 0)], 100));
    assert_eq!(replica.planner().next_upload(), at(0), "an unfinished upload covers nothing");
    replica.upload(1, &[(0, 0)], 130);
    assert_eq!(replica.planner().next_upload(), at(100), "another leader rolled at 130");
    assert_eq!(replica.planner().usage().lag_bytes, 1000);
    replica.upload(2, &[(0, 100)], 200);
    assert_eq!(replica.planner().next_upload(), None);
}

#[test]
fn either_copy_lag_makes_a_segment_due() {
    let mut replica = Fixture::new(&[(0, 0)], &[0, 100, 150]);
    for (ms, bytes, expected) in [
        (Some(902), Some(501), None),
        (Some(901), Some(501), at(0)),
        (Some(902), Some(500), at(0)),
        (None, Some(501), None),
        (None, None, at(0)),
    ] {
        replica.policy = Policy { copy_lag_ms: ms, copy_lag_bytes: bytes, ..Policy::default() };
        assert_eq!(replica.planner().next_upload(), expected, "{ms:?} {bytes:?}");
    }
    replica.policy.copy_disabled = true;
    assert_eq!(replica.planner().next_upload(), None);
}

#[test]
fn a_replica_trims_only_what_its_own_lineage_has_uploaded() {
    // After an unclean election, this replica's history leaves epoch 0 at offset 150.
    let mut replica = Fixture::new(&[(0, 0), (2, 150)], &[0, 100, 200, 300, 310]);
    replica.policy.local_retention_ms = Some(0);
    assert_eq!(replica.planner().trim_below(), None);
    replica.upload(1, &[(0, 0)], 200);
    replica.upload(2, &[(1, 200)], 300);
    let Planner { remote, replica: Replica { lineage, .. }, .. } = replica.planner();
    assert_eq!(remote.find(Offset::new(149), lineage).map(|span| span.end), at(150));
    assert_eq!(remote.find(Offset::new(150), lineage), None);
    assert_eq!(remote.last_offset(lineage), at(149));
    assert!(remote.find_in_epoch(Offset::new(199), LeaderEpoch::new(0)).is_some());
    assert_eq!(remote.find_by_time(250, Offset::ZERO, lineage), None);
    assert_eq!(
        (replica.planner().trim_below(), replica.planner().next_upload()),
        (at(100), at(100))
    );

    replica.upload(3, &[(0, 100), (2, 150)], 200);
    assert_eq!(replica.planner().trim_below(), at(200));
    replica.policy = Policy { local_retention_bytes: Some(2100), ..Policy::default() };
    assert_eq!(replica.planner().trim_below(), at(100));
}

#[test]
fn retention_counts_overlaps_and_failed_uploads_once() {
    let mut replica = Fixture::new(&[(0, 0)], &[150, 250, 300]);
    replica.upload(1, &[(0, 0)], 100);
    replica.upload(2, &[(0, 50)], 200);
    (10..20).for_each(|id| replica.start(&segment(id, &[(0, 150)], 250)));
    // The partition has 3000 bytes.
    for (limit, expected) in [(2001, None), (2000, at(100)), (1000, at(200)), (0, at(200))] {
        replica.policy.retention_bytes = Some(limit);
        assert_eq!(replica.planner().next_log_start(), expected, "{limit}");
    }
    replica.policy.copy_disabled = true;
    assert_eq!(replica.planner().next_log_start(), at(250), "no upload is awaited");
    replica.policy = Policy { retention_ms: Some(900), ..Policy::default() };
    assert_eq!(replica.planner().next_log_start(), at(100));

    assert_eq!(replica.obsolete(0), [0; 0], "the log start moves first");
    replica.log_start = 100;
    assert_eq!(replica.obsolete(0), [1]);
}

#[test]
fn another_leaders_unfinished_upload_is_deleted_only_once_redundant() {
    let mut replica = Fixture::new(&[(0, 0)], &[0, 60, 120, 130]);
    let attempt = segment(1, &[(0, 0)], 100);
    replica.start(&attempt);
    replica.start(&segment(7, &[(5, 0)], 50));
    replica.upload(2, &[(0, 0)], 60);
    assert_eq!(replica.obsolete(1), [0; 0]);
    replica.upload(3, &[(0, 60)], 120);
    assert_eq!(replica.obsolete(1), [1], "segment 7 is a newer leader's");
    replica.set(&attempt, DeleteStarted);
    replica.set(&attempt, CopyFinished);
    assert_eq!(replica.planner().remote.get(attempt.id).unwrap().state, DeleteStarted);
}

#[test]
fn the_log_start_skips_deleted_segments_but_never_missing_ones() {
    let mut replica = Fixture::new(&[(0, 0)], &[300, 310]);
    assert_eq!(replica.planner().next_log_start(), None);
    assert_eq!(replica.planner().usage().first_missing, at(0));
    let first = replica.upload(1, &[(0, 0)], 100);
    replica.upload(3, &[(0, 200)], 300);
    replica.set(&first, DeleteStarted);
    replica.set(&first, DeleteFinished);
    assert_eq!(replica.planner().next_log_start(), at(100));
    assert_eq!(replica.planner().usage().first_missing, at(100));
    replica.upload(2, &[(0, 100)], 200);
    let usage = replica.planner().usage();
    assert_eq!((usage.first_missing, usage.remote_bytes), (None, 2000));

    let stale_checkpoint = Fixture::new(&[(3, 300)], &[300, 310]);
    assert_eq!(stale_checkpoint.planner().next_log_start(), at(300));
}

#[test]
fn the_active_segment_rolls_by_age_unless_it_is_empty() {
    let mut replica = Fixture::new(&[(0, 0)], &[0, 10]);
    replica.policy.roll_ms = Some(100);
    assert!(replica.planner().should_roll(900) && !replica.planner().should_roll(901));
    replica.segments[0].size_bytes = 0;
    assert!(!replica.planner().should_roll(0));
}

#[test]
fn a_segment_takes_at_most_300_bytes() {
    let mut replica = Fixture::new(&[(0, 0)], &[50_000, 50_001]);
    for number in 0..5_000_i64 {
        let start = number * 10;
        let one = segment(start.unsigned_abs(), &[(0, start)], start + 10);
        let one = one.adopted_from(&partition(1));
        replica.start(&one);
        replica.set(&one, CopyFinished);
    }
    let Planner { remote, replica: Replica { lineage, .. }, .. } = replica.planner();
    assert!(remote.heap_bytes() <= 300 * 5_000, "{}", remote.heap_bytes());
    assert_eq!(remote.covered_end(Offset::ZERO, lineage), Offset::new(50_000));
}

#[test]
fn a_future_timestamp_does_not_keep_segments_on_disk() {
    let mut fixture = Fixture::new(&[(0, 0)], &[0, 10, 20, 30]);
    fixture.policy.local_retention_ms = Some(100);
    fixture.segments.iter_mut().for_each(|segment| segment.max_timestamp_ms = 5000);
    fixture.segments[1].written_ms = 950;
    fixture.upload(1, &[(0, 0)], 20);
    assert_eq!(fixture.planner().trim_below(), Some(Offset::new(10)));
    assert_eq!([800, 950].map(|since_ms| fixture.planner().should_roll(since_ms)), [true, false]);
}
