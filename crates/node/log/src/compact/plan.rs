//! The plan of a compaction: a copy of the log's segment list, offsets and producer state, taken
//! when the compaction starts.

use super::batch_retention::LastOfProducer;
use super::error::CompactError;
use crate::config::LogConfig;
use crate::directory_state::DirectoryState;
use crate::file_names::SegmentFile;
use keld_types::{ErasedOffsets, Offset, ProducerId, TopicPartition};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// An input segment of a compaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceSegment {
    pub(crate) base: Offset,
    pub(crate) size: u64,
    /// The exclusive end offset of this segment, which is the next segment's base offset.
    pub(crate) end: Offset,
    pub(crate) created_ms: i64,
}

/// The location of a batch: its segment and file position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLocation {
    /// Base offset of the segment.
    pub(crate) base: Offset,
    pub(crate) position: u64,
}

/// The segments, offsets and producer state of a log at the start of a compaction.
#[derive(Debug)]
pub(crate) struct CompactionPlan {
    pub(crate) shared: Arc<DirectoryState>,
    pub(crate) partition: TopicPartition,
    pub(crate) dir: PathBuf,
    pub(crate) config: LogConfig,
    /// The input segments of the compaction, oldest first: all segments below the offset `end`.
    pub(crate) sources: Vec<SourceSegment>,
    /// The base offsets of all segments of the log, not only those being compacted. Any segment's
    /// transaction index may list an aborted transaction that has records in the compacted range.
    pub(crate) bases: Vec<Offset>,
    pub(crate) first_dirty: Offset,
    /// The exclusive end offset of the range to compact, always a segment's base offset.
    pub(crate) end: Offset,
    pub(crate) last: BTreeMap<ProducerId, LastOfProducer>,
    /// The records to erase. If set, no other record is removed, and `sources` has only the
    /// segments that may hold one.
    pub(crate) erased: Option<Arc<ErasedOffsets>>,
    /// Cancels the compaction. Set when the log is truncated, moved, deleted or closed.
    pub(crate) is_cancelled: Arc<AtomicBool>,
}

impl CompactionPlan {
    /// Returns an error if the compaction has been cancelled.
    pub(crate) fn check(&self) -> Result<(), CompactError> {
        if self.is_cancelled.load(Ordering::Acquire) { Err(self.aborted()) } else { Ok(()) }
    }

    pub(crate) fn aborted(&self) -> CompactError {
        CompactError::Aborted { partition: self.partition.clone() }
    }

    pub(crate) fn uncleanable(&self, reason: String) -> CompactError {
        CompactError::Uncleanable {
            partition: self.partition.clone(),
            reason,
            corrupt_segment: None,
        }
    }

    pub(crate) fn corrupt(&self, at: BatchLocation, reason: &str) -> CompactError {
        let name = SegmentFile::Log.name(at.base);
        CompactError::Uncleanable {
            partition: self.partition.clone(),
            reason: format!("batch at byte {} of {name}: {reason}", at.position),
            corrupt_segment: Some(at.base),
        }
    }

    pub(crate) fn bad_records(&self, at: BatchLocation) -> CompactError {
        self.corrupt(at, "its records cannot be read")
    }

    pub(crate) fn read_failure(&self, base: Offset, error: io::Error) -> CompactError {
        let path = SegmentFile::Log.path(&self.dir, base);
        self.shared.failure("read", &path, error).into()
    }
}
