//! Removes members that leave, time out or are removed by an administrator.

use super::members_after_request::ProjectedMembers;
use super::record::{self, AssignmentEpoch, GroupEpoch};
use super::request_context::GroupContext;
use super::{ConsumerGroup, member::MemberInfo};
use crate::record::CoordinatorRecord;
use keld_types::{ErrorCode, GroupId, MemberId};
use keld_wire::messages::leave_group_request::MemberIdentity;
use std::collections::BTreeMap;
use std::sync::Arc;

impl GroupContext<'_> {
    /// Builds the records that remove the members `ids` and bump the group epoch, so that the next
    /// heartbeat reassigns their partitions. If only classic-protocol members remain, converts the
    /// group to a classic group where that is allowed.
    pub(crate) fn fence(&self, ids: &[MemberId]) -> Vec<CoordinatorRecord> {
        let group = self.group;
        if !ids.iter().any(|id| group.has_member(id)) {
            return Vec::new();
        }
        if let Some(records) = self.downgrade(ids) {
            return records;
        }
        let mut records = Vec::new();
        for id in ids {
            records.extend([
                record::current_tombstone(self.id, id),
                record::target_tombstone(self.id, id),
                record::member_tombstone(self.id, id),
            ]);
        }
        let mut unused = BTreeMap::new();
        for (pattern, users) in &group.index.patterns {
            let uses = |id: &&MemberId| group.info(id).is_some_and(|it| it.pattern == *pattern);
            if ids.iter().filter(uses).count() >= *users && group.patterns.contains_key(pattern) {
                records.push(record::pattern_tombstone(self.id, pattern));
                unused.insert(Arc::clone(pattern), None);
            }
        }
        let projected = ProjectedMembers::new(group, ids, None, &unused);
        let epoch = group.group_epoch().saturating_add(1);
        let metadata_hash = self.metadata_hash(&projected.topics());
        records.push(record::group(self.id, GroupEpoch { epoch, metadata_hash }));
        if group.members.keys().all(|id| ids.contains(id)) {
            // A timestamp of 0 exempts the next member from the assignment interval.
            records.push(record::assignment(self.id, AssignmentEpoch { epoch, made_at_ms: 0 }));
        }
        records
    }
}

impl GroupContext<'_> {
    /// Resolves a LeaveGroup entry to a member. An administrator may give only a static member's
    /// instance ID.
    pub(crate) fn leaving(&self, named: &MemberIdentity) -> Result<MemberId, ErrorCode> {
        let id = MemberId::new(&*named.member_id);
        match named.group_instance_id.as_deref() {
            None if self.group.has_member(&id) => Ok(id),
            None => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            Some(instance_id) if named.member_id.is_empty() => {
                let found = self.group.static_member(instance_id);
                found.map(|(id, _)| id.clone()).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)
            }
            Some(instance_id) => {
                let known = self.known_static_member(&id, instance_id);
                known.map(|_| id.clone()).map_err(|refusal| refusal.code)
            }
        }
    }
}

impl ConsumerGroup {
    pub(super) fn info(&self, id: &MemberId) -> Option<&MemberInfo> {
        self.members.get(id)?.info.as_ref()
    }

    /// Tombstones for all of the group's records, in Kafka's order: members before the group.
    pub(crate) fn tombstones(&self, id: &GroupId) -> Vec<CoordinatorRecord> {
        let members = || self.members.keys();
        let mut records: Vec<CoordinatorRecord> =
            members().map(|member| record::current_tombstone(id, member)).collect();
        records.extend(self.targets.keys().map(|member| record::target_tombstone(id, member)));
        records.push(record::assignment_tombstone(id));
        records.extend(members().map(|member| record::member_tombstone(id, member)));
        records.extend(self.patterns.keys().map(|it| record::pattern_tombstone(id, it)));
        records.push(record::partition_metadata_tombstone(id));
        records.push(record::group_tombstone(id));
        records
    }
}
