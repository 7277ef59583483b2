//! Members that go: by their own will, by an administrator's, or because they were silent.

use super::ground::Ground;
use super::outlook::Outlook;
use super::record::{self, AssignmentEpoch, GroupEpoch};
use super::{ConsumerGroup, member::About};
use crate::record::CoordinatorRecord;
use keld_types::{ErrorCode, GroupId, MemberId};
use keld_wire::messages::leave_group_request::MemberIdentity;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Ground<'_> {
    /// Removes members. The next report of another one finds a new group epoch, and has their
    /// partitions assigned. If only members of the classic protocol are left, the group becomes a
    /// classic one, where that is allowed.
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
            let uses = |id: &&MemberId| group.about(id).is_some_and(|it| it.pattern == *pattern);
            if ids.iter().filter(uses).count() >= *users && group.patterns.contains_key(pattern) {
                records.push(record::pattern_tombstone(self.id, pattern));
                unused.insert(Arc::clone(pattern), None);
            }
        }
        let outlook = Outlook::new(group, ids, None, &unused);
        let epoch = group.group_epoch().saturating_add(1);
        let metadata_hash = self.metadata_hash(&outlook.topics());
        records.push(record::group(self.id, GroupEpoch { epoch, metadata_hash }));
        if group.members.keys().all(|id| ids.contains(id)) {
            // Whoever comes next is assigned to at once.
            records.push(record::assignment(self.id, AssignmentEpoch { epoch, made_at_ms: 0 }));
        }
        records
    }
}

impl Ground<'_> {
    /// The member that LeaveGroup names. An administrator names a static one by its instance id alone.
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
    pub(super) fn about(&self, id: &MemberId) -> Option<&About> {
        self.members.get(id)?.about.as_ref()
    }

    /// Removes every record of the group, in Kafka's order: members before the group.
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
