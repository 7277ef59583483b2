//! The read-only context in which a consumer group request is evaluated.

use super::ConsumerGroup;
use crate::cluster_metadata::{Cluster, GroupSettings};
use crate::config::CoordinatorConfig;
use crate::current_time::Now;
use keld_types::{ErrorCode, GroupId, MemberId};

/// A read-only view of a consumer group with its configuration, the cluster metadata and the time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupContext<'a> {
    pub(crate) id: &'a GroupId,
    pub(crate) group: &'a ConsumerGroup,
    pub(crate) config: &'a CoordinatorConfig,
    pub(crate) settings: GroupSettings,
    pub(crate) cluster: &'a dyn Cluster,
    pub(crate) now: Now,
}

/// An error code and message for a rejected group request. The messages match Kafka's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupError {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl GroupError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl GroupContext<'_> {
    pub(super) fn unknown_member(&self, member: &MemberId) -> GroupError {
        let message = format!("Member {member} is not a member of group {}.", self.id);
        GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
    }

    /// Rejects a new member if the group is full.
    pub(super) fn check_size(&self, member: &MemberId) -> Result<(), GroupError> {
        let size_max = self.config.consumer_group_size_max;
        if self.group.members.len() < size_max || self.group.has_member(member) {
            return Ok(());
        }
        let message =
            format!("The consumer group has reached its maximum capacity of {size_max} members.");
        Err(GroupError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }
}
