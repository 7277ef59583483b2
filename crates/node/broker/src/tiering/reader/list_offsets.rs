//! ListOffsets queries that need the remote segments of a tiered partition.
//!
//! A result is given only if the segment metadata covers every remote offset that could change it.

use super::download::Span;
use super::error::{Blocked, RemoteError};
use super::handle::{RemoteReader, lineage_of, remote_partition};
use crate::tiering::planner_input::has_turned_tiering_off;
use keld_replication::{
    Blocking, ListOffsetsResult, OffsetQuery, Partition, ReadFrom, RemoteView, ServedBy,
};
use keld_tiering::SegmentIndex;
use keld_types::{LeaderEpoch, Offset};
use std::time::Duration;

/// A ListOffsets query that covers both tiers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TieredQuery {
    /// The highest offset in remote storage, which ListOffsets requests with the special timestamp
    /// −5.
    LastTiered,
    /// The first offset that is not uploaded to remote storage yet, which ListOffsets requests with
    /// the special timestamp −6.
    PendingUpload,
    /// The record with the largest timestamp, which ListOffsets requests with the special timestamp
    /// −3.
    MaxTimestamp,
    /// The first record whose timestamp is at or after the given one.
    Timestamp(i64),
}

impl TieredQuery {
    /// Converts a ListOffsets `query` to one that also searches remote storage. Returns `None` if
    /// the local log of `partition` is enough to answer it.
    pub(crate) fn covering(query: OffsetQuery, partition: &Partition) -> Option<Self> {
        let tiered = match query {
            OffsetQuery::Timestamp(timestamp) => Self::Timestamp(timestamp),
            OffsetQuery::MaxTimestamp => Self::MaxTimestamp,
            OffsetQuery::Earliest | OffsetQuery::Latest => return None,
        };
        partition.has_remote_records().then_some(tiered)
    }
}

/// The partition and the caller of a ListOffsets query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OffsetLookup<'a> {
    pub(crate) partition: &'a Partition,
    pub(crate) served_by: ServedBy,
    pub(crate) from: ReadFrom,
    pub(crate) current_leader_epoch: Option<LeaderEpoch>,
}

impl OffsetLookup<'_> {
    fn view(&self) -> Result<RemoteView, Blocked> {
        Ok(self.partition.remote_view(self.served_by, self.from, self.current_leader_epoch)?)
    }
}

fn at(view: &RemoteView, offset: Offset) -> ListOffsetsResult {
    ListOffsetsResult { timestamp: -1, offset, leader_epoch: view.epoch_at(offset) }
}

impl RemoteReader {
    /// How long a ListOffsets query waits for downloads from remote storage
    /// (`remote.list.offsets.request.timeout.ms`).
    pub(crate) fn list_offsets_timeout(&self) -> Duration {
        Duration::from_millis(self.cache.option(|options| options.list_offsets_timeout_ms))
    }

    /// Answers a ListOffsets query that needs remote storage, and waits up to `timeout` for the
    /// necessary downloads.
    pub(crate) async fn query_offset(
        &self,
        lookup: OffsetLookup<'_>,
        query: TieredQuery,
        timeout: Duration,
    ) -> Result<ListOffsetsResult, RemoteError> {
        // The progress of a search, which each attempt continues.
        let (mut cursor, mut ceiling) = (Offset::ZERO, None);
        let attempt = || match query {
            TieredQuery::LastTiered => {
                let view = lookup.view()?;
                let last = self.last_tiered(lookup.partition, &view)?;
                Ok(last.map_or(ListOffsetsResult::NONE, |last| at(&view, last)))
            }
            TieredQuery::PendingUpload => self.pending_upload(&lookup),
            TieredQuery::MaxTimestamp => self.max_timestamp(&lookup, &mut cursor, &mut ceiling),
            TieredQuery::Timestamp(timestamp) => self.search(&lookup, timestamp, &mut cursor),
        };
        self.settle(timeout, attempt).await
    }

    fn last_tiered(
        &self,
        partition: &Partition,
        view: &RemoteView,
    ) -> Result<Option<Offset>, Blocked> {
        let last = self.with_index(partition, |index| index.last_offset(lineage_of(view)))?;
        let next = last.map_or(Offset::ZERO, Offset::next).max(view.offsets.log_start);
        if next < view.local_start {
            return Err(self.no_segment(partition, next));
        }
        Ok(last)
    }

    fn pending_upload(&self, lookup: &OffsetLookup<'_>) -> Result<ListOffsetsResult, Blocked> {
        let view = lookup.view()?;
        let node_context = &self.storage.node_context;
        let topic = &lookup.partition.topic_partition().topic;
        // A new follower must not skip records whose remote copies are about to be deleted.
        if has_turned_tiering_off(node_context, &node_context.image(), topic) {
            return Ok(ListOffsetsResult::NONE);
        }

        let start = view.offsets.log_start;
        Ok(match self.last_tiered(lookup.partition, &view)? {
            Some(last) => at(&view, last.next().max(start)),
            // As in Kafka.
            None if view.offsets.log_end == Offset::ZERO => ListOffsetsResult::NONE,
            None => at(&view, start),
        })
    }

    fn query_local(
        &self,
        lookup: &OffsetLookup<'_>,
        query: OffsetQuery,
    ) -> Result<ListOffsetsResult, Blocked> {
        let OffsetLookup { partition, served_by, from, current_leader_epoch: epoch } = *lookup;
        let found = partition.query_offset_as(served_by, query, from, epoch, Blocking::Refused);
        found.map_err(|error| self.local_error(error))
    }

    /// Finds the first record from `cursor` on whose timestamp is at least `timestamp`. Advances
    /// `cursor` past the records that it has ruled out.
    fn search(
        &self,
        lookup: &OffsetLookup<'_>,
        timestamp: i64,
        cursor: &mut Offset,
    ) -> Result<ListOffsetsResult, Blocked> {
        let partition = lookup.partition;
        loop {
            let view = lookup.view()?;
            *cursor = (*cursor).max(view.offsets.log_start);
            if *cursor >= view.local_start {
                let found = self.query_local(lookup, OffsetQuery::Timestamp(timestamp))?;
                // A segment that was trimmed meanwhile is in neither search.
                let after = lookup.view()?;
                if after.local_start <= (*cursor).max(after.offsets.log_start) {
                    return Ok(found);
                }
                continue;
            }
            // Skip the segments without such a timestamp.
            let skip = |index: &SegmentIndex| {
                while *cursor < view.local_start {
                    let found = index.find(*cursor, lineage_of(&view))?;
                    if found.segment.max_timestamp_ms >= timestamp {
                        return Some(Some(Span::new(remote_partition(partition), found)));
                    }
                    *cursor = found.end.min(view.local_start);
                }
                Some(None)
            };
            let Some(span) = self.with_index(partition, skip)? else {
                return Err(self.no_segment(partition, *cursor));
            };
            let Some(span) = span else { continue };
            let end = span.end.min(view.local_start);
            if let Some(found) = self.search_span(&span, timestamp, cursor, end)? {
                let is_visible = found.offset < view.seen.end;
                return Ok(if is_visible { found } else { ListOffsetsResult::NONE });
            }
            *cursor = end;
        }
    }

    fn search_span(
        &self,
        span: &Span,
        timestamp: i64,
        cursor: &mut Offset,
        end: Offset,
    ) -> Result<Option<ListOffsetsResult>, Blocked> {
        let layout = self.cache.layout(span)?;
        let first = layout.chunk_for_time(timestamp);
        while *cursor < end {
            let found = match layout.chunk_for(*cursor) {
                Some(index) if index < first => {
                    Some((first, self.cache.chunk(span, &layout, first)?))
                }
                _ => self.chunk_with(span, &layout, *cursor)?,
            };
            let Some((index, chunk)) = found else { break };
            layout.learn(index, chunk.offsets());
            let found = chunk.find_timestamp(timestamp, *cursor..end);
            let found = found.map_err(|error| self.chunk_error(span, &layout, index, error))?;
            self.cache.note_read(span, &layout, index, found.is_none());
            if found.is_some() {
                return Ok(found);
            }
            *cursor = (*cursor).max(chunk.offsets().end).min(end);
        }
        Ok(None)
    }

    /// Finds the first record with the largest timestamp, in the local log or in remote storage. A
    /// segment's largest timestamp can belong to a deleted or invisible record. In that case
    /// `ceiling`, the upper bound on the timestamps still considered, is lowered and the search
    /// continues.
    fn max_timestamp(
        &self,
        lookup: &OffsetLookup<'_>,
        cursor: &mut Offset,
        ceiling: &mut Option<i64>,
    ) -> Result<ListOffsetsResult, Blocked> {
        // The local log comes first: a segment that is trimmed meanwhile is then seen twice.
        let local = self.query_local(lookup, OffsetQuery::MaxTimestamp)?;
        loop {
            let view = lookup.view()?;
            let largest = self.with_index(lookup.partition, |index| {
                let (mut from, mut largest) = (view.offsets.log_start, -1);
                while from < view.local_start {
                    let found = index.find(from, lineage_of(&view)).ok_or(from)?;
                    let timestamp = found.segment.max_timestamp_ms;
                    if ceiling.is_none_or(|ceiling| timestamp < ceiling) {
                        largest = largest.max(timestamp);
                    }
                    from = found.end;
                }
                Ok(largest)
            })?;
            let largest = largest.map_err(|gap| self.no_segment(lookup.partition, gap))?;
            if largest < 0 || largest < local.timestamp {
                return Ok(local);
            }
            let found = self.search(lookup, largest, cursor)?;
            if found != ListOffsetsResult::NONE {
                return Ok(found);
            }
            (*cursor, *ceiling) = (Offset::ZERO, Some(largest));
        }
    }
}
