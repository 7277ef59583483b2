//! What a request is decided on: the group, and what surrounds it.

use super::StreamsGroup;
use crate::cluster::{Cluster, StreamsSettings};
use crate::consumer::Refusal;
use crate::now::Now;
use keld_types::{ErrorCode, GroupId, MemberId};

/// The group as it is, and what else counts. Deciding changes nothing.
#[derive(Clone, Debug)]
pub(crate) struct Ground<'a> {
    pub(crate) id: &'a GroupId,
    pub(crate) group: &'a StreamsGroup,
    pub(crate) settings: StreamsSettings,
    pub(crate) cluster: &'a dyn Cluster,
    /// The first assignment waits for more members.
    pub(crate) is_delayed: bool,
    pub(crate) now: Now,
}

impl Ground<'_> {
    pub(super) fn unknown_member(&self, member: &MemberId) -> Refusal {
        let message = format!("Member {member} is not a member of group {}.", self.id);
        Refusal::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
    }

    /// Refuses a new member of a full group.
    pub(super) fn check_size(&self, member: &MemberId) -> Result<(), Refusal> {
        let size_max = self.settings.size_max;
        if self.group.members.len() < size_max || self.group.has_member(member) {
            return Ok(());
        }
        let message =
            format!("The streams group has reached its maximum capacity of {size_max} members.");
        Err(Refusal::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }
}
