//! Builds the leader epochs and the producer snapshot that an empty local log needs in order to
//! start right after the records in remote storage.
//!
//! At a segment's end both are in its indexes. Inside a segment, as after a restore to a point in
//! time, the producer state is replayed from the end of an earlier segment.

use super::download::Span;
use super::error::{Blocked, ReadFault, RemoteError};
use super::handle::{RemoteReader, remote_partition};
use crate::data_plane::replicas::fetchers::{BootstrapTarget, RemoteStates};
use bytes::Bytes;
use keld_log::{ProducerReplay, RemoteState};
use keld_record::BatchHeader;
use keld_replication::Partition;
use keld_tiering::{Lineage, ObjectKind, RemoteSegment, SegmentIndex};
use keld_types::Offset;
use std::time::Duration;

/// The time limit for downloading one chunk of a remote segment and replaying its batches to
/// rebuild the producer state.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The end offset of a remote segment, with the leader epochs and the producer snapshot at that
/// offset.
struct SegmentEnd {
    offset: Offset,
    leader_epochs: Bytes,
    producer_snapshot: Bytes,
}

#[async_trait::async_trait]
impl RemoteStates for RemoteReader {
    async fn state_for(
        &self,
        partition: &Partition,
        target: BootstrapTarget,
    ) -> Result<RemoteState, Box<dyn std::error::Error + Send + Sync>> {
        let last = target.offset + -1;
        let find = || {
            let find = |index: &SegmentIndex| index.find_in_epoch(last, target.epoch).cloned();
            self.with_index(partition, find)?.ok_or_else(|| self.no_segment(partition, last))
        };
        let segment = self.settle(STEP_TIMEOUT, find).await?;
        // Replicas roll at different offsets. The rest of the segment counts if the leader has it.
        let segment_end = segment.end_offset.next();
        let is_shared = segment.last_epoch() == target.epoch && segment_end <= target.epoch_end;
        let end = if is_shared { segment_end } else { target.offset };
        Ok(self.state_at(partition, &segment, target.log_start, end).await?)
    }
}

impl RemoteReader {
    /// Builds the leader epochs and producer state at offset `end`, for a log that starts at
    /// `log_start` and has the records below `end` in remote storage. `segment` must contain offset
    /// `end - 1`, and the earlier segments must be in the segment metadata.
    pub(crate) async fn state_at(
        &self,
        partition: &Partition,
        segment: &RemoteSegment,
        log_start: Offset,
        end: Offset,
    ) -> Result<RemoteState, RemoteError> {
        let mut span =
            Span { partition: remote_partition(partition), segment: segment.clone(), end };
        let mut base = self.segment_end(&span).await?;
        let mut epochs = keld_log::decode_leader_epochs(&base.leader_epochs)
            .map_err(|error| span.damaged(ObjectKind::Indexes, error))?;
        epochs.retain(|(_, start)| *start < end);
        if base.offset == end {
            let producer_snapshot = base.producer_snapshot;
            return Ok(RemoteState { log_start, end, epochs, producer_snapshot });
        }
        let lineage = Lineage { epochs: &epochs, log_end: end };
        while base.offset != span.end {
            let start = span.segment.start_offset;
            if start <= log_start {
                (base.offset, base.producer_snapshot) = (log_start, Bytes::new());
                break;
            }
            span = self.settle(STEP_TIMEOUT, || self.span(partition, lineage, start + -1)).await?;
            base = self.segment_end(&span).await?;
        }
        let name = partition.topic_partition().clone();
        let mut replay = ProducerReplay::new(name, &base.producer_snapshot)
            .map_err(|error| span.damaged(ObjectKind::Indexes, error))?;
        let mut cursor = base.offset;
        while cursor < end {
            let step = || self.replay_chunk(partition, lineage, cursor, &mut replay);
            cursor = self.settle(STEP_TIMEOUT, step).await?;
        }
        Ok(RemoteState { log_start, end, epochs, producer_snapshot: replay.snapshot() })
    }

    async fn segment_end(&self, span: &Span) -> Result<SegmentEnd, ReadFault> {
        let (layout, indexes) = self.cache.downloader.indexes(span, u64::MAX).await?;
        Ok(SegmentEnd {
            offset: layout.end(),
            leader_epochs: indexes.leader_epochs,
            producer_snapshot: indexes.producer_snapshot,
        })
    }

    /// Applies the batches of one chunk of a remote segment, from `offset` on, to the producer
    /// state in `replay`. Returns the offset after them.
    fn replay_chunk(
        &self,
        partition: &Partition,
        lineage: Lineage<'_>,
        offset: Offset,
        replay: &mut ProducerReplay,
    ) -> Result<Offset, Blocked> {
        let span = self.span(partition, lineage, offset)?;
        let layout = self.cache.layout(&span)?;
        let Some((index, chunk)) = self.chunk_with(&span, &layout, offset)? else {
            return Ok(span.end);
        };
        let mut bytes =
            chunk.read_all().map_err(|it| self.chunk_error(&span, &layout, index, it))?;
        while let Ok(header) = BatchHeader::parse_stored(&bytes) {
            let batch = bytes.split_to(header.size().min(bytes.len()));
            if (offset..span.end).contains(&header.last_offset()) {
                replay.apply(&header, &batch);
            }
        }
        self.cache.release(&span, &layout, index);
        self.cache.prefetch_chunk(&span, &layout, (index + 1).min(layout.chunk_count() - 1));
        Ok(chunk.offsets().end.min(span.end))
    }
}
