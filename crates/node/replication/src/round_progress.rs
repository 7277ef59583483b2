//! The offsets up to which a leader has put an object partition's records in rounds.

use crate::round_pointers::RoundPointer;
use keld_types::{Offset, TopicIdPartition};
use std::collections::VecDeque;

/// Exists while this node leads an object partition.
#[derive(Debug)]
pub(crate) struct RoundProgress {
    pub(crate) id: TopicIdPartition,
    pub(crate) start: Offset,
    /// The first offset that no round has taken.
    pub(crate) claimed: Offset,
    pub(crate) uploaded: Offset,
    pub(crate) confirmed: Offset,
    /// Whether the writer of rounds knows that there are unclaimed records.
    pub(crate) is_queued: bool,
    /// Since when the records from `confirmed` on have waited, at least, in monotonic milliseconds.
    pub(crate) waiting_since_ms: Option<i64>,
    pub(crate) backlog_bytes: usize,
    /// Consecutive pointers that end at `uploaded`, each with the time of its upload.
    pub(crate) pointers: VecDeque<(RoundPointer, i64)>,
}
