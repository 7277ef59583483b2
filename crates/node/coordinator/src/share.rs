//! Share groups (KIP-932): members read the same partitions together, and need not wait for each other.
//!
//! A group is what its records add up to, as a consumer group is. A request is decided on the group as
//! it is ([`Ground`]) and gives records; they change the group when they are in the log.
//!
//! A partition is assigned once the share coordinator has its state. Which partitions those are, which
//! are on their way, and whose state is to be deleted, the group keeps itself ([`StatePartitions`]).

mod assign;
mod describe;
mod ground;
mod heartbeat;
mod member;
mod offsets;
mod record;
mod state;

pub(crate) use ground::Ground;
pub(crate) use heartbeat::{Outcome, validate};
pub(crate) use offsets::{Altered, Deletion};
pub(crate) use record::ShareRecord;

use crate::assignor::Assignment;
use crate::consumer::{AssignmentEpoch, GroupEpoch};
use crate::record::CoordinatorRecord;
use keld_types::{GroupId, MemberId, Offset, PartitionIndex, TopicId, TopicName};
use member::Member;
use state::StatePartitions;
use std::collections::BTreeMap;

/// What the epochs of a group begin with; members that join are in epoch 0.
const FIRST_EPOCH: i32 = 1;

/// A share group.
#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    epoch: Option<GroupEpoch>,
    assignment: Option<AssignmentEpoch>,
    members: BTreeMap<MemberId, Member>,
    targets: BTreeMap<MemberId, Assignment>,
    state: Option<StatePartitions>,
    last_offset: Option<Offset>,
    /// The record and the topics' version as of which nothing was left to do. Not in the log.
    pub(crate) settled: Option<(Option<Offset>, i64)>,
}

impl ShareGroup {
    /// Applies a record that stands at `offset`.
    pub(crate) fn apply(&mut self, record: ShareRecord, offset: Offset) {
        match record {
            ShareRecord::Group(epoch) => self.epoch = epoch,
            ShareRecord::Assignment(epoch) => self.assignment = epoch,
            ShareRecord::State(state) => self.state = state,
            ShareRecord::Member(id, about) => {
                self.members.entry(id.clone()).or_default().about = about;
                self.forget_if_gone(&id);
            }
            ShareRecord::Current(id, current) => {
                self.members.entry(id.clone()).or_default().current = current;
                self.forget_if_gone(&id);
            }
            ShareRecord::Target(id, Some(target)) => {
                self.targets.insert(id, target);
            }
            ShareRecord::Target(id, None) => {
                self.targets.remove(&id);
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
            && self.assignment.is_none()
            && self.state.is_none()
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

    /// Whether the share coordinator has state of it, or is about to.
    pub(crate) fn has_offsets(&self) -> bool {
        self.state
            .as_ref()
            .is_some_and(|state| !state.initializing.is_empty() || !state.initialized.is_empty())
    }

    /// The partitions that it has offsets in.
    pub(crate) fn shared_topics(&self) -> Vec<(TopicId, TopicName, Vec<PartitionIndex>)> {
        let topics = self.state.iter().flat_map(|state| &state.initialized);
        let topics = topics.map(|(id, topic)| {
            (*id, topic.name.clone(), topic.partitions.iter().copied().collect())
        });
        topics.collect()
    }

    /// The partitions whose state is somewhere, or on its way.
    fn state(&self) -> Option<&StatePartitions> {
        self.state.as_ref()
    }

    pub(crate) fn group_epoch(&self) -> i32 {
        self.epoch.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    fn assignment_epoch(&self) -> i32 {
        self.assignment.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    /// Removes every record of the group, in Kafka's order: members before the group.
    pub(crate) fn tombstones(&self, id: &GroupId) -> Vec<CoordinatorRecord> {
        let members = || self.members.keys();
        let mut records: Vec<CoordinatorRecord> =
            members().map(|member| record::current_tombstone(id, member)).collect();
        records.extend(self.targets.keys().map(|member| record::target_tombstone(id, member)));
        records.push(record::assignment_tombstone(id));
        records.extend(members().map(|member| record::member_tombstone(id, member)));
        records.push(record::state_tombstone(id));
        records.push(record::group_tombstone(id));
        records
    }

    /// All that its records say, as text.
    #[cfg(test)]
    pub(crate) fn digest(&self) -> String {
        let Self { epoch, assignment, members, targets, state, .. } = self;
        format!("{epoch:?} {assignment:?} {members:?} {targets:?} {state:?}")
    }
}
