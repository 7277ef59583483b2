//! Streams groups (KIP-1071). Members send their application's topology. The coordinator derives
//! the internal topics it needs and assigns active and standby tasks.
//!
//! As with consumer groups, the state is derived only from records, each key independently. A
//! request is evaluated against the current state ([`GroupContext`]) and yields records, which
//! change the group once they are appended. The group, assignment and member epochs are comparable.

mod assign;
mod commit_validation;
mod describe;
mod heartbeat;
mod member;
mod member_removal;
mod reconcile;
mod record;
mod request_context;
mod sticky_assignor;
mod task;
mod topic_resolution;
mod topology;
mod validate;

pub(crate) use heartbeat::Outcome;
pub(crate) use record::StreamsRecord;
pub(crate) use request_context::GroupContext;
pub(crate) use validate::validate;

use keld_types::{MemberId, Offset, TopicName};
use member::{Member, MemberState};
use record::{AssignmentEpoch, GroupEpoch};
use std::collections::BTreeMap;
use std::sync::Arc;
use task::{TaskOffsetsByMember, Tasks};
use topic_resolution::ResolvedTopology;
use topology::{Topics as _, Topology};

/// The member epoch of a static member that has left temporarily and keeps its assignment.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// The group epoch and assignment epoch of a new streams group. It is above 0, because 0 is the
/// member epoch of a member that is joining.
const FIRST_EPOCH: i32 = 1;

/// A group that uses the streams rebalance protocol (KIP-1071), in which the coordinator assigns
/// Kafka Streams tasks.
#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    epoch: Option<GroupEpoch>,
    assignment: Option<AssignmentEpoch>,
    topology: Option<Arc<Topology>>,
    members: BTreeMap<MemberId, Member>,
    targets: BTreeMap<MemberId, Tasks>,
    last_offset: Option<Offset>,
    pub(crate) soft_state: SoftState,
}

/// The part of a streams group's state that is not stored in the log. A new coordinator recomputes
/// it or learns it from heartbeats.
#[derive(Clone, Debug, Default)]
pub(crate) struct SoftState {
    /// The group's topology resolved against the cluster's topics, with the topic metadata version
    /// at which it was resolved.
    topics: Option<(i64, Arc<ResolvedTopology>)>,
    progress: TaskOffsetsByMember,
    /// The group member that requested a shutdown of the whole Kafka Streams application, if any.
    shutdown: Option<MemberId>,
    /// A counter that is incremented whenever the Kafka Streams interactive query endpoints of the
    /// group's members change.
    endpoints_epoch: i32,
}

impl StreamsGroup {
    /// Updates the streams group from one of its records, which is at `offset` in
    /// `__consumer_offsets`.
    pub(crate) fn apply(&mut self, record: StreamsRecord, offset: Offset) {
        match record {
            StreamsRecord::Group(epoch) => self.epoch = epoch,
            StreamsRecord::Assignment(epoch) => self.assignment = epoch,
            StreamsRecord::Topology(topology) => {
                self.topology = topology;
                self.soft_state.topics = None;
            }
            StreamsRecord::Member(id, info) => {
                self.members.entry(id.clone()).or_default().info = info;
                self.forget_if_gone(&id);
            }
            StreamsRecord::CurrentAssignment(id, current) => {
                self.members.entry(id.clone()).or_default().current = current;
                self.forget_if_gone(&id);
            }
            StreamsRecord::Target(id, Some(target)) => {
                self.targets.insert(id, target);
            }
            StreamsRecord::Target(id, None) => {
                self.targets.remove(&id);
            }
        }
        self.last_offset = self.last_offset.max(Some(offset));
    }

    fn forget_if_gone(&mut self, id: &MemberId) {
        if self.members.get(id).is_some_and(Member::is_gone) {
            self.members.remove(id);
            self.soft_state.progress.remove(id);
            if self.members.is_empty() {
                self.soft_state.shutdown = None;
            }
        }
    }

    /// Whether all of the group's records in `__consumer_offsets` have been deleted by tombstones.
    pub(crate) fn is_gone(&self) -> bool {
        self.epoch.is_none()
            && self.assignment.is_none()
            && self.topology.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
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

    /// The epoch and the rebalance timeout in milliseconds of member `id`, if that member must
    /// revoke tasks.
    pub(crate) fn revocation(&self, id: &MemberId) -> Option<(i32, i32)> {
        let member = self.members.get(id)?;
        let current = member.current.as_ref()?;
        let revokes = current.state == MemberState::UnrevokedTasks;
        revokes.then_some((current.epoch, member.info().rebalance_timeout_ms))
    }

    fn group_epoch(&self) -> i32 {
        self.epoch.as_ref().map_or(FIRST_EPOCH, |known| known.epoch)
    }

    fn assignment_epoch(&self) -> i32 {
        self.assignment.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    /// Looks up a static member by instance ID.
    fn static_member(&self, instance_id: &str) -> Option<(&MemberId, &Member)> {
        self.members.iter().find(|(_, member)| {
            member.info.as_ref().and_then(|it| it.instance_id.as_deref()) == Some(instance_id)
        })
    }

    /// Whether the group has members and its topology consumes `topic`.
    pub(crate) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        let reader = || self.topology.as_ref()?.reader_of(topic.as_str());
        !self.is_empty() && reader().is_some()
    }
}

#[cfg(test)]
impl StreamsGroup {
    /// Formats the group's persisted state as text, so that tests can compare it with a replay of
    /// the log.
    pub(crate) fn digest(&self) -> String {
        let Self { epoch, assignment, topology, members, targets, .. } = self;
        format!("{epoch:?} {assignment:?} {topology:?} {members:?} {targets:?}")
    }

    /// Returns the active tasks that several members of the streams group own at once. A non-empty
    /// result indicates a bug.
    pub(crate) fn shared_tasks(&self) -> Vec<String> {
        let held = self.members.values().filter_map(|member| member.current.as_ref());
        let held = held.flat_map(|it| it.assigned.active.keys().chain(it.revoking.active.keys()));
        let (mut seen, mut shared) = (std::collections::BTreeSet::new(), Vec::new());
        for task in held {
            if !seen.insert(task) {
                shared.push(format!("{task:?}"));
            }
        }
        shared
    }
}
