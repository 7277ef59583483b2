//! The read-only context in which a streams group request is evaluated.

use super::StreamsGroup;
use crate::cluster_metadata::{Cluster, StreamsSettings};
use crate::consumer::GroupError;
use crate::current_time::Now;
use keld_types::{ErrorCode, GroupId, MemberId};

/// A read-only view of a streams group with its configuration, the cluster metadata and the time.
#[derive(Clone, Debug)]
pub(crate) struct GroupContext<'a> {
    pub(crate) id: &'a GroupId,
    pub(crate) group: &'a StreamsGroup,
    pub(crate) settings: StreamsSettings,
    pub(crate) cluster: &'a dyn Cluster,
    /// Whether the initial rebalance delay is running.
    pub(crate) is_delayed: bool,
    pub(crate) now: Now,
}

impl GroupContext<'_> {
    pub(super) fn unknown_member(&self, member: &MemberId) -> GroupError {
        let message = format!("Member {member} is not a member of group {}.", self.id);
        GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
    }

    /// Rejects a new member if the group is full.
    pub(super) fn check_size(&self, member: &MemberId) -> Result<(), GroupError> {
        let size_max = self.settings.size_max;
        if self.group.members.len() < size_max || self.group.has_member(member) {
            return Ok(());
        }
        let message =
            format!("The streams group has reached its maximum capacity of {size_max} members.");
        Err(GroupError::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }
}
