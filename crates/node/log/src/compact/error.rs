//! Compaction errors.

use crate::error::LogError;
use keld_types::{Offset, TopicPartition};

/// A compaction ended early. Completed work is kept and no data is lost.
#[derive(Debug, thiserror::Error)]
pub enum CompactError {
    /// The log was truncated, deleted, moved or closed, or compaction was disabled for it.
    #[error("the compaction of {partition} was aborted")]
    Aborted {
        /// The partition whose compaction was aborted.
        partition: TopicPartition,
    },
    /// The log cannot be compacted in its current state. The caller should skip the log and report
    /// the error.
    #[error("{partition} cannot be compacted: {reason}")]
    Uncleanable {
        /// The partition whose log cannot be compacted.
        partition: TopicPartition,
        /// Why the log cannot be compacted.
        reason: String,
        /// The base offset of the segment with a corrupt batch, if that is the reason.
        corrupt_segment: Option<Offset>,
    },
    /// The disk is full, or failed.
    #[error(transparent)]
    Log(#[from] LogError),
}
