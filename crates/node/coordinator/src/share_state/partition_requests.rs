//! Per-partition requests to the share coordinator, and their results.
//!
//! All five share coordinator APIs list partitions of one group, so they share one request type and
//! one result type.

use keld_types::{ErrorCode, GroupId, Offset, TopicIdPartition};
use keld_wire::Str;
use std::fmt;

/// Identifies a share partition: a topic partition as consumed by one share group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SharePartition {
    /// The share group's ID.
    pub group: GroupId,
    /// The topic partition.
    pub partition: TopicIdPartition,
}

impl fmt::Display for SharePartition {
    /// Formats the share partition as `group:topicId:partition`, the key that clients use to find
    /// its share coordinator.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.group, self.partition)
    }
}

/// A range of records with the same delivery state and delivery count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateBatch {
    /// The first offset of the range.
    pub first_offset: Offset,
    /// The last offset of the range, inclusive.
    pub last_offset: Offset,
    /// The delivery state of the records, such as available or acknowledged, as a number that the
    /// partition leader defines.
    pub delivery_state: i8,
    /// How many times the records in the range have been delivered to consumers.
    pub delivery_count: i16,
}

/// A share coordinator operation on one share partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShareStateOperation {
    /// InitializeShareGroupState: creates or resets the share partition's state.
    Initialize {
        /// The share group's epoch, which becomes the share partition's state epoch.
        state_epoch: i32,
        /// The share partition's initial start offset, or -1 to let the partition leader choose it.
        start_offset: Offset,
    },
    /// ReadShareGroupState: the partition leader reads the share partition's state, which fences
    /// earlier leaders.
    Read {
        /// The partition's leader epoch.
        leader_epoch: i32,
    },
    /// ReadShareGroupStateSummary: reads a summary of the share partition's state without fencing
    /// any partition leader.
    ReadSummary,
    /// WriteShareGroupState: the partition leader that has read the share partition's state updates
    /// it.
    Write {
        /// The share partition's state epoch, as the partition leader last read it.
        state_epoch: i32,
        /// The partition's leader epoch.
        leader_epoch: i32,
        /// The share partition's start offset. Delivery of all earlier records is complete.
        start_offset: Offset,
        /// The number of records at or after `start_offset` that need no further delivery, or -1 if
        /// unknown.
        delivery_complete_count: i32,
        /// The offset ranges whose delivery state changed since the last write.
        batches: Vec<StateBatch>,
    },
    /// DeleteShareGroupState: deletes the share partition's state.
    Delete,
}

/// The share coordinator's result for one share partition. Only the fields that the request's API
/// returns are meaningful.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareStateResult {
    /// The error code, or `NONE` on success.
    pub error_code: ErrorCode,
    /// The error message, if the share coordinator request failed for this partition.
    pub error_message: Option<Str>,
    /// The share group's epoch at the time the share partition's state was initialized.
    pub state_epoch: i32,
    /// The epoch of the last partition leader that read the share partition's state.
    pub leader_epoch: i32,
    /// The share partition start offset, or -1 if unknown.
    pub start_offset: Offset,
    /// The number of records at or after `start_offset` that need no further delivery, or -1 if
    /// unknown.
    pub delivery_complete_count: i32,
    /// The delivery state and delivery count of the share partition's records at or after
    /// `start_offset`, by offset range.
    pub batches: Vec<StateBatch>,
}

impl ShareStateResult {
    /// Creates a share coordinator result that reports success and carries no partition state.
    pub fn done() -> Self {
        Self {
            error_code: ErrorCode::NONE,
            error_message: None,
            state_epoch: 0,
            leader_epoch: 0,
            start_offset: Offset::NONE,
            delivery_complete_count: -1,
            batches: Vec::new(),
        }
    }

    /// Creates a share coordinator result that reports a failure with `error_code` and `message`.
    pub fn refused(error_code: ErrorCode, message: impl Into<String>) -> Self {
        let error_message = Some(Str::from(message.into()));
        Self { error_code, error_message, ..Self::done() }
    }
}
