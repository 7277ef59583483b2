//! What a request is decided on: the group, and what surrounds it.

use super::ShareGroup;
use super::member::About;
use crate::cluster::{Cluster, GroupSettings, topics_hash};
use crate::config::CoordinatorConfig;
use crate::consumer::Refusal;
use crate::now::Now;
use keld_types::{ErrorCode, GroupId, MemberId, TopicId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// The group as it is, and what else counts. Deciding changes nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ground<'a> {
    pub(crate) id: &'a GroupId,
    pub(crate) group: &'a ShareGroup,
    pub(crate) config: &'a CoordinatorConfig,
    pub(crate) settings: GroupSettings,
    pub(crate) cluster: &'a dyn Cluster,
    /// When the share coordinator was last asked to begin with a topic.
    pub(crate) asked: &'a BTreeMap<TopicId, i64>,
    pub(crate) now: Now,
}

impl Ground<'_> {
    pub(super) fn unknown_member(&self, member: &MemberId) -> Refusal {
        let message = format!("Member {member} is not a member of group {}.", self.id);
        Refusal::new(ErrorCode::UNKNOWN_MEMBER_ID, message)
    }

    /// Refuses a new member of a full group.
    pub(super) fn check_size(&self, member: &MemberId) -> Result<(), Refusal> {
        let size_max = self.config.share_group_size_max;
        if self.group.members.len() < size_max || self.group.has_member(member) {
            return Ok(());
        }
        let message =
            format!("The share group has reached its maximum capacity of {size_max} members.");
        Err(Refusal::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }

    /// The topics that somebody reads once a member says this of itself, or is gone.
    pub(super) fn topics_read<'b>(
        &'b self,
        member: &MemberId,
        about: Option<&'b About>,
    ) -> BTreeSet<&'b TopicName> {
        let others = self.group.members.iter().filter(|(id, _)| *id != member);
        let others = others.filter_map(|(_, it)| it.about.as_ref());
        others.chain(about).flat_map(|about| &about.topics).collect()
    }

    /// The hash of the topics that exist of these.
    pub(super) fn metadata_hash(&self, topics: &BTreeSet<&TopicName>) -> i64 {
        topics_hash(topics.iter().filter_map(|topic| self.cluster.topic_hash(topic.as_str())))
    }
}
