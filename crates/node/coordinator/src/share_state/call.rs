//! What is asked of the state of a share partition, and what is answered.
//!
//! The five APIs of the share coordinator all name partitions of one group and say one thing of each;
//! here it is the same type for all of them.

use keld_types::{ErrorCode, GroupId, Offset, TopicIdPartition};
use keld_wire::Str;
use std::fmt;

/// A partition as one group reads it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SharePartition {
    /// The group.
    pub group: GroupId,
    /// What it reads.
    pub partition: TopicIdPartition,
}

impl fmt::Display for SharePartition {
    /// `group:topicId:partition`, the key by which its coordinator is found.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.group, self.partition)
    }
}

/// Records in a row that have come equally far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateBatch {
    /// The first of them.
    pub first_offset: Offset,
    /// The last.
    pub last_offset: Offset,
    /// What became of them, by the numbers of those who deliver.
    pub delivery_state: i8,
    /// How often they were delivered.
    pub delivery_count: i16,
}

/// What is asked of one share partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StateCall {
    /// InitializeShareGroupState: the group begins here, or begins anew.
    Initialize {
        /// The group's epoch.
        state_epoch: i32,
        /// Where it begins; −1 leaves that to who delivers.
        start_offset: Offset,
    },
    /// ReadShareGroupState, by a leader of the partition. Leaders before it are fenced from then on.
    Read {
        /// The leader's epoch.
        leader_epoch: i32,
    },
    /// ReadShareGroupStateSummary, by anybody.
    ReadSummary,
    /// WriteShareGroupState, by the leader that has read.
    Write {
        /// The epoch that it has read.
        state_epoch: i32,
        /// The leader's epoch.
        leader_epoch: i32,
        /// All before it is done with.
        start_offset: Offset,
        /// How many records from there on are done with; −1 if that is not known.
        delivery_complete_count: i32,
        /// What has changed since the last write.
        batches: Vec<StateBatch>,
    },
    /// DeleteShareGroupState.
    Delete,
}

/// The answer for one share partition; what was not asked for has no meaning.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateAnswer {
    /// Whether it was done.
    pub error_code: ErrorCode,
    /// Why not.
    pub error_message: Option<Str>,
    /// The epoch of the group that it was initialised in.
    pub state_epoch: i32,
    /// The epoch of the last leader that has read it.
    pub leader_epoch: i32,
    /// Where the group is; −1 when that is not known.
    pub start_offset: Offset,
    /// How many records from there on are done with; −1 when that is not known.
    pub delivery_complete_count: i32,
    /// The records from there on that were delivered.
    pub batches: Vec<StateBatch>,
}

impl StateAnswer {
    /// Done, and there is nothing to tell.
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

    /// Not done.
    pub fn refused(error_code: ErrorCode, message: impl Into<String>) -> Self {
        let error_message = Some(Str::from(message.into()));
        Self { error_code, error_message, ..Self::done() }
    }
}
