//! Streams groups (KIP-1071): members bring the topology of their application and hold its tasks; the
//! coordinator says which internal topics it needs, and assigns tasks and spare copies of their state.
//!
//! A group is what its records add up to, each key apart from the others, as a consumer group is: a
//! request is decided on the group as it is ([`Ground`]) and gives records; they change the group when
//! they are in the log. The epochs of group, assignment and members stand on one scale.

mod assign;
mod commit;
mod describe;
mod fence;
mod ground;
mod heartbeat;
mod member;
mod reconcile;
mod record;
mod sticky;
mod task;
mod topics;
mod topology;
mod validate;

pub(crate) use ground::Ground;
pub(crate) use heartbeat::Outcome;
pub(crate) use record::StreamsRecord;
pub(crate) use validate::validate;

use keld_types::{MemberId, Offset, TopicName};
use member::{Member, MemberState};
use record::{AssignmentEpoch, GroupEpoch};
use std::collections::BTreeMap;
use std::sync::Arc;
use task::{ProgressOf, Tasks};
use topics::Found;
use topology::{Topics as _, Topology};

/// What a member's epoch is when it has left for a while: a static one, whose place is kept.
const AWAY: i32 = -2;

/// What the epochs of a group begin with; members that join are in epoch 0.
const FIRST_EPOCH: i32 = 1;

/// A streams group.
#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    epoch: Option<GroupEpoch>,
    assignment: Option<AssignmentEpoch>,
    topology: Option<Arc<Topology>>,
    members: BTreeMap<MemberId, Member>,
    targets: BTreeMap<MemberId, Tasks>,
    last_offset: Option<Offset>,
    pub(crate) heard: Heard,
}

/// What is not in the log: a coordinator that does not know looks again, or is told again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Heard {
    /// What the topology found as of a version of the topics.
    topics: Option<(i64, Arc<Found>)>,
    progress: ProgressOf,
    /// Who asked the whole application to stop.
    shutdown: Option<MemberId>,
    /// Counts changes of where queries are answered.
    endpoints_epoch: i32,
}

impl StreamsGroup {
    /// Applies a record that stands at `offset`.
    pub(crate) fn apply(&mut self, record: StreamsRecord, offset: Offset) {
        match record {
            StreamsRecord::Group(epoch) => self.epoch = epoch,
            StreamsRecord::Assignment(epoch) => self.assignment = epoch,
            StreamsRecord::Topology(topology) => {
                self.topology = topology;
                self.heard.topics = None;
            }
            StreamsRecord::Member(id, about) => {
                self.members.entry(id.clone()).or_default().about = about;
                self.forget_if_gone(&id);
            }
            StreamsRecord::Current(id, current) => {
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
            self.heard.progress.remove(id);
            if self.members.is_empty() {
                self.heard.shutdown = None;
            }
        }
    }

    /// Whether no record of the group is left.
    pub(crate) fn is_gone(&self) -> bool {
        self.epoch.is_none()
            && self.assignment.is_none()
            && self.topology.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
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

    /// The epoch of a member that has tasks to give up, and how long it may take.
    pub(crate) fn revocation(&self, id: &MemberId) -> Option<(i32, i32)> {
        let member = self.members.get(id)?;
        let current = member.current.as_ref()?;
        let revokes = current.state == MemberState::UnrevokedTasks;
        revokes.then_some((current.epoch, member.about().rebalance_timeout_ms))
    }

    fn group_epoch(&self) -> i32 {
        self.epoch.as_ref().map_or(FIRST_EPOCH, |known| known.epoch)
    }

    fn assignment_epoch(&self) -> i32 {
        self.assignment.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    /// The member that holds an instance id.
    fn static_member(&self, instance_id: &str) -> Option<(&MemberId, &Member)> {
        self.members.iter().find(|(_, member)| {
            member.about.as_ref().and_then(|it| it.instance_id.as_deref()) == Some(instance_id)
        })
    }

    /// Whether its tasks read the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        let reader = || self.topology.as_ref()?.reader_of(topic.as_str());
        !self.is_empty() && reader().is_some()
    }
}

#[cfg(test)]
impl StreamsGroup {
    /// All that its records say, as text.
    pub(crate) fn digest(&self) -> String {
        let Self { epoch, assignment, topology, members, targets, .. } = self;
        format!("{epoch:?} {assignment:?} {topology:?} {members:?} {targets:?}")
    }

    /// Tasks that two members run, or have not given up; there are none.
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
