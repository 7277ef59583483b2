//! What a request is decided on: the group, and what surrounds it.

use super::ConsumerGroup;
use crate::cluster::{Cluster, GroupSettings};
use crate::config::CoordinatorConfig;
use crate::now::Now;
use keld_types::{ErrorCode, GroupId, MemberId};

/// The group as it is, and what else counts. Deciding changes nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ground<'a> {
    pub(crate) id: &'a GroupId,
    pub(crate) group: &'a ConsumerGroup,
    pub(crate) config: &'a CoordinatorConfig,
    pub(crate) settings: GroupSettings,
    pub(crate) cluster: &'a dyn Cluster,
    pub(crate) now: Now,
}

/// Why a request is refused, in Kafka's words.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl Ground<'_> {
    pub(super) fn unknown_member(&self, member: &MemberId) -> Refusal {
        let message = format!("Member {member} is not a member of group {}.", self.id);
        Refusal::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
    }

    /// Refuses a new member of a full group.
    pub(super) fn check_size(&self, member: &MemberId) -> Result<(), Refusal> {
        let size_max = self.config.consumer_group_size_max;
        if self.group.members.len() < size_max || self.group.has_member(member) {
            return Ok(());
        }
        let message =
            format!("The consumer group has reached its maximum capacity of {size_max} members.");
        Err(Refusal::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }
}
