//! Share groups (KIP-932), whose members can consume the same partitions concurrently.
//!
//! As with consumer groups, the state is derived only from records. A request is evaluated against
//! the current state ([`GroupContext`]) and yields records, which change the group once they are
//! appended.
//!
//! A partition is assigned only after the share coordinator has initialized its state.
//! [`StatePartitions`] tracks which partitions are initializing, initialized or being deleted.

mod assign;
mod describe;
mod heartbeat;
mod initialized_partitions;
mod member;
mod offsets;
mod record;
mod request_context;

pub(crate) use heartbeat::{Outcome, validate};
pub(crate) use offsets::{Deletion, OffsetAlteration};
pub(crate) use record::ShareRecord;
pub(crate) use request_context::GroupContext;

use crate::assignor::Assignment;
use crate::consumer::{AssignmentEpoch, GroupEpoch};
use crate::record::CoordinatorRecord;
use initialized_partitions::StatePartitions;
use keld_types::{GroupId, MemberId, Offset, PartitionIndex, TopicId, TopicName};
use member::Member;
use std::collections::BTreeMap;

/// The group epoch and assignment epoch of a new share group. It is above 0, because 0 is the
/// member epoch of a member that is joining.
const FIRST_EPOCH: i32 = 1;

/// A share group (KIP-932), whose members can consume the same partition concurrently.
#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    epoch: Option<GroupEpoch>,
    assignment: Option<AssignmentEpoch>,
    members: BTreeMap<MemberId, Member>,
    targets: BTreeMap<MemberId, Assignment>,
    state: Option<StatePartitions>,
    last_offset: Option<Offset>,
    /// Lets heartbeats skip all checks while nothing has changed. Holds the offset of the share
    /// group's latest record and the topic metadata version, as seen by the last heartbeat that had
    /// nothing to update. Kept in memory only.
    pub(crate) settled: Option<(Option<Offset>, i64)>,
}

impl ShareGroup {
    /// Updates the share group from one of its records, which is at `offset` in
    /// `__consumer_offsets`.
    pub(crate) fn apply(&mut self, record: ShareRecord, offset: Offset) {
        match record {
            ShareRecord::Group(epoch) => self.epoch = epoch,
            ShareRecord::Assignment(epoch) => self.assignment = epoch,
            ShareRecord::State(state) => self.state = state,
            ShareRecord::Member(id, info) => {
                self.members.entry(id.clone()).or_default().info = info;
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

    /// Whether all of the group's records in `__consumer_offsets` have been deleted by tombstones.
    pub(crate) fn is_gone(&self) -> bool {
        self.epoch.is_none()
            && self.assignment.is_none()
            && self.state.is_none()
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

    /// Whether any partition of the group is initialized or initializing in the share coordinator.
    pub(crate) fn has_offsets(&self) -> bool {
        self.state
            .as_ref()
            .is_some_and(|state| !state.initializing.is_empty() || !state.initialized.is_empty())
    }

    /// The partitions whose share state is initialized, by topic.
    pub(crate) fn shared_topics(&self) -> Vec<(TopicId, TopicName, Vec<PartitionIndex>)> {
        let topics = self.state.iter().flat_map(|state| &state.initialized);
        let topics = topics.map(|(id, topic)| {
            (*id, topic.name.clone(), topic.partitions.iter().copied().collect())
        });
        topics.collect()
    }

    /// The group's partitions by their status in the share coordinator: initializing, initialized
    /// or being deleted.
    fn state(&self) -> Option<&StatePartitions> {
        self.state.as_ref()
    }

    pub(crate) fn group_epoch(&self) -> i32 {
        self.epoch.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    fn assignment_epoch(&self) -> i32 {
        self.assignment.map_or(FIRST_EPOCH, |known| known.epoch)
    }

    /// Tombstones for all of the group's records, in Kafka's order: members before the group.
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

    /// Formats the group's persisted state as text, so that tests can compare it with a replay of
    /// the log.
    #[cfg(test)]
    pub(crate) fn digest(&self) -> String {
        let Self { epoch, assignment, members, targets, state, .. } = self;
        format!("{epoch:?} {assignment:?} {members:?} {targets:?} {state:?}")
    }
}
