//! Consumer groups (KIP-848): members say what they read and what they hold, the coordinator assigns.
//!
//! A group is what its records add up to, each key apart from the others. The live group, the
//! replayed one, and that of a log compacted at any place are therefore the same. A request is decided
//! on the group as it is ([`Ground`]) and gives records; they change the group when they are in the log.
//!
//! Three epochs stand on one scale. The group's counts its changes; the assignment's is the group
//! epoch that the target assignment was made for; a member's is the target that it has come to.

mod classic_member;
mod commit;
mod convert;
mod describe;
mod fence;
mod ground;
mod heartbeat;
mod index;
mod member;
mod outlook;
mod pattern;
mod protocol;
mod reconcile;
mod record;
mod settle;
mod target;
mod validate;

pub(crate) use commit::Committing;
pub(crate) use convert::upgraded;
pub(crate) use ground::{Ground, Refusal};
pub(crate) use record::{AssignmentEpoch, ConsumerRecord, GroupEpoch};
pub(crate) use settle::{Outcome, Revocation};
pub(crate) use validate::validate;

use crate::assignor::{Assignment, Assignor};
use index::Index;
use keld_types::{MemberId, Offset, PartitionIndex, TopicId, TopicName};
use member::{Member, MemberState};
pub use pattern::Expression;
use pattern::Pattern;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a member's epoch is when it has left for a while: a static one, whose place is kept.
const AWAY: i32 = -2;

/// What the epochs of a group begin with; members that join are in epoch 0.
const FIRST_EPOCH: i32 = 1;

/// A consumer group.
#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    epoch: Option<GroupEpoch>,
    /// A record that Kafka 4.0 wrote, and newer versions remove.
    has_partition_metadata: bool,
    assignment: Option<AssignmentEpoch>,
    members: BTreeMap<MemberId, Member>,
    targets: BTreeMap<MemberId, Assignment>,
    patterns: BTreeMap<Arc<str>, Pattern>,
    /// Follows from the above.
    index: Index,
    pub(crate) seen: Seen,
    last_offset: Option<Offset>,
}

/// What was last found unchanged. Not in the log: a coordinator that does not know looks again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seen {
    /// The version of the topics that the group's epoch is right for.
    pub(crate) topics: Option<i64>,
    /// The version that the patterns were matched against, and when.
    pub(crate) patterns: Option<(i64, i64)>,
}

impl ConsumerGroup {
    /// Applies a record that stands at `offset`.
    pub(crate) fn apply(&mut self, record: ConsumerRecord, offset: Offset) {
        match record {
            ConsumerRecord::Group(epoch) => self.epoch = epoch,
            ConsumerRecord::PartitionMetadata(is_there) => self.has_partition_metadata = is_there,
            ConsumerRecord::Assignment(epoch) => self.assignment = epoch,
            ConsumerRecord::Member(id, about) => {
                let member = self.members.entry(id.clone()).or_default();
                let before = std::mem::replace(&mut member.about, about);
                self.index.replace_about(&id, before.as_ref(), member.about.as_ref());
                self.forget_if_gone(&id);
            }
            ConsumerRecord::Current(id, current) => {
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

    /// Whether no record of the group is left.
    pub(crate) fn is_gone(&self) -> bool {
        self.epoch.is_none()
            && !self.has_partition_metadata
            && self.assignment.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.patterns.is_empty()
    }

    /// Where its latest record stands.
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

    /// How long a member that speaks the classic protocol may be silent, as it asked.
    pub(crate) fn classic_session_ms(&self, id: &MemberId) -> Option<i32> {
        let about = self.members.get(id)?.about.as_ref()?;
        about.classic.as_ref().map(|classic| classic.session_timeout_ms)
    }

    /// The epoch of a member that has partitions to give up, and how long it may take.
    pub(crate) fn revocation(&self, id: &MemberId) -> Option<Revocation> {
        let member = self.members.get(id)?;
        let current = member.current.as_ref()?;
        let about = member.about.as_ref()?;
        let revokes = current.state == MemberState::UnrevokedPartitions && about.classic.is_none();
        let (epoch, timeout_ms) = (current.epoch, about.rebalance_timeout_ms);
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

    /// The member that holds an instance id.
    fn static_member(&self, instance_id: &str) -> Option<(&MemberId, &Member)> {
        let id = self.index.instances.get(instance_id)?;
        self.members.get_key_value(id)
    }

    /// Whether a member has the partition, or has not given it up yet.
    fn is_held(&self, topic: TopicId, partition: PartitionIndex) -> bool {
        self.index.held.contains_key(&(topic, partition))
    }

    /// Whether some member reads the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        self.index.topics.contains_key(topic)
            || self.index.patterns.keys().any(|pattern| {
                self.patterns.get(pattern).is_some_and(|found| found.topics.contains(topic))
            })
    }

    /// The assignor that most members ask for, else the first that the broker offers.
    fn assignor(&self, offered: &[Assignor]) -> Assignor {
        let about = self.members.values().filter_map(|member| member.about.as_ref());
        target::preferred(offered, &about.collect::<Vec<_>>())
    }
}

#[cfg(test)]
impl ConsumerGroup {
    /// All that its records say, as text.
    pub(crate) fn digest(&self) -> String {
        let Self { epoch, has_partition_metadata, assignment, members, targets, .. } = self;
        let Self { patterns, index, .. } = self;
        format!(
            "{epoch:?} {has_partition_metadata} {assignment:?} {members:?} {targets:?} {patterns:?} \
             {index:?}"
        )
    }

    /// Partitions that two members hold at once; there are none.
    pub(crate) fn shared_partitions(&self) -> Vec<(TopicId, PartitionIndex)> {
        let held = self.index.held.iter();
        held.filter(|(_, holders)| **holders > 1).map(|(partition, _)| *partition).collect()
    }
}
