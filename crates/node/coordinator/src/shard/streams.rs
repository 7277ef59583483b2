//! Routes requests to streams groups and manages their members' timers.

use super::GroupShard;
use crate::cluster_metadata::Cluster;
use crate::current_time::Now;
use crate::modern_group::GroupError;
use crate::record::{self, CoordinatorRecord};
use crate::request::RequestContext;
use crate::shard_output::{Action, Reply, ReplyToken, Step, milliseconds};
use crate::streams::{GroupContext, Outcome, StreamsGroup, StreamsRecord, validate};
use crate::timers::{MemberTimeout, TimerAction, TimerKey};
use keld_types::{ErrorCode, GroupId, MemberId, Offset};
use keld_wire::Str;
use keld_wire::messages::create_topics_request::CreatableTopic;
use keld_wire::messages::streams_group_describe_response::DescribedGroup;
use keld_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use std::sync::Arc;

/// A StreamsGroupHeartbeat response, with the internal topics that the broker must create for the
/// group's topology.
type HeartbeatResult = (StreamsGroupHeartbeatResponse, Vec<CreatableTopic>);

impl GroupShard {
    /// Handles StreamsGroupHeartbeat.
    pub fn streams_group_heartbeat(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        context: &RequestContext,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        match self.decide_streams_heartbeat(request, context, now) {
            Ok((response, topics)) => {
                self.ctx(now).hold(token, Reply::StreamsGroupHeartbeat(response, topics));
            }
            Err(GroupError { code, message }) => {
                let refused = StreamsGroupHeartbeatResponse {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    ..StreamsGroupHeartbeatResponse::default()
                };
                self.ctx(now).reply(token, Reply::StreamsGroupHeartbeat(refused, Vec::new()));
            }
        }
        self.step(now)
    }

    fn decide_streams_heartbeat(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        context: &RequestContext,
        now: Now,
    ) -> Result<HeartbeatResult, GroupError> {
        validate(request)?;
        let id = GroupId::new(&*request.group_id);
        let cluster = Arc::clone(&self.cluster);
        if request.member_epoch < 0 {
            let group_context = self.streams_context(&id, &*cluster, now);
            let group_context = group_context.ok_or_else(|| self.no_streams_group(&id, "Group"))?;
            let records = group_context.leave(request)?;
            self.out.records.extend(records);
            let response = StreamsGroupHeartbeatResponse {
                member_id: request.member_id.clone(),
                member_epoch: request.member_epoch,
                status: Some(Vec::new()),
                ..StreamsGroupHeartbeatResponse::default()
            };
            return Ok((response, Vec::new()));
        }
        let outcome = match self.streams_context(&id, &*cluster, now) {
            Some(group_context) => group_context.heartbeat(request, context, Vec::new())?,
            None if request.member_epoch > 0 => {
                return Err(self.no_streams_group(&id, "Streams group"));
            }
            None => {
                let records = self.claim_id_for_streams(&id)?;
                let settings = cluster.streams_settings(id.as_str());
                let (group, is_delayed) = (StreamsGroup::default(), false);
                let (id, group, cluster) = (&id, &group, &*cluster);
                let group_context = GroupContext { id, group, settings, cluster, is_delayed, now };
                group_context.heartbeat(request, context, records)?
            }
        };
        Ok(self.take_streams(&id, outcome, &*cluster, now))
    }

    fn streams_context<'a>(
        &'a self,
        id: &'a GroupId,
        cluster: &'a dyn Cluster,
        now: Now,
    ) -> Option<GroupContext<'a>> {
        let group = self.streams.get(id)?;
        let settings = cluster.streams_settings(id.as_str());
        let is_delayed = self.timers.has(&TimerKey::StreamsDelay(id.clone()));
        Some(GroupContext { id, group, settings, cluster, is_delayed, now })
    }

    fn no_streams_group(&self, id: &GroupId, what: &str) -> GroupError {
        let is_other = self.classic.contains_key(id)
            || self.consumer.contains_key(id)
            || self.share.contains_key(id);
        let message = if is_other {
            format!("Group {id} is not a streams group.")
        } else {
            format!("{what} {id} not found.")
        };
        GroupError::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    /// Checks that a new streams group may use the group ID `id`. If an empty classic group has
    /// that ID, returns the tombstone that deletes it.
    fn claim_id_for_streams(&self, id: &GroupId) -> Result<Vec<CoordinatorRecord>, GroupError> {
        if self.consumer.contains_key(id) || self.share.contains_key(id) {
            return Err(self.no_streams_group(id, "Group"));
        }
        match self.classic.get(id) {
            Some(classic) if classic.members().next().is_some() => {
                Err(self.no_streams_group(id, "Group"))
            }
            Some(_) => Ok(vec![record::group_tombstone(id)]),
            None => Ok(Vec::new()),
        }
    }

    /// Queues the log records that a streams group heartbeat produced for appending, and sets the
    /// member's and the group's timers.
    fn take_streams(
        &mut self,
        id: &GroupId,
        outcome: Outcome,
        cluster: &dyn Cluster,
        now: Now,
    ) -> HeartbeatResult {
        let settings = cluster.streams_settings(id.as_str());
        self.out.records.extend(outcome.records);
        if let Some(group) = self.streams.get_mut(id) {
            group.protocol.soft_state = outcome.soft_state;
        }
        self.expect_streams_member(id, &outcome.member, settings.session_timeout_ms, now);
        if let Some(revocation) = outcome.revocation {
            self.expect_revocation(id, &outcome.member, revocation, now);
        }
        let delay = TimerKey::StreamsDelay(id.clone());
        if outcome.begins_delay && !self.timers.has(&delay) {
            self.schedule(delay, milliseconds(settings.initial_delay_ms), now);
        }
        (outcome.response, outcome.topics)
    }

    fn expect_streams_member(
        &mut self,
        id: &GroupId,
        member: &MemberId,
        session_ms: i32,
        now: Now,
    ) {
        let key = TimerKey::Consumer(id.clone(), member.clone(), MemberTimeout::Heartbeat);
        self.schedule(key, milliseconds(session_ms), now);
    }

    /// After the log is replayed, starts the timers of all streams group members, as if each had
    /// just sent a heartbeat.
    pub(super) fn start_loaded_streams_timers(&mut self, now: Now) {
        let cluster = Arc::clone(&self.cluster);
        let loaded: Vec<_> = self
            .streams
            .iter()
            .flat_map(|(id, group)| {
                let session_ms = cluster.streams_settings(id.as_str()).session_timeout_ms;
                group.member_ids().map(move |member| {
                    (id.clone(), member.clone(), session_ms, group.revocation(member))
                })
            })
            .collect();
        for (id, member, session_ms, revocation) in loaded {
            self.expect_streams_member(&id, &member, session_ms, now);
            if let Some(revocation) = revocation {
                self.expect_revocation(&id, &member, revocation, now);
            }
        }
    }

    /// Removes a member whose timeout has expired.
    pub(super) fn expire_streams_member(
        &mut self,
        id: GroupId,
        member: MemberId,
        action: &TimerAction,
        now: Now,
    ) {
        let cluster = Arc::clone(&self.cluster);
        let Some(group_context) = self.streams_context(&id, &*cluster, now) else { return };
        if let TimerAction::MemberEpoch(epoch) = action
            && !group_context.group.revocation(&member).is_some_and(|it| it.begins_in(*epoch))
        {
            return;
        }
        let records = group_context.fence(&member);
        if !records.is_empty() {
            self.out.records.extend(records);
            self.out.pending.actions.push(Action::RemovedMember(id, member));
        }
    }

    /// Computes a group's first assignment when the initial rebalance delay ends.
    pub(super) fn assign_delayed_streams(&mut self, id: &GroupId, now: Now) {
        let cluster = Arc::clone(&self.cluster);
        if let Some(group_context) = self.streams_context(id, &*cluster, now) {
            let records = group_context.assign_delayed();
            self.out.records.extend(records);
        }
    }

    pub(super) fn apply_streams(&mut self, id: GroupId, record: StreamsRecord, offset: Offset) {
        if !self.streams.contains_key(&id) {
            if record.is_removal() {
                return;
            }
            if self.loading.is_none() {
                // Replace the simple group that was created for its offsets.
                self.classic.remove(&id);
            }
        }
        let member = record.member().cloned();
        let group = self.streams.entry(id.clone()).or_default();
        group.apply(record, offset);
        let is_gone = group.is_gone();
        if let Some(member) = member.filter(|member| !group.has_member(member)) {
            self.release_member(&id, &member);
        }
        if is_gone {
            self.streams.remove(&id);
            self.timers.cancel(&TimerKey::StreamsDelay(id.clone()));
            if self.loading.is_none() && self.offsets.knows(id.as_str()) {
                self.ensure_known(id.as_str());
            }
        }
    }

    /// Handles StreamsGroupDescribe for one group.
    pub fn describe_streams_group(&self, group_id: &str) -> DescribedGroup {
        let id = GroupId::new(group_id);
        match self.streams.get(&id) {
            Some(group) => group.described(&id),
            None => {
                let GroupError { code, message } = self.no_streams_group(&id, "Group");
                DescribedGroup {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    group_id: Str::from(group_id),
                    ..DescribedGroup::default()
                }
            }
        }
    }
}
