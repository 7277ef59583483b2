//! Routes requests to share groups and manages their members' timers.
//!
//! Delivery state is stored by the share coordinator. A method that needs the share coordinator
//! returns a request for it, along with its own records and reply. The caller waits for that reply,
//! then sends the request and reports its result.

use super::GroupShard;
use crate::cluster_metadata::Cluster;
use crate::current_time::Now;
use crate::modern_group::GroupError;
use crate::record::CoordinatorRecord;
use crate::request::{RequestContext, STRING_LENGTH_MAX};
use crate::shard_output::{Action, Reply, ReplyToken, Step, milliseconds};
use crate::share::{Deletion, GroupContext, OffsetAlteration, Outcome, ShareGroup, validate};
use crate::timers::TimerKey;
use keld_types::{
    ErrorCode, GroupId, MemberId, PartitionIndex, TopicId, TopicIdPartition, TopicName,
};
use keld_wire::Str;
use keld_wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use keld_wire::messages::share_group_describe_response::DescribedGroup;
use keld_wire::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use keld_wire::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long the coordinator waits before it retries a failed append of the records that remove a
/// share group member.
const REMOVAL_RETRY: Duration = Duration::from_millis(500);

/// The group coordinator's result for a share group request: a response for the client and an
/// optional request for the share coordinator. Both may be sent only after the group coordinator
/// replies that its records are committed.
#[derive(Clone, PartialEq, Debug)]
pub struct ShareGroupResponse<R, Q> {
    /// The response to send to the client, provided that the log append and any share coordinator
    /// request succeed.
    pub response: R,
    /// The request for the share coordinator, if one is needed.
    pub request: Option<Q>,
}

/// The DeleteShareGroupOffsets response, with the share coordinator request that deletes the
/// group's state for the topics.
pub type ShareOffsetDeletion =
    ShareGroupResponse<DeleteShareGroupOffsetsResponse, DeleteShareGroupStateRequest>;

/// The ID, name and partitions of a topic in which a share group has offsets.
pub type SharedTopic = (TopicId, TopicName, Vec<PartitionIndex>);

impl GroupShard {
    /// Handles ShareGroupHeartbeat.
    pub fn share_group_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        context: &RequestContext,
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareGroupResponse<ShareGroupHeartbeatResponse, InitializeShareGroupStateRequest>)
    {
        self.assert_may_act();
        let answer = self.decide_share_heartbeat(request, context, now);
        let answer = answer.unwrap_or_else(|GroupError { code, message }| ShareGroupResponse {
            response: ShareGroupHeartbeatResponse {
                error_code: code,
                error_message: Some(Str::from(message)),
                ..ShareGroupHeartbeatResponse::default()
            },
            request: None,
        });
        if answer.response.error_code.is_none() {
            self.ctx(now).hold(token, Reply::Done);
        } else {
            self.ctx(now).reply(token, Reply::Done);
        }
        (self.step(now), answer)
    }

    fn decide_share_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        context: &RequestContext,
        now: Now,
    ) -> Result<
        ShareGroupResponse<ShareGroupHeartbeatResponse, InitializeShareGroupStateRequest>,
        GroupError,
    > {
        validate(request)?;
        let id = GroupId::new(&*request.group_id);
        let cluster = Arc::clone(&self.cluster);
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..ShareGroupHeartbeatResponse::default()
        };
        if request.member_epoch < 0 {
            let found = self.with_share_group(&id, &*cluster, now, |it| it.leave(request));
            let records = found.ok_or_else(|| self.no_share_group(&id, "Group"))??;
            self.out.records.extend(records);
            return Ok(ShareGroupResponse { response, request: None });
        }
        let report = |group_context: GroupContext<'_>| group_context.heartbeat(request, context);
        let outcome = match self.with_share_group(&id, &*cluster, now, report) {
            Some(outcome) => outcome?,
            None if request.member_epoch > 0 || self.is_taken(&id) => {
                return Err(self.no_share_group(&id, "Share group"));
            }
            None => report(self.share_context(&id, &ShareGroup::default(), &*cluster, now))?,
        };
        let Outcome { epoch, interval_ms, assigned, records, settled, initialize } = outcome;
        self.out.records.extend(records);
        if let Some(group) = self.share.get_mut(&id) {
            group.protocol.settled = settled;
        }
        if let Some(initialize) = &initialize {
            let asked = self.share_init_requested.entry(id.clone()).or_default();
            let topics = initialize.topics.iter().map(|topic| TopicId::new(topic.topic_id));
            asked.extend(topics.map(|topic| (topic, now.wall_ms)));
        }
        let settings = cluster.share_settings(id.as_str());
        let session = milliseconds(settings.session_timeout_ms);
        self.schedule(TimerKey::Share(id, MemberId::new(&*request.member_id)), session, now);
        response.member_epoch = epoch;
        response.heartbeat_interval_ms = interval_ms;
        response.assignment = assigned.map(|assigned| {
            let topics = assigned.into_iter().map(|(topic, partitions)| TopicPartitions {
                topic_id: topic.uuid(),
                partitions: partitions.into_iter().map(PartitionIndex::get).collect(),
                ..TopicPartitions::default()
            });
            Assignment { topic_partitions: topics.collect(), ..Assignment::default() }
        });
        Ok(ShareGroupResponse { response, request: initialize })
    }

    fn share_context<'a>(
        &'a self,
        id: &'a GroupId,
        group: &'a ShareGroup,
        cluster: &'a dyn Cluster,
        now: Now,
    ) -> GroupContext<'a> {
        static NEVER: BTreeMap<TopicId, i64> = BTreeMap::new();
        let settings = cluster.share_settings(id.as_str());
        let asked = self.share_init_requested.get(id).unwrap_or(&NEVER);
        GroupContext { id, group, config: &self.config, settings, cluster, asked, now }
    }

    fn with_share_group<R>(
        &self,
        id: &GroupId,
        cluster: &dyn Cluster,
        now: Now,
        decide: impl FnOnce(GroupContext<'_>) -> R,
    ) -> Option<R> {
        let group = self.share.get(id)?;
        Some(decide(self.share_context(id, group, cluster, now)))
    }

    /// Whether `id` already names a group that is not a share group.
    fn is_taken(&self, id: &GroupId) -> bool {
        self.classic.contains_key(id)
            || self.consumer.contains_key(id)
            || self.streams.contains_key(id)
    }

    fn no_share_group(&self, id: &GroupId, what: &str) -> GroupError {
        let message = if self.is_taken(id) {
            format!("Group {id} is not a share group.")
        } else {
            format!("{what} {id} not found.")
        };
        GroupError::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    /// After the log is replayed, starts the session timers of all share group members, as if each
    /// had just sent a heartbeat.
    pub(super) fn start_loaded_share_timers(&mut self, now: Now) {
        let cluster = Arc::clone(&self.cluster);
        let loaded = self.share.iter().flat_map(|(id, group)| {
            let session = milliseconds(cluster.share_settings(id.as_str()).session_timeout_ms);
            group
                .member_ids()
                .map(move |member| (TimerKey::Share(id.clone(), member.clone()), session))
        });
        let loaded: Vec<_> = loaded.collect();
        for (key, session) in loaded {
            self.schedule(key, session, now);
        }
    }

    /// Removes a member whose session has timed out.
    pub(super) fn expire_share_member(&mut self, id: GroupId, member: MemberId, now: Now) {
        let cluster = Arc::clone(&self.cluster);
        let records = self.with_share_group(&id, &*cluster, now, |it| it.fence(&member));
        let records = records.unwrap_or_default();
        if !records.is_empty() {
            self.out.records.extend(records);
            self.out.pending.actions.push(Action::RemovedShareMember(id, member));
        }
    }

    /// Schedules a retry after the records that remove a share group member could not be appended.
    pub(super) fn retry_share_removal(&mut self, id: GroupId, member: MemberId, now: Now) {
        self.schedule(TimerKey::Share(id, member), REMOVAL_RETRY, now);
    }

    /// Tells the group coordinator which share partitions the share coordinator has initialized,
    /// after a heartbeat or [`alter_share_offsets`](Self::alter_share_offsets) requested it. Fails
    /// with `GROUP_ID_NOT_FOUND` if the group was deleted, in which case the partitions' state is
    /// not needed.
    pub fn share_states_initialized(
        &mut self,
        group_id: &str,
        done: &[TopicIdPartition],
        failed: &[TopicIdPartition],
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        let id = GroupId::new(group_id);
        if let Some(asked) = self.share_init_requested.get_mut(&id) {
            for it in done.iter().chain(failed) {
                asked.remove(&it.topic_id);
            }
        }
        self.note(&id, |group_context| group_context.begun(done, failed), token, now)
    }

    /// Tells the group coordinator that the share coordinator has deleted a share group's state for
    /// `topics`.
    pub fn share_states_deleted(
        &mut self,
        group_id: &str,
        topics: &BTreeSet<TopicId>,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        self.note(
            &GroupId::new(group_id),
            |group_context| group_context.without_topics(topics),
            token,
            now,
        )
    }

    fn note(
        &mut self,
        id: &GroupId,
        decide: impl FnOnce(GroupContext<'_>) -> Option<CoordinatorRecord>,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        let cluster = Arc::clone(&self.cluster);
        match self.with_share_group(id, &*cluster, now, decide) {
            Some(record) => {
                self.out.records.extend(record);
                self.ctx(now).hold(token, Reply::Done);
            }
            None => {
                self.ctx(now).reply(token, Reply::Error(ErrorCode::GROUP_ID_NOT_FOUND));
            }
        }
        self.step(now)
    }

    /// Handles AlterShareGroupOffsets, creating the group if it does not exist.
    pub fn alter_share_offsets(
        &mut self,
        request: &AlterShareGroupOffsetsRequest,
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareGroupResponse<AlterShareGroupOffsetsResponse, InitializeShareGroupStateRequest>)
    {
        self.assert_may_act();
        let id = GroupId::new(&*request.group_id);
        let cluster = Arc::clone(&self.cluster);
        let alter = |group_context: GroupContext<'_>| group_context.alter(&request.topics);
        let altered = if id.as_str().is_empty() || id.as_str().len() > STRING_LENGTH_MAX {
            Err(GroupError::new(ErrorCode::INVALID_GROUP_ID, "The group id is invalid."))
        } else if let Some(altered) = self.with_share_group(&id, &*cluster, now, alter) {
            altered
        } else if self.is_taken(&id) {
            Err(self.no_share_group(&id, "Group"))
        } else {
            alter(self.share_context(&id, &ShareGroup::default(), &*cluster, now))
        };
        match altered {
            Ok(OffsetAlteration { records, topics, request }) => {
                self.out.records.extend(records);
                self.ctx(now).hold(token, Reply::Done);
                let response = AlterShareGroupOffsetsResponse {
                    responses: topics,
                    ..AlterShareGroupOffsetsResponse::default()
                };
                let request = Some(request).filter(|request| !request.topics.is_empty());
                (self.step(now), ShareGroupResponse { response, request })
            }
            Err(GroupError { code, message }) => {
                self.ctx(now).reply(token, Reply::Done);
                let response = AlterShareGroupOffsetsResponse {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    ..AlterShareGroupOffsetsResponse::default()
                };
                (self.step(now), ShareGroupResponse { response, request: None })
            }
        }
    }

    /// Handles DeleteShareGroupOffsets.
    pub fn delete_share_offsets(
        &mut self,
        group_id: &str,
        topics: &[Str],
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareOffsetDeletion) {
        self.delete_share_states(group_id, token, now, |group_context| {
            group_context.delete_offsets(topics)
        })
    }

    /// Runs the first phase of DeleteGroups for a share group: builds the request that deletes the
    /// group's state in the share coordinator. That request is omitted if the group has no such
    /// state or cannot be deleted.
    pub fn delete_share_group_state(
        &mut self,
        group_id: &str,
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareOffsetDeletion) {
        self.delete_share_states(group_id, token, now, |group_context| group_context.delete_all())
    }

    fn delete_share_states(
        &mut self,
        group_id: &str,
        token: ReplyToken,
        now: Now,
        decide: impl FnOnce(GroupContext<'_>) -> Result<Deletion, GroupError>,
    ) -> (Step, ShareOffsetDeletion) {
        self.assert_may_act();
        let id = GroupId::new(group_id);
        let cluster = Arc::clone(&self.cluster);
        let decided = self.with_share_group(&id, &*cluster, now, decide);
        match decided.unwrap_or_else(|| Err(self.no_share_group(&id, "Group"))) {
            Ok(Deletion { records, refused, topics, request }) => {
                self.out.records.extend(records);
                self.ctx(now).hold(token, Reply::Done);
                let deleted =
                    topics.iter().map(|(id, name)| DeleteShareGroupOffsetsResponseTopic {
                        topic_name: Str::from(name.as_str()),
                        topic_id: id.uuid(),
                        ..DeleteShareGroupOffsetsResponseTopic::default()
                    });
                let response = DeleteShareGroupOffsetsResponse {
                    responses: deleted.chain(refused).collect(),
                    ..DeleteShareGroupOffsetsResponse::default()
                };
                let request = Some(request).filter(|request| !request.topics.is_empty());
                (self.step(now), ShareGroupResponse { response, request })
            }
            Err(GroupError { code, message }) => {
                self.ctx(now).reply(token, Reply::Done);
                let response = DeleteShareGroupOffsetsResponse {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    ..DeleteShareGroupOffsetsResponse::default()
                };
                (self.step(now), ShareGroupResponse { response, request: None })
            }
        }
    }

    /// Whether a share group with this ID exists.
    pub fn has_share_group(&self, group_id: &str) -> bool {
        self.share.contains_key(group_id)
    }

    /// The partitions in which a share group has offsets, or an error if there is no such share
    /// group.
    pub fn shared_topics(&self, group_id: &str) -> Result<Vec<SharedTopic>, (ErrorCode, String)> {
        let Some(group) = self.share.get(group_id) else {
            let GroupError { code, message } =
                self.no_share_group(&GroupId::new(group_id), "Group");
            return Err((code, message));
        };
        Ok(group.shared_topics())
    }

    /// Handles ShareGroupDescribe for one group.
    pub fn describe_share_group(&self, group_id: &str) -> DescribedGroup {
        let id = GroupId::new(group_id);
        match self.share.get(&id) {
            Some(group) => group.described(&id, &*self.cluster),
            None => {
                let GroupError { code, message } = self.no_share_group(&id, "Group");
                DescribedGroup {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    group_id: Str::from(group_id),
                    ..DescribedGroup::default()
                }
            }
        }
    }

    /// Builds the records that remove deleted `topics` from all share groups.
    pub(super) fn without_shared_topics(
        &self,
        topics: &BTreeSet<TopicId>,
        now: Now,
    ) -> Vec<CoordinatorRecord> {
        let notes = self.share.iter().filter_map(|(id, group)| {
            self.share_context(id, group, &*self.cluster, now).without_topics(topics)
        });
        notes.collect()
    }
}
