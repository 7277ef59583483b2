//! Decides when a replica of a tiered partition rolls its active segment, uploads segments, and
//! deletes local and remote ones.
//!
//! Every decision is a function of the replica's log, the remote segments and the time, so a new
//! leader needs no state from the old one.

use keld_types::{InjectedBug, LeaderEpoch, Offset};

use crate::segment::{RemoteSegment, SegmentState};
use crate::segment_index::{Lineage, SegmentIndex};

/// A segment on the replica's disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalSegment {
    /// The local segment's base offset.
    pub base_offset: Offset,
    /// The local segment's end offset, exclusive.
    pub end_offset: Offset,
    /// The size of the segment's log file, in bytes.
    pub size_bytes: u64,
    /// The largest record timestamp, or the segment's creation time if there is none.
    pub max_timestamp_ms: i64,
    /// A time at or after the last append to the segment.
    pub written_ms: i64,
}

/// A replica's local log.
#[derive(Clone, Copy, Debug)]
pub struct Replica<'a> {
    /// The log start offset: the first offset on local disk or in remote storage.
    pub log_start: Offset,
    /// The first local offset.
    pub local_start: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// The leader epoch history and the log end.
    pub lineage: Lineage<'a>,
    /// The local segments, oldest first. The last is the active one.
    pub segments: &'a [LocalSegment],
}

/// A tiered topic's retention and upload settings. A retention of `None` is unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Policy {
    /// The topic's `retention.ms`, which covers local and remote segments together.
    pub retention_ms: Option<u64>,
    /// The topic's `retention.bytes`, which covers local and remote segments together.
    pub retention_bytes: Option<u64>,
    /// `local.retention.ms`.
    pub local_retention_ms: Option<u64>,
    /// `local.retention.bytes`.
    pub local_retention_bytes: Option<u64>,
    /// The topic's `remote.copy.lag.ms`: the age at which a sealed segment is uploaded.
    pub copy_lag_ms: Option<u64>,
    /// The topic's `remote.copy.lag.bytes`: a sealed segment is uploaded once this many newer bytes
    /// follow it.
    pub copy_lag_bytes: Option<u64>,
    /// The topic's `remote.log.copy.disable`: whether uploads are turned off.
    pub copy_disabled: bool,
    /// `keld.remote.roll.ms`: the longest time that a record stays in the active segment before the
    /// segment is rolled. Only rolled segments are uploaded.
    pub roll_ms: Option<u64>,
}

/// A partition's remote size and upload lag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Usage {
    /// The total size in bytes of the remote segments that match the replica's leader epoch
    /// history.
    pub remote_bytes: u64,
    /// The number of remote segments that match the replica's leader epoch history.
    pub remote_segments: u64,
    /// The first local offset that is not uploaded.
    pub uploaded_end: Offset,
    /// The size of the sealed segments that are not uploaded.
    pub lag_bytes: u64,
    /// The number of sealed segments that are not uploaded.
    pub lag_segments: u64,
    /// The first offset at or after the log start offset that is neither on local disk nor in
    /// remote storage. `None` if there is no such gap.
    pub first_missing: Option<Offset>,
}

/// Decides which segments one replica of a tiered partition rolls, uploads and deletes. Its fields
/// are all the inputs of those decisions.
#[derive(Clone, Copy, Debug)]
pub struct Planner<'a> {
    /// The replica's local log.
    pub replica: Replica<'a>,
    /// The partition's remote segments.
    pub remote: &'a SegmentIndex,
    /// The topic's retention and upload settings.
    pub policy: Policy,
    /// The wall-clock time.
    pub now_ms: i64,
}

/// The offset range of a segment, or of part of one, that retention deletes as a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extent {
    /// The offset after the last record.
    pub end: Offset,
    /// The size in bytes.
    pub bytes: u64,
    /// The largest record timestamp.
    pub max_timestamp_ms: i64,
    /// A time at or after the last append.
    pub written_ms: i64,
}

impl<'a> Planner<'a> {
    /// Whether to roll the log's active segment, so that it can be uploaded or expire.
    /// `written_since_ms` is the time since which the segment has held records.
    pub fn should_roll(&self, written_since_ms: i64) -> bool {
        let Some(active) = self.replica.segments.last().filter(|active| active.size_bytes > 0)
        else {
            return false;
        };
        let policy = &self.policy;
        let is_ahead = active.max_timestamp_ms > self.now_ms && !policy.copy_disabled;
        let newest_ms = if is_ahead { written_since_ms } else { active.max_timestamp_ms };
        (!policy.copy_disabled && self.has_passed(written_since_ms, policy.roll_ms))
            || self.is_expired(newest_ms, policy.local_retention_ms)
            || policy.local_retention_bytes == Some(0)
    }

    /// Returns the base offset of the segment that the leader should upload next, if one is due. It
    /// is the first sealed segment that is not fully uploaded, and it must lie below the last
    /// stable offset (tiered storage invariants T2 and T4).
    pub fn next_upload(&self) -> Option<Offset> {
        let policy = &self.policy;
        let next = self.pending().next().filter(|_| !policy.copy_disabled)?;
        let newer = self.replica.segments.iter().filter(|one| one.base_offset > next.base_offset);
        let newer_bytes: u64 = newer.map(|segment| segment.size_bytes).sum();
        let is_due = policy.copy_lag_ms == Some(0)
            || self.has_passed(self.local_time_ms(next), policy.copy_lag_ms)
            || policy.copy_lag_bytes.is_some_and(|lag| newer_bytes >= lag)
            || (policy.copy_lag_ms, policy.copy_lag_bytes) == (None, None);
        (is_due && next.end_offset <= self.replica.last_stable).then_some(next.base_offset)
    }

    /// Returns the offset below which this replica may delete its local segments. Those segments
    /// are past the local retention. They are also covered by fully uploaded segments that match
    /// the replica's leader epochs (tiered storage invariant T3).
    pub fn trim_below(&self) -> Option<Offset> {
        let uploaded_end = self.uploaded_end();
        let total = self.replica.segments.iter().map(|segment| segment.size_bytes).sum();
        let uploaded = self.sealed().take_while(|segment| segment.end_offset <= uploaded_end);
        let extents = uploaded.map(|segment| Extent {
            max_timestamp_ms: self.local_time_ms(segment),
            ..local_extent(segment, segment.base_offset)
        });
        let policy = &self.policy;
        let expired =
            self.expire(extents, total, policy.local_retention_ms, policy.local_retention_bytes);
        expired.last().map(|extent| extent.end)
    }

    /// Returns the end of the first segment that reaches the offset `end`, if the store has all
    /// records up to there. Trimming below it replaces corrupt local records with the store's.
    pub fn uploaded_segment_end(&self, end: Offset) -> Option<Offset> {
        let segment_end = self.sealed().map(|segment| segment.end_offset).find(|it| *it >= end)?;
        (segment_end <= self.uploaded_end()).then_some(segment_end)
    }

    /// Returns the new log start offset that retention calls for, or `None` if it stays. The leader
    /// moves the log start before it deletes remote segments (tiered storage invariant T5). The
    /// offset never passes a record that awaits its upload.
    pub fn next_log_start(&self) -> Option<Offset> {
        self.next_log_start_within(|expired| expired.last().map(|extent| extent.end))
    }

    /// Like [`Self::next_log_start`], but `release` gets the expired extents, oldest first, and
    /// returns the offset below which they may go.
    pub fn next_log_start_within(
        &self,
        release: impl FnOnce(&[Extent]) -> Option<Offset>,
    ) -> Option<Offset> {
        let Replica { log_start, lineage, last_stable, .. } = self.replica;
        let (policy, uploaded_end) = (&self.policy, self.uploaded_end());
        let remote = || {
            let spans = self.remote.spans_with_starts(log_start, lineage);
            spans.take_while(|(start, _)| *start < uploaded_end).map(|(start, span)| {
                let RemoteSegment { start_offset, end_offset, size_bytes, .. } = *span.segment;
                let whole = (start_offset, end_offset.next());
                let bytes = share(size_bytes.into(), whole, (start, span.end));
                let RemoteSegment { max_timestamp_ms, event_timestamp_ms, .. } = *span.segment;
                Extent { end: span.end, bytes, max_timestamp_ms, written_ms: event_timestamp_ms }
            })
        };
        let only_local = self.replica.segments.iter().filter(|one| one.end_offset > uploaded_end);
        let total = policy.retention_bytes.map_or(0, |_| {
            let local = only_local.map(|segment| local_extent(segment, uploaded_end));
            remote().chain(local).map(|extent| extent.bytes).sum()
        });
        let local = self.pending().filter(|_| policy.copy_disabled);
        let extents = remote().chain(local.map(|segment| local_extent(segment, uploaded_end)));
        let extents = extents.take_while(|extent| extent.end <= last_stable);
        let expired = self.expire(extents, total, policy.retention_ms, policy.retention_bytes);
        release(&expired).max(self.deleted_start()).filter(|start| *start > log_start)
    }

    /// Returns the remote segments that the leader in `leader_epoch` should delete. These are
    /// segments below the log start offset, and unfinished uploads whose offsets other segments
    /// cover (tiered storage invariants T5 and T8).
    ///
    /// Any other unfinished upload is kept. A former leader can still finish it, and replicas then
    /// delete their local copies of its records.
    pub fn obsolete_segments(
        &self,
        leader_epoch: LeaderEpoch,
    ) -> impl Iterator<Item = &'a RemoteSegment> + use<'a> {
        let (remote, Replica { log_start, lineage, .. }) = (self.remote, self.replica);
        let log_start = match InjectedBug::DeletedBeforeLogStartMoved.is_injected() {
            true => self.next_log_start().unwrap_or(log_start),
            false => log_start,
        };
        // A segment with a newer epoch proves that this leader has been replaced.
        let known = remote.iter().filter(move |segment| segment.last_epoch() <= leader_epoch);
        known.filter(move |segment| match segment.state {
            SegmentState::CopyStarted => {
                remote.covered_end(segment.start_offset.max(log_start), lineage)
                    > segment.end_offset
            }
            SegmentState::CopyFinished => segment.end_offset < log_start,
            SegmentState::DeleteStarted | SegmentState::DeleteFinished => false,
        })
    }

    /// The partition's remote size and upload lag.
    pub fn usage(&self) -> Usage {
        let Replica { log_start, local_start, lineage, .. } = self.replica;
        let (mut remote_bytes, mut remote_segments) = (0, 0);
        let (mut covered, mut first_missing) = (self.deleted_start().unwrap_or(log_start), None);
        for (start, span) in self.remote.spans_with_starts(covered, lineage) {
            remote_bytes += u64::from(span.segment.size_bytes);
            remote_segments += 1;
            first_missing = first_missing.or((start > covered).then_some(covered));
            covered = span.end;
        }
        Usage {
            remote_bytes,
            remote_segments,
            uploaded_end: self.uploaded_end(),
            lag_bytes: self.pending().map(|segment| segment.size_bytes).sum(),
            lag_segments: self.pending().count() as u64,
            first_missing: first_missing.or(Some(covered)).filter(|offset| *offset < local_start),
        }
    }

    /// The time from which a segment ages on the local disk. A timestamp in the future would keep
    /// it there, and all later segments too (KAFKA-20609).
    fn local_time_ms(&self, segment: &LocalSegment) -> i64 {
        match segment.max_timestamp_ms > self.now_ms {
            true => segment.written_ms,
            false => segment.max_timestamp_ms,
        }
    }

    fn uploaded_end(&self) -> Offset {
        let Replica { log_start, local_start, lineage, .. } = self.replica;
        self.remote.covered_end(local_start.max(log_start), lineage)
    }

    fn sealed(&self) -> impl Iterator<Item = &'a LocalSegment> + use<'a> {
        self.replica.segments.split_last().map_or(&[][..], |(_, sealed)| sealed).iter()
    }

    /// The sealed segments that are not completely uploaded. An empty one, which compaction can
    /// leave, counts too: its offsets would be a gap in the remote tier.
    fn pending(&self) -> impl Iterator<Item = &'a LocalSegment> + use<'a> {
        let uploaded_end = self.uploaded_end();
        self.sealed().filter(move |one| one.end_offset > uploaded_end)
    }

    /// Detects that an earlier leader advanced the log start offset and deleted the remote segments
    /// below it, while this replica missed the change. Returns that higher log start offset.
    /// Offsets that are missing without a recorded deletion are a fault, and are never skipped
    /// (tiered storage invariant T7).
    fn deleted_start(&self) -> Option<Offset> {
        let Replica { log_start, local_start, lineage, .. } = self.replica;
        let first_remote = self.remote.spans_with_starts(log_start, lineage).next();
        let first = first_remote.map_or(local_start, |(start, _)| start.min(local_start));
        // The epoch history is cut off at the log start, so it outlasts a stale checkpoint.
        let reached = self.remote.deleted_end.max(lineage.epochs.first().map(|(_, start)| *start));
        Some(first.min(reached?)).filter(|start| *start > log_start)
    }

    /// Applies time and size retention to a log's `extents` (segments or parts of them), oldest
    /// first. Returns those that expire. An extent expires if it is older
    /// than `retention_ms`, or if the log still has at least `retention_bytes` without it.
    /// `total_bytes` is the log's current size.
    fn expire(
        &self,
        extents: impl Iterator<Item = Extent>,
        total_bytes: u64,
        retention_ms: Option<u64>,
        retention_bytes: Option<u64>,
    ) -> Vec<Extent> {
        let mut remaining = total_bytes;
        let expired = extents.take_while(|extent| {
            remaining = remaining.saturating_sub(extent.bytes);
            retention_bytes.is_some_and(|limit| remaining >= limit)
                || self.is_expired(extent.max_timestamp_ms, retention_ms)
        });
        expired.collect()
    }

    fn has_passed(&self, since_ms: i64, limit_ms: Option<u64>) -> bool {
        let age = u64::try_from(self.now_ms.saturating_sub(since_ms));
        limit_ms.is_some_and(|limit| age.is_ok_and(|age| age >= limit))
    }

    fn is_expired(&self, timestamp_ms: i64, retention_ms: Option<u64>) -> bool {
        self.has_passed(timestamp_ms.saturating_add(1), retention_ms)
    }
}

/// Returns the end offset, estimated size and timestamp of the part of `segment` that starts at
/// offset `from`.
fn local_extent(segment: &LocalSegment, from: Offset) -> Extent {
    let LocalSegment { base_offset, end_offset: end, size_bytes, max_timestamp_ms, .. } = *segment;
    let bytes = share(size_bytes, (base_offset, end), (from.max(base_offset), end));
    Extent { end, bytes, max_timestamp_ms, written_ms: segment.written_ms }
}

/// Estimates the size of the offset range `part` in a segment of `bytes` bytes that spans the
/// offset range `whole`. Replicas roll at different offsets, so segments overlap, and the overlap
/// must count once.
fn share(bytes: u64, whole: (Offset, Offset), part: (Offset, Offset)) -> u64 {
    let length = |(start, end): (Offset, Offset)| u128::try_from(end - start).unwrap_or(0);
    let share = (u128::from(bytes) * length(part)).checked_div(length(whole));
    share.and_then(|share| u64::try_from(share).ok()).unwrap_or(bytes)
}
