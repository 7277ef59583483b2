//! Consumer groups (KIP-848): members report their subscriptions and owned partitions, and the
//! coordinator assigns.
//!
//! A group's state is derived only from its records, and each key is applied independently. The
//! live state, a replay and a replay of a compacted log are therefore identical. A request is
//! evaluated against the current state ([`GroupContext`]) and yields records, which change the
//! group once they are appended.
//!
//! There are three comparable epochs. The group epoch counts changes to the group. The assignment
//! epoch is the group epoch that the target assignment was computed for. A member epoch is the
//! assignment epoch that the member has reached.

mod classic_member;
mod classic_protocol_codec;
mod commit_validation;
mod describe;
mod epoch_update;
mod heartbeat;
mod member;
mod member_index;
mod member_removal;
mod members_after_request;
mod protocol_migration;
mod reconcile;
mod record;
mod regex_subscription;
mod request_context;
mod target_assignment;
mod validate;

pub(crate) use commit_validation::CommitIdentity;
pub(crate) use epoch_update::{Outcome, Revocation};
pub(crate) use protocol_migration::upgraded;
pub(crate) use record::{AssignmentEpoch, ConsumerRecord, GroupEpoch};
pub(crate) use request_context::{GroupContext, GroupError};
pub(crate) use validate::validate;

use crate::assignor::{Assignment, Assignor};
use keld_types::{MemberId, Offset, PartitionIndex, TopicId, TopicName};
use member::{Member, MemberState};
use member_index::Index;
use regex_subscription::Pattern;
pub use regex_subscription::{InvalidRegex, NameRegex};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The member epoch of a static member that has left temporarily and keeps its assignment.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// The group epoch and assignment epoch of a new consumer group. It is above 0, because 0 is the
/// member epoch of a member that is joining.
const FIRST_EPOCH: i32 = 1;

/// A group that uses the consumer rebalance protocol (KIP-848), in which the coordinator assigns
/// the partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerGroup {
    epoch: Option<GroupEpoch>,
    /// Whether `__consumer_offsets` holds a partition metadata record for this group. Kafka 4.0
    /// wrote such records, and later versions delete them.
    has_partition_metadata: bool,
    assignment: Option<AssignmentEpoch>,
    members: BTreeMap<MemberId, Member>,
    targets: BTreeMap<MemberId, Assignment>,
    patterns: BTreeMap<Arc<str>, Pattern>,
    /// Member counts and lookup tables, derived from the group's members.
    index: Index,
    pub(crate) seen: CheckedVersions,
    last_offset: Option<Offset>,
}

/// Remembers which versions of the cluster's topic metadata a consumer group has already checked
/// for changes to its subscribed topics. This is kept in memory only, so a new coordinator repeats
/// the check.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CheckedVersions {
    /// The latest version of the cluster's topic metadata (`Cluster::topics_version`) that the
    /// group has checked for changes to its subscribed topics. The group epoch is up to date as of
    /// that version.
    pub(crate) topics: Option<i64>,
    /// The version of the topic metadata against which the group's regex subscriptions were last
    /// resolved, and the time of that resolution in Unix milliseconds.
    pub(crate) patterns: Option<(i64, i64)>,
    /// When the group's regex subscriptions were last found to match different topics than before,
    /// as the topic metadata version and Unix milliseconds. The new matches are not necessarily in
    /// the log, because the append may have failed.
    pub(crate) changed_patterns: Option<(i64, i64)>,
}

impl ConsumerGroup {
    /// Updates the consumer group from one of its records, which is at `offset` in
    /// `__consumer_offsets`.
    pub(crate) fn apply(&mut self, record: ConsumerRecord, offset: Offset) {
        match record {
            ConsumerRecord::Group(epoch) => self.epoch = epoch,
            ConsumerRecord::PartitionMetadata(is_there) => self.has_partition_metadata = is_there,
            ConsumerRecord::Assignment(epoch) => self.assignment = epoch,
            ConsumerRecord::Member(id, info) => {
                let member = self.members.entry(id.clone()).or_default();
                let before = std::mem::replace(&mut member.info, info);
                self.index.replace_info(&id, before.as_ref(), member.info.as_ref());
                self.forget_if_gone(&id);
            }
            ConsumerRecord::CurrentAssignment(id, current) => {
                let member = self.members.entry(id.clone()).or_default();
                let before = std::mem::replace(&mut member.current, current);
                self.index.replace_current(before.as_ref(), member.current.as_ref());
                self.forget_if_gone(&id);
            }
            ConsumerRecord::Target(id, Some(target)) => {
                self.targets.insert(id, target);
            }
            ConsumerRecord::Target(id, None) => {
                self.targets.remove(&id);
            }
            ConsumerRecord::Pattern(pattern, Some(found)) => {
                self.patterns.insert(pattern, found);
            }
            ConsumerRecord::Pattern(pattern, None) => {
                self.patterns.remove(&pattern);
            }
        }
        self.last_offset = self.last_offset.max(Some(offset));
    }

    fn forget_if_gone(&mut self, id: &MemberId) {
        if self.members.get(id).is_some_and(Member::is_gone) {
            self.members.remove(id);
        }
    }

    /// Whether all of the group's records in `__consumer_offsets` have been deleted by tombstones.
    pub(crate) fn is_gone(&self) -> bool {
        self.epoch.is_none()
            && !self.has_partition_metadata
            && self.assignment.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.patterns.is_empty()
    }

    /// The offset of the group's latest record in `__consumer_offsets`.
    pub(crate) fn last_offset(&self) -> Option<Offset> {
        self.last_offset
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn has_member(&self, id: &MemberId) -> bool {
        self.members.contains_key(id)
    }

    pub(crate) fn member_ids(&self) -> impl Iterator<Item = &MemberId> {
        self.members.keys()
    }

    /// The session timeout that a classic-protocol member requested.
    pub(crate) fn classic_session_ms(&self, id: &MemberId) -> Option<i32> {
        let info = self.members.get(id)?.info.as_ref()?;
        info.classic.as_ref().map(|classic| classic.session_timeout_ms)
    }

    /// Returns the timer to start for member `id` if it must revoke partitions, with the member's
    /// epoch and rebalance timeout. Returns `None` if it has nothing to revoke or uses the classic
    /// protocol.
    pub(crate) fn revocation(&self, id: &MemberId) -> Option<Revocation> {
        let member = self.members.get(id)?;
        let current = member.current.as_ref()?;
        let info = member.info.as_ref()?;
        let revokes = current.state == MemberState::UnrevokedPartitions && info.classic.is_none();
        let (epoch, timeout_ms) = (current.epoch, info.rebalance_timeout_ms);
        revokes.then_some(Revocation::Begins { epoch, timeout_ms })
    }

    fn group_epoch(&self) -> i32 {
        self.epoch.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    fn metadata_hash(&self) -> i64 {
        self.epoch.map_or(0, |known| known.metadata_hash)
    }

    fn assignment_epoch(&self) -> i32 {
        self.assignment.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    /// Looks up a static member by instance ID.
    fn static_member(&self, instance_id: &str) -> Option<(&MemberId, &Member)> {
        let id = self.index.instances.get(instance_id)?;
        self.members.get_key_value(id)
    }

    /// Whether any member owns the partition or has yet to revoke it.
    fn is_held(&self, topic: TopicId, partition: PartitionIndex) -> bool {
        self.index.held.contains_key(&(topic, partition))
    }

    /// Whether any member subscribes to `topic`.
    pub(crate) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        self.index.topics.contains_key(topic)
            || self.index.patterns.keys().any(|pattern| {
                self.patterns.get(pattern).is_some_and(|found| found.topics.contains(topic))
            })
    }

    /// The topics that members subscribe to, by name or by pattern. A topic may be repeated.
    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &TopicName> {
        let resolved = self.index.patterns.keys().filter_map(|pattern| self.patterns.get(pattern));
        self.index.topics.keys().chain(resolved.flat_map(|found| found.topics.iter()))
    }

    /// The assignor that most members request, or else the broker's default.
    fn assignor(&self, offered: &[Assignor]) -> Assignor {
        let info = self.members.values().filter_map(|member| member.info.as_ref());
        target_assignment::preferred(offered, &info.collect::<Vec<_>>())
    }
}

#[cfg(test)]
impl ConsumerGroup {
    /// Formats the group's persisted state as text, so that tests can compare it with a replay of
    /// the log.
    pub(crate) fn digest(&self) -> String {
        let Self { epoch, has_partition_metadata, assignment, members, targets, .. } = self;
        let Self { patterns, index, .. } = self;
        format!(
            "{epoch:?} {has_partition_metadata} {assignment:?} {members:?} {targets:?} {patterns:?} \
             {index:?}"
        )
    }

    /// Returns the partitions that several members of the group own at once. A non-empty result
    /// indicates a bug.
    pub(crate) fn shared_partitions(&self) -> Vec<(TopicId, PartitionIndex)> {
        let held = self.index.held.iter();
        held.filter(|(_, holders)| **holders > 1).map(|(partition, _)| *partition).collect()
    }
}
