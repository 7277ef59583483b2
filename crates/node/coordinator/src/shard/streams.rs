//! Streams groups: which group a request is for, and what its decision sets off.

use super::GroupShard;
use crate::cluster::Cluster;
use crate::consumer::Refusal;
use crate::now::Now;
use crate::record::{self, CoordinatorRecord};
use crate::request::RequestContext;
use crate::step::{Action, Reply, ReplyToken, Step, milliseconds};
use crate::streams::{Ground, Outcome, StreamsGroup, StreamsRecord, validate};
use crate::timers::{MemberDuty, TimerAction, TimerKey};
use keld_types::{ErrorCode, GroupId, MemberId, Offset};
use keld_wire::Str;
use keld_wire::messages::create_topics_request::CreatableTopic;
use keld_wire::messages::streams_group_describe_response::DescribedGroup;
use keld_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use std::sync::Arc;

/// A response, and the internal topics that are to be made.
type Answer = (StreamsGroupHeartbeatResponse, Vec<CreatableTopic>);

impl GroupShard {
    /// StreamsGroupHeartbeat: a member joins, reports or leaves.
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
                self.reach(now).hold(token, Reply::StreamsGroupHeartbeat(response, topics));
            }
            Err(Refusal { code, message }) => {
                let refused = StreamsGroupHeartbeatResponse {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    ..StreamsGroupHeartbeatResponse::default()
                };
                self.reach(now).reply(token, Reply::StreamsGroupHeartbeat(refused, Vec::new()));
            }
        }
        self.step(now)
    }

    fn decide_streams_heartbeat(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        context: &RequestContext,
        now: Now,
    ) -> Result<Answer, Refusal> {
        validate(request)?;
        let id = GroupId::new(&*request.group_id);
        let cluster = Arc::clone(&self.cluster);
        if request.member_epoch < 0 {
            let ground = self.streams_ground(&id, &*cluster, now);
            let ground = ground.ok_or_else(|| self.no_streams_group(&id, "Group"))?;
            let records = ground.leave(request)?;
            self.out.records.extend(records);
            let response = StreamsGroupHeartbeatResponse {
                member_id: request.member_id.clone(),
                member_epoch: request.member_epoch,
                status: Some(Vec::new()),
                ..StreamsGroupHeartbeatResponse::default()
            };
            return Ok((response, Vec::new()));
        }
        let outcome = match self.streams_ground(&id, &*cluster, now) {
            Some(ground) => ground.heartbeat(request, context, Vec::new())?,
            None if request.member_epoch > 0 => {
                return Err(self.no_streams_group(&id, "Streams group"));
            }
            None => {
                let records = self.room_for_streams(&id)?;
                let settings = cluster.streams_settings(id.as_str());
                let (group, is_delayed) = (StreamsGroup::default(), false);
                let (id, group, cluster) = (&id, &group, &*cluster);
                let ground = Ground { id, group, settings, cluster, is_delayed, now };
                ground.heartbeat(request, context, records)?
            }
        };
        Ok(self.take_streams(&id, outcome, &*cluster, now))
    }

    fn streams_ground<'a>(
        &'a self,
        id: &'a GroupId,
        cluster: &'a dyn Cluster,
        now: Now,
    ) -> Option<Ground<'a>> {
        let group = self.streams.get(id)?;
        let settings = cluster.streams_settings(id.as_str());
        let is_delayed = self.timers.has(&TimerKey::StreamsDelay(id.clone()));
        Some(Ground { id, group, settings, cluster, is_delayed, now })
    }

    fn no_streams_group(&self, id: &GroupId, what: &str) -> Refusal {
        let is_other = self.classic.contains_key(id)
            || self.consumer.contains_key(id)
            || self.share.contains_key(id);
        let message = if is_other {
            format!("Group {id} is not a streams group.")
        } else {
            format!("{what} {id} not found.")
        };
        Refusal::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    /// What has to go before a streams group takes a name.
    fn room_for_streams(&self, id: &GroupId) -> Result<Vec<CoordinatorRecord>, Refusal> {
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

    /// Appends what was decided, and sets the deadlines.
    fn take_streams(
        &mut self,
        id: &GroupId,
        outcome: Outcome,
        cluster: &dyn Cluster,
        now: Now,
    ) -> Answer {
        let settings = cluster.streams_settings(id.as_str());
        self.out.records.extend(outcome.records);
        if let Some(group) = self.streams.get_mut(id) {
            group.heard = outcome.heard;
        }
        self.expect_streams_member(id, &outcome.member, settings.session_timeout_ms, now);
        if let Some(revocation) = outcome.revocation {
            self.expect_streams_revocation(id, &outcome.member, revocation, now);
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
        let key = TimerKey::Consumer(id.clone(), member.clone(), MemberDuty::Heartbeat);
        self.schedule(key, milliseconds(session_ms), now);
    }

    fn expect_streams_revocation(
        &mut self,
        id: &GroupId,
        member: &MemberId,
        revocation: Option<(i32, i32)>,
        now: Now,
    ) {
        let key = TimerKey::Consumer(id.clone(), member.clone(), MemberDuty::Revoke);
        match revocation {
            Some((epoch, timeout_ms)) => {
                let deadline = now.monotonic.saturating_add(milliseconds(timeout_ms));
                self.timers.schedule(key, TimerAction::MemberEpoch(epoch), deadline);
            }
            None => self.timers.cancel(&key),
        }
    }

    /// Members that were loaded have as long as if they had just reported.
    pub(super) fn expect_loaded_streams(&mut self, now: Now) {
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
            if revocation.is_some() {
                self.expect_streams_revocation(&id, &member, revocation, now);
            }
        }
    }

    /// A member has not done its duty in time: it is out.
    pub(super) fn expire_streams_member(
        &mut self,
        id: GroupId,
        member: MemberId,
        action: &TimerAction,
        now: Now,
    ) {
        let cluster = Arc::clone(&self.cluster);
        let Some(ground) = self.streams_ground(&id, &*cluster, now) else { return };
        if let TimerAction::MemberEpoch(epoch) = action
            && ground.group.revocation(&member).is_none_or(|(now, _)| now != *epoch)
        {
            return;
        }
        let records = ground.fence(&member);
        if !records.is_empty() {
            self.out.records.extend(records);
            self.out.pending.actions.push(Action::RemovedMember(id, member));
        }
    }

    /// The first assignment of a group has waited for more members.
    pub(super) fn assign_delayed_streams(&mut self, id: &GroupId, now: Now) {
        let cluster = Arc::clone(&self.cluster);
        if let Some(ground) = self.streams_ground(id, &*cluster, now) {
            let records = ground.assign_delayed();
            self.out.records.extend(records);
        }
    }

    pub(super) fn apply_streams(&mut self, id: GroupId, record: StreamsRecord, offset: Offset) {
        if !self.streams.contains_key(&id) {
            if record.is_removal() {
                return;
            }
            if self.loading.is_none() {
                // Its offsets had made a simple group.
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
                self.ensure_known(id);
            }
        }
    }

    /// One group as StreamsGroupDescribe shows it.
    pub fn describe_streams_group(&self, group_id: &str) -> DescribedGroup {
        let id = GroupId::new(group_id);
        match self.streams.get(&id) {
            Some(group) => group.described(&id),
            None => {
                let Refusal { code, message } = self.no_streams_group(&id, "Group");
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
