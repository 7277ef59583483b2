//! The remote segments of one partition, with look-ups by offset, leader epoch and time.
//!
//! Segments of different leaders overlap, and some hold records that an unclean election abandoned.
//! A look-up therefore takes the replica's leader epoch history ([`Lineage`]), and ignores segments
//! that do not match it.

use std::collections::VecDeque;

use keld_types::{LeaderEpoch, Offset, Uuid};

use crate::metadata_record::SegmentUpdate;
use crate::segment::{RemoteSegment, SegmentState};

/// A replica's leader epoch history.
#[derive(Clone, Copy, Debug)]
pub struct Lineage<'a> {
    /// Each leader epoch with its first offset, in ascending order.
    pub epochs: &'a [(LeaderEpoch, Offset)],
    /// The replica's log end offset, where its last leader epoch ends.
    pub log_end: Offset,
}

/// The part of a fully uploaded segment whose leader epochs match a replica's epoch history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentSpan<'a> {
    /// The remote segment that this offset range is part of.
    pub segment: &'a RemoteSegment,
    /// The exclusive end offset of the usable part of the remote segment. It is the segment's end,
    /// or the offset at which the segment's leader epochs stop matching the replica's.
    pub end: Offset,
}

/// The remote segments of one partition, in every state but `DeleteFinished`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentIndex {
    /// The partition's remote segments, sorted by start offset. The entries are boxed because the
    /// allocator keeps the arrays that a growing index leaves behind.
    entries: VecDeque<Box<Entry>>,
    /// The exclusive end offset of the remote segments that were fully uploaded and have since been
    /// deleted, or are being deleted.
    pub(crate) deleted_end: Option<Offset>,
    recent: SearchHint,
}

/// The position of the segment that the last applied record named. It is no part of the state, so
/// all hints are equal.
#[derive(Clone, Copy, Debug, Default)]
struct SearchHint(usize);

impl PartialEq for SearchHint {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for SearchHint {}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Entry {
    segment: RemoteSegment,
    /// An upper bound on the end offsets of this remote segment and of all segments before it in
    /// the index. A backward search for an offset can stop when this bound is below the offset,
    /// because no earlier segment can contain it.
    reach: Offset,
}

impl SegmentIndex {
    /// Finds a fully uploaded segment that contains `offset` and has the same leader epoch there as
    /// the replica's epoch history `lineage`. If several qualify, it prefers the newest epoch at
    /// `offset`, and then the segment that agrees with `lineage` up to the highest offset.
    pub fn find(&self, offset: Offset, lineage: Lineage<'_>) -> Option<SegmentSpan<'_>> {
        self.containing(offset)
            .map(|segment| SegmentSpan { segment, end: lineage.shared_end(segment, offset) })
            .filter(|span| span.end > offset)
            .max_by_key(|span| (epoch_at(span.segment, offset).0, span.end))
    }

    /// Finds the fully uploaded segment in which `offset` has the leader epoch `epoch`. Of several,
    /// the one that ends first is returned.
    pub fn find_in_epoch(&self, offset: Offset, epoch: LeaderEpoch) -> Option<&RemoteSegment> {
        self.containing(offset)
            .filter(|segment| epoch_at(segment, offset).0 == epoch)
            .min_by_key(|segment| segment.end_offset)
    }

    /// Finds the first remote segment at or after offset `from` whose largest timestamp is at least
    /// `timestamp_ms`. Only segments that match the leader epoch history `lineage` count.
    pub fn find_by_time(
        &self,
        timestamp_ms: i64,
        from: Offset,
        lineage: Lineage<'_>,
    ) -> Option<SegmentSpan<'_>> {
        let mut span = self.next_span(from, lineage)?.1;
        while span.segment.max_timestamp_ms < timestamp_ms {
            span = self.next_span(span.end, lineage)?.1;
        }
        Some(span)
    }

    /// Iterates over the parts of remote segments that match the leader epoch history `lineage`, in
    /// offset order, starting at offset `from`. Gaps are skipped.
    pub fn spans<'a>(
        &'a self,
        from: Offset,
        lineage: Lineage<'a>,
    ) -> impl Iterator<Item = SegmentSpan<'a>> {
        self.spans_with_starts(from, lineage).map(|(_, span)| span)
    }

    /// Returns the first offset at or after `from` that is not in the remote tier. Only fully
    /// uploaded segments that match the leader epoch history `lineage` count.
    pub fn covered_end(&self, mut from: Offset, lineage: Lineage<'_>) -> Offset {
        while let Some(span) = self.find(from, lineage) {
            from = span.end;
        }
        from
    }

    /// Returns the highest offset in a fully uploaded segment that matches the leader epoch history
    /// `lineage`.
    pub fn last_offset(&self, lineage: Lineage<'_>) -> Option<Offset> {
        let mut end = None;
        for Entry { segment, reach } in self.entries.iter().rev().map(Box::as_ref) {
            if end > Some(*reach) {
                break;
            }
            if segment.state == SegmentState::CopyFinished {
                end = end.max(lineage.shared_range(segment, Offset::ZERO).map(|(_, end)| end));
            }
        }
        end.map(|end| Offset::new(end.get() - 1))
    }

    /// Returns the segment with this ID, in any state. The search starts from both ends of the
    /// index, so it takes linear time for a segment in the middle.
    pub fn get(&self, id: Uuid) -> Option<&RemoteSegment> {
        self.position(id).map(|position| &self.entries[position].segment)
    }

    /// Returns the segment in this index that has the same start offset and ID as `other`, whatever
    /// its upload or deletion state.
    pub fn get_same(&self, other: &RemoteSegment) -> Option<&RemoteSegment> {
        let before = self.entries.range(..self.count_up_to(other.start_offset));
        let segments = before.rev().map(|entry| &entry.segment);
        segments
            .take_while(|segment| segment.start_offset == other.start_offset)
            .find(|segment| segment.id == other.id)
    }

    /// All segments, in any state, by start offset.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &RemoteSegment> {
        self.entries.iter().map(|entry| &entry.segment)
    }

    /// Whether there is no segment in any state.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a lower bound on the offset up to which the partition has been uploaded to tiered
    /// storage. It is the start offset of the newest remote segment, or the end offset of the
    /// deleted remote segments if that is higher.
    pub fn highest_start_or_deletion(&self) -> Option<Offset> {
        self.entries.back().map(|entry| entry.segment.start_offset).max(self.deleted_end)
    }

    /// The exclusive end offset of the segments that were uploaded and then deleted.
    pub fn deleted_end(&self) -> Option<Offset> {
        self.deleted_end
    }

    /// The fully uploaded segments, by start offset.
    pub fn finished(&self) -> impl Iterator<Item = &RemoteSegment> {
        self.iter().filter(|segment| segment.state == SegmentState::CopyFinished)
    }

    /// Like [`Self::spans`], iterates over the parts of remote segments that match the leader epoch
    /// history `lineage`, but also yields each part's start offset. The parts do not overlap.
    pub(crate) fn spans_with_starts<'a>(
        &'a self,
        from: Offset,
        lineage: Lineage<'a>,
    ) -> impl Iterator<Item = (Offset, SegmentSpan<'a>)> {
        let first = self.next_span(from, lineage);
        std::iter::successors(first, move |(_, span)| self.next_span(span.end, lineage))
    }

    /// Adds a segment, unless the index already has it. A record of `__remote_log_metadata` can
    /// appear twice, because its producer retries.
    pub(crate) fn insert(&mut self, segment: RemoteSegment) {
        let (position, end) = (self.count_up_to(segment.start_offset), segment.end_offset);
        if self.get_same(&segment).is_some() {
            self.recent = SearchHint(position - 1);
            return;
        }
        self.recent = SearchHint(position);
        let before = position.checked_sub(1).map_or(end, |before| self.entries[before].reach);
        for later in self.entries.range_mut(position..).take_while(|later| later.reach < end) {
            later.reach = end;
        }
        self.entries.insert(position, Box::new(Entry { segment, reach: before.max(end) }));
    }

    /// Applies a state change. As in Kafka, an invalid transition is ignored.
    pub(crate) fn update(&mut self, update: SegmentUpdate) {
        let Some(position) = self.position(update.id) else { return };
        self.recent = SearchHint(position);
        let is_replaced = update.state == SegmentState::DeleteStarted
            && self.has_replacement(&self.entries[position].segment);
        let segment = &mut self.entries[position].segment;
        match (segment.state, update.state) {
            (SegmentState::DeleteStarted, SegmentState::DeleteFinished) => {
                self.entries.remove(position);
                if self.entries.len() < self.entries.capacity() / 2 {
                    self.entries.shrink_to_fit();
                }
                return;
            }
            // An erasure deletes a segment, but its offsets stay.
            (SegmentState::CopyFinished, SegmentState::DeleteStarted) if is_replaced => {}
            (SegmentState::CopyFinished, SegmentState::DeleteStarted) => {
                self.deleted_end = self.deleted_end.max(Some(segment.end_offset.next()));
            }
            (
                SegmentState::CopyStarted,
                SegmentState::CopyFinished | SegmentState::DeleteStarted,
            ) => {}
            _ => return,
        }
        segment.state = update.state;
        segment.broker = update.broker;
        segment.event_timestamp_ms = update.event_timestamp_ms;
        if update.custom_metadata.is_some() {
            segment.custom_metadata = update.custom_metadata;
        }
    }

    /// Whether another fully uploaded segment has the same offsets as `old`.
    fn has_replacement(&self, old: &RemoteSegment) -> bool {
        let offsets = (old.start_offset, old.end_offset);
        let mut others = self.containing(old.start_offset).filter(|it| it.id != old.id);
        others.any(|it| (it.start_offset, it.end_offset) == offsets)
    }

    /// The memory that the index holds, counting 16 bytes of overhead for each allocation.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let boxes = self.iter().map(|segment| {
            let custom = segment.custom_metadata.as_ref().map_or(0, |bytes| bytes.len() + 16);
            size_of::<Entry>() + 16 + size_of_val(&*segment.epochs) + 16 + custom
        });
        self.entries.capacity() * size_of::<usize>() + boxes.sum::<usize>()
    }

    fn position(&self, id: Uuid) -> Option<usize> {
        self.search_order().find(|position| self.entries[*position].segment.id == id)
    }

    /// The positions at which to look for a segment's ID. A rewrite or a delayed deletion names
    /// consecutive segments in the middle. Uploads finish at the back, and deletions at the front.
    pub(crate) fn search_order(&self) -> impl Iterator<Item = usize> {
        let count = self.entries.len();
        let from_ends = (0..count.div_ceil(2)).flat_map(move |step| [count - 1 - step, step]);
        (self.recent.0..count).take(2).chain(from_ends)
    }

    /// The number of segments that start at or before `offset`.
    fn count_up_to(&self, offset: Offset) -> usize {
        self.entries.partition_point(|entry| entry.segment.start_offset <= offset)
    }

    fn containing(&self, offset: Offset) -> impl Iterator<Item = &RemoteSegment> {
        let before = self.entries.range(..self.count_up_to(offset)).rev();
        before.take_while(move |entry| entry.reach >= offset).map(|entry| &entry.segment).filter(
            move |segment| {
                segment.state == SegmentState::CopyFinished && segment.end_offset >= offset
            },
        )
    }

    /// Returns the first part of a remote segment at or after offset `from` that matches the leader
    /// epoch history `lineage`, with the offset at which that part starts.
    fn next_span(&self, from: Offset, lineage: Lineage<'_>) -> Option<(Offset, SegmentSpan<'_>)> {
        if let Some(span) = self.find(from, lineage) {
            return Some((from, span));
        }
        let later = self.entries.range(self.count_up_to(from)..).map(|entry| &entry.segment);
        let later = later.filter(|segment| segment.state == SegmentState::CopyFinished);
        let (start, _) =
            self.containing(from).chain(later).find_map(|one| lineage.shared_range(one, from))?;
        Some((start, self.find(start, lineage)?))
    }
}

impl Lineage<'_> {
    /// Returns the offset up to which the remote `segment` has the same leader epochs as this
    /// replica's epoch history, comparing from `offset` on. The result is at most the end of the
    /// segment and of the log. For offsets below the history's first entry, that entry's epoch and
    /// all older ones count as equal.
    fn shared_end(self, segment: &RemoteSegment, mut offset: Offset) -> Offset {
        let limit = segment.end_offset.next().min(self.log_end);
        while offset < limit {
            let (epoch, epoch_end) = epoch_at(segment, offset);
            let next = self.epochs.partition_point(|(_, start)| *start <= offset);
            let is_shared = match next.checked_sub(1) {
                Some(current) => self.epochs[current].0 == epoch,
                None => self.epochs.first().is_none_or(|(first, _)| epoch <= *first),
            };
            if !is_shared {
                break;
            }
            let own_end = self.epochs.get(next).map_or(limit, |(_, start)| *start);
            offset = epoch_end.min(own_end).min(limit);
        }
        offset
    }

    /// Returns the first offset range of the remote `segment`, at or after `from`, in which it has
    /// the same leader epochs as this replica's epoch history. The range can begin after the
    /// segment's start, because the broker that uploaded the segment did not know the epochs below
    /// its log start offset.
    fn shared_range(self, segment: &RemoteSegment, from: Offset) -> Option<(Offset, Offset)> {
        let from = from.max(segment.start_offset);
        let starts = self.epochs.iter().map(|(_, start)| *start);
        let inside = starts.filter(|start| *start > from && *start <= segment.end_offset);
        let mut ranges =
            [from].into_iter().chain(inside).map(|at| (at, self.shared_end(segment, at)));
        ranges.find(|(start, end)| end > start)
    }
}

/// Returns the leader epoch of `offset` in `segment`, and the exclusive end offset of that epoch.
fn epoch_at(segment: &RemoteSegment, offset: Offset) -> (LeaderEpoch, Offset) {
    let next = segment.epochs.partition_point(|(_, start)| *start <= offset).max(1);
    let epoch = segment.epochs.get(next - 1).map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch);
    (epoch, segment.epochs.get(next).map_or(segment.end_offset.next(), |(_, start)| *start))
}
