//! Members that go, by their own will or because they were silent, and groups that are deleted.

use super::StreamsGroup;
use super::ground::Ground;
use super::record::{self, AssignmentEpoch, GroupEpoch};
use crate::record::CoordinatorRecord;
use keld_types::{GroupId, MemberId};

impl Ground<'_> {
    /// Removes a member. The next report of another one finds a new group epoch, and has its tasks
    /// assigned; where none is left, the first to come is assigned to at once.
    pub(crate) fn fence(&self, member: &MemberId) -> Vec<CoordinatorRecord> {
        let group = self.group;
        if !group.has_member(member) {
            return Vec::new();
        }
        let mut records = Vec::from(record::member_tombstones(self.id, member));
        let known = group.epoch.clone().unwrap_or_default();
        let epoch = known.epoch.saturating_add(1);
        records.push(record::group(self.id, &GroupEpoch { epoch, ..known }));
        if group.members.len() == 1 {
            records.push(record::assignment(self.id, AssignmentEpoch { epoch, made_at_ms: 0 }));
        }
        records
    }
}

impl StreamsGroup {
    /// Removes every record of the group, in Kafka's order: members before the group.
    pub(crate) fn tombstones(&self, id: &GroupId) -> Vec<CoordinatorRecord> {
        let members = self.members.keys().chain(self.targets.keys());
        let mut records: Vec<CoordinatorRecord> =
            members.flat_map(|member| record::member_tombstones(id, member)).collect();
        records.push(record::assignment_tombstone(id));
        records.push(record::group_tombstone(id));
        records.push(record::topology_tombstone(id));
        records
    }
}
