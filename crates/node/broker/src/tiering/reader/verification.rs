//! Verifies remote segments as a read does, without keeping their chunks in the cache.
//!
//! A missing, damaged or archived object is reported as the partition's read fault.

use super::download::{Downloader, Span};
use crate::tiering::shared_handles::RemoteStorage;
use keld_tiering::{RemotePartition, RemoteSegment};
use std::sync::Arc;

/// The least bytes that a chunk counts as, which bounds the requests for small segments.
const CHUNK_COST_MIN: u64 = 1 << 20;

/// Where the verification of a segment ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verification {
    Complete,
    /// The budget was used up before this chunk.
    Paused {
        chunk: usize,
    },
    /// This chunk, the manifest or the indexes cannot be read.
    Failed {
        chunk: usize,
    },
}

#[derive(Debug)]
pub(crate) struct SegmentVerifier {
    downloader: Downloader,
    chunk_bytes: u64,
}

impl SegmentVerifier {
    pub(crate) fn new(remote: &Arc<RemoteStorage>) -> Self {
        Self {
            downloader: Downloader::new(Arc::clone(&remote.node_context), Arc::clone(remote)),
            chunk_bytes: remote.option(|it| it.chunk_bytes),
        }
    }

    /// Reads the first byte of a segment, which fails if it is archived.
    pub(crate) async fn probe(&self, partition: &RemotePartition, segment: &RemoteSegment) {
        self.downloader.probe(&whole(partition, segment)).await;
    }

    /// Verifies a segment's manifest and indexes, and its chunks from `first_chunk` on. Takes their
    /// sizes from `budget_bytes`.
    pub(crate) async fn verify(
        &self,
        partition: &RemotePartition,
        segment: &RemoteSegment,
        first_chunk: usize,
        budget_bytes: &mut u64,
    ) -> Verification {
        if *budget_bytes == 0 {
            return Verification::Paused { chunk: first_chunk };
        }
        let span = whole(partition, segment);
        let Ok((layout, _)) = self.downloader.indexes(&span, self.chunk_bytes).await else {
            return Verification::Failed { chunk: first_chunk };
        };

        let layout = Arc::new(layout);
        for chunk in first_chunk..layout.chunk_count() {
            if *budget_bytes == 0 {
                return Verification::Paused { chunk };
            }
            let range = layout.range(chunk);
            let cost = (range.end - range.start).max(CHUNK_COST_MIN);
            *budget_bytes = budget_bytes.saturating_sub(cost);
            if self.downloader.chunk(&span, &layout, chunk).await.is_err() {
                return Verification::Failed { chunk };
            }
        }
        Verification::Complete
    }
}

fn whole(partition: &RemotePartition, segment: &RemoteSegment) -> Span {
    Span { partition: partition.clone(), segment: segment.clone(), end: segment.end_offset.next() }
}
