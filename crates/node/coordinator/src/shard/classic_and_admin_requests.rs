//! Handles the classic protocol's membership requests, such as JoinGroup, and group administration
//! requests, such as DeleteGroups. Each is passed to the code for the group's type.

use super::GroupShard;
use crate::classic::ClassicGroup;
use crate::classic::{JoinCall, join_error, needs_member_id, sync_error};
use crate::current_time::Now;
use crate::record;
use crate::request::{RequestContext, STRING_LENGTH_MAX};
use crate::shard_output::{Action, Reply, ReplyToken, Step, coordinator_error};
use keld_types::{ErrorCode, GroupId};
use keld_wire::Str;
use keld_wire::messages::delete_groups_response::DeletableGroupResult;
use keld_wire::messages::describe_groups_response::DescribedGroup;
use keld_wire::messages::leave_group_request::MemberIdentity;
use keld_wire::messages::leave_group_response::MemberResponse;
use keld_wire::messages::list_groups_response::ListedGroup;
use keld_wire::messages::{
    HeartbeatRequest, JoinGroupRequest, LeaveGroupResponse, SyncGroupRequest,
};
use std::collections::BTreeSet;

/// First DescribeGroups version that returns an error for a missing group.
const DESCRIBE_NOT_FOUND_VERSION: i16 = 6;

/// The state and type filters of ListGroups. An empty list matches all.
#[derive(Debug)]
struct Filter {
    states: BTreeSet<String>,
    types: BTreeSet<String>,
}

impl Filter {
    fn new(states: &[Str], types: &[Str]) -> Self {
        Self {
            states: states.iter().map(|state| state.trim().to_lowercase()).collect(),
            types: types.iter().map(|kind| kind.to_lowercase()).collect(),
        }
    }

    fn wants(&self, group: &ListedGroup) -> bool {
        (self.states.is_empty() || self.states.contains(&group.group_state.to_lowercase()))
            && (self.types.is_empty() || self.types.contains(group.group_type.as_str()))
    }
}

impl GroupShard {
    /// Handles JoinGroup. The reply is in the returned `Step` or, if the request must wait for the
    /// rebalance, in a later one.
    pub fn join_group(
        &mut self,
        request: &JoinGroupRequest,
        context: &RequestContext,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        if let Err(error) = self.validate_join(request) {
            self.ctx(now).reply(token, join_error(&request.member_id, error));
            return self.step(now);
        }
        let id = GroupId::new(&*request.group_id);
        if self.consumer.get(&id).is_some_and(|group| !group.is_empty()) {
            if !self.config.allows_upgrade && !self.config.allows_downgrade {
                // Without migration, a mixed group could never return to one protocol.
                let refusal = join_error("", ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
                self.ctx(now).reply(token, refusal);
            } else if needs_member_id(request, context.api_version) {
                let id = context.member_id(None);
                self.ctx(now).reply(token, join_error(&id, ErrorCode::MEMBER_ID_REQUIRED));
            } else {
                self.join_consumer_group(request, context, token, now);
            }
            return self.step(now);
        }
        let has_members = self.streams.get(&id).is_some_and(|group| !group.is_empty());
        if has_members || self.share.contains_key(&id) {
            let refusal = join_error("", ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
            self.ctx(now).reply(token, refusal);
            return self.step(now);
        }
        let exists = self.classic.contains_key(&id);
        if !exists && !request.member_id.is_empty() {
            let refusal = join_error(&request.member_id, ErrorCode::UNKNOWN_MEMBER_ID);
            self.ctx(now).reply(token, refusal);
            return self.step(now);
        }
        if !exists {
            if let Some(consumer) = self.consumer.get(&id) {
                self.out.records.extend(consumer.tombstones(&id));
            }
            if let Some(streams) = self.streams.get(&id) {
                self.out.records.extend(streams.tombstones(&id));
            }
            let group = ClassicGroup::new(id.clone(), Some(now.wall_ms));
            self.out.records.push(group.to_empty_record());
            self.out.pending.actions.push(Action::NewGroup(id.clone()));
            self.classic.insert(id.clone(), group);
        }
        self.with_group(&id, now, |group, ctx| {
            group.join(ctx, JoinCall { request, context, token })
        });
        self.step(now)
    }

    fn validate_join(&self, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        // Records hold strings of at most 32,767 bytes, but newer request versions allow more.
        let fits = |text: &Str| text.len() <= STRING_LENGTH_MAX;
        if request.group_id.is_empty() || !fits(&request.group_id) {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        let bounds = self.config.session_timeout_min_ms..=self.config.session_timeout_max_ms;
        if !bounds.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
        }
        let fit = fits(&request.protocol_type)
            && request.group_instance_id.as_ref().is_none_or(fits)
            && request.protocols.iter().all(|protocol| fits(&protocol.name));
        if fit { Ok(()) } else { Err(ErrorCode::INVALID_REQUEST) }
    }

    /// Removes a newly created group from memory because its first record could not be appended to
    /// `__consumer_offsets`.
    pub(super) fn abandon_new_group(&mut self, id: &GroupId, error: ErrorCode, now: Now) {
        self.with_group(id, now, |group, ctx| {
            group.refuse_joins(ctx, coordinator_error(error));
        });
        self.classic.remove(id);
        if self.offsets.knows(id.as_str()) {
            self.ensure_known(id.as_str());
        }
    }

    /// Handles SyncGroup. The reply is in the returned `Step` or, if the request must wait for the
    /// assignment, in a later one.
    pub fn sync_group(&mut self, request: &SyncGroupRequest, token: ReplyToken, now: Now) -> Step {
        self.assert_may_act();
        let id = GroupId::new(&*request.group_id);
        if request.group_id.is_empty() {
            self.ctx(now).reply(token, sync_error(ErrorCode::INVALID_GROUP_ID));
        } else if self.classic.contains_key(&id) {
            self.with_group(&id, now, |group, ctx| group.sync(ctx, request, token));
        } else if self.consumer.contains_key(&id) {
            self.sync_consumer_group(request, token, now);
        } else {
            self.ctx(now).reply(token, sync_error(ErrorCode::UNKNOWN_MEMBER_ID));
        }
        self.step(now)
    }

    /// Handles Heartbeat and returns its error code immediately.
    pub fn heartbeat(&mut self, request: &HeartbeatRequest, now: Now) -> ErrorCode {
        self.assert_may_act();
        if request.group_id.is_empty() {
            return ErrorCode::INVALID_GROUP_ID;
        }
        let id = GroupId::new(&*request.group_id);
        self.with_group(&id, now, |group, ctx| group.heartbeat(ctx, request))
            .or_else(|| self.heartbeat_consumer_group(request, now))
            .unwrap_or(ErrorCode::UNKNOWN_MEMBER_ID)
    }

    /// Handles a LeaveGroup request. The leaving members are given as a list, as in request version
    /// 3 and later.
    pub fn leave_group(
        &mut self,
        group_id: &str,
        members: &[MemberIdentity],
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        if group_id.is_empty() {
            self.ctx(now).reply(token, Reply::Error(ErrorCode::INVALID_GROUP_ID));
            return self.step(now);
        }
        let id = GroupId::new(group_id);
        let response = self
            .with_group(&id, now, |group, ctx| group.leave(ctx, members))
            .or_else(|| self.leave_consumer_group(&id, members, now))
            .unwrap_or_else(|| unknown_members(members));
        self.ctx(now).hold(token, Reply::LeaveGroup(response));
        self.step(now)
    }

    /// Calls `see` with the type and state of each group.
    pub fn see_groups(&self, mut see: impl FnMut(&'static str, &'static str)) {
        self.classic.values().for_each(|group| see("classic", group.state().name()));
        self.consumer.values().for_each(|group| see("consumer", group.state()));
        self.share.values().for_each(|group| see("share", group.state_name()));
        self.streams.values().for_each(|group| see("streams", group.state()));
    }

    /// Handles ListGroups for the groups of this `__consumer_offsets` partition.
    pub fn list_groups(&self, states: &[Str], types: &[Str]) -> Vec<ListedGroup> {
        let filter = Filter::new(states, types);
        let share = self.share.iter().map(|(id, group)| ListedGroup {
            group_id: Str::from(id.as_str()),
            protocol_type: Str::from_static("share"),
            group_state: Str::from(group.state_name()),
            group_type: Str::from_static("share"),
            ..ListedGroup::default()
        });
        let consumer = self.consumer.iter().map(|(id, group)| ListedGroup {
            group_id: Str::from(id.as_str()),
            protocol_type: Str::from_static("consumer"),
            group_state: Str::from(group.state()),
            group_type: Str::from_static("consumer"),
            ..ListedGroup::default()
        });
        let streams = self.streams.iter().map(|(id, group)| ListedGroup {
            group_id: Str::from(id.as_str()),
            protocol_type: Str::from_static("streams"),
            group_state: Str::from(group.state()),
            group_type: Str::from_static("streams"),
            ..ListedGroup::default()
        });
        self.classic
            .values()
            .map(ClassicGroup::listed)
            .chain(consumer)
            .chain(share)
            .chain(streams)
            .filter(|group| filter.wants(group))
            .collect()
    }

    /// Handles DescribeGroups for one group.
    pub fn describe_group(&self, group_id: &str, api_version: i16) -> DescribedGroup {
        if let Some(group) = self.classic.get(group_id) {
            return group.described(api_version);
        }
        let mut described = DescribedGroup {
            group_id: Str::from(group_id),
            group_state: Str::from("Dead"),
            ..DescribedGroup::default()
        };
        if api_version >= DESCRIBE_NOT_FOUND_VERSION {
            described.error_code = ErrorCode::GROUP_ID_NOT_FOUND;
            let is_other = self.consumer.contains_key(group_id)
                || self.share.contains_key(group_id)
                || self.streams.contains_key(group_id);
            described.error_message = Some(Str::from(if is_other {
                format!("Group {group_id} is not a classic group.")
            } else {
                format!("Group {group_id} not found.")
            }));
        }
        described
    }

    /// Handles DeleteGroups for the groups of this `__consumer_offsets` partition.
    pub fn delete_groups(&mut self, group_ids: &[Str], token: ReplyToken, now: Now) -> Step {
        self.assert_may_act();
        let results = group_ids
            .iter()
            .map(|group_id| DeletableGroupResult {
                group_id: group_id.clone(),
                error_code: self.delete_group(group_id).err().unwrap_or(ErrorCode::NONE),
                ..DeletableGroupResult::default()
            })
            .collect();
        self.ctx(now).hold(token, Reply::DeleteGroups(results));
        self.step(now)
    }

    fn delete_group(&mut self, group_id: &str) -> Result<(), ErrorCode> {
        let id = GroupId::new(group_id);
        if let Some(share) = self.share.get(&id) {
            if !share.is_empty() {
                return Err(ErrorCode::NON_EMPTY_GROUP);
            }
            if share.has_offsets() {
                // The share coordinator must delete the group's state first.
                return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            }
            self.out.records.extend(share.tombstones(&id));
            return Ok(());
        }
        if let Some(consumer) = self.consumer.get(&id) {
            if !consumer.is_empty() {
                return Err(ErrorCode::NON_EMPTY_GROUP);
            }
            let tombstones = consumer.tombstones(&id);
            self.tombstone_all_offsets(&id);
            self.out.records.extend(tombstones);
            return Ok(());
        }
        if let Some(streams) = self.streams.get(&id) {
            if !streams.is_empty() {
                return Err(ErrorCode::NON_EMPTY_GROUP);
            }
            let tombstones = streams.tombstones(&id);
            self.tombstone_all_offsets(&id);
            self.out.records.extend(tombstones);
            return Ok(());
        }
        let group = self.classic.get(&id).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
        group.validate_delete()?;
        self.tombstone_all_offsets(&id);
        self.out.records.push(record::group_tombstone(&id));
        Ok(())
    }

    fn tombstone_all_offsets(&mut self, id: &GroupId) {
        if let Some(topics) = self.offsets.of_group(id.as_str()) {
            for (topic, partitions) in topics {
                for partition in partitions.keys() {
                    self.out.records.push(record::offset_tombstone(id, topic, *partition));
                }
            }
        }
        for (topic, partition) in self.offsets.unstable_of_group(id.as_str()) {
            if !self.offsets.has_committed(id.as_str(), topic.as_str(), *partition) {
                self.out.records.push(record::offset_tombstone(id, topic, *partition));
            }
        }
    }
}

fn unknown_members(members: &[MemberIdentity]) -> LeaveGroupResponse {
    let members = members.iter().map(|member| MemberResponse {
        member_id: member.member_id.clone(),
        group_instance_id: member.group_instance_id.clone(),
        error_code: ErrorCode::UNKNOWN_MEMBER_ID,
        ..MemberResponse::default()
    });
    LeaveGroupResponse { members: members.collect(), ..LeaveGroupResponse::default() }
}
