//! Share groups: which group a request is for, and what its decision sets off.
//!
//! The state of what a group reads is the share coordinator's. Where it has to be asked, the caller
//! gets the request together with the step, sends it once the reply has come, and reports what became
//! of it.

use super::GroupShard;
use crate::cluster::Cluster;
use crate::consumer::Refusal;
use crate::now::Now;
use crate::record::CoordinatorRecord;
use crate::request::{RequestContext, STRING_LENGTH_MAX};
use crate::share::{Altered, Deletion, Ground, Outcome, ShareGroup, validate};
use crate::step::{Action, Reply, ReplyToken, Step, milliseconds};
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

/// How long a member stays that the log has refused to remove.
const REMOVAL_RETRY: Duration = Duration::from_millis(500);

/// An answer that holds once the step's reply has come, and what the share coordinator is to be asked
/// then.
#[derive(Clone, PartialEq, Debug)]
pub struct ShareAnswer<R, Q> {
    /// What is answered, if nothing goes wrong.
    pub response: R,
    /// Absent if there is nothing to ask.
    pub request: Option<Q>,
}

/// What DeleteShareGroupOffsets comes to: topics whose state goes, and the answer for the others.
pub type ShareOffsetDeletion =
    ShareAnswer<DeleteShareGroupOffsetsResponse, DeleteShareGroupStateRequest>;

/// A topic that a share group has offsets in: its id, its name and the partitions.
pub type SharedTopic = (TopicId, TopicName, Vec<PartitionIndex>);

impl GroupShard {
    /// ShareGroupHeartbeat: a member joins, reports or leaves.
    pub fn share_group_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        context: &RequestContext,
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareAnswer<ShareGroupHeartbeatResponse, InitializeShareGroupStateRequest>) {
        self.assert_may_act();
        let answer = self.decide_share_heartbeat(request, context, now);
        let answer = answer.unwrap_or_else(|Refusal { code, message }| ShareAnswer {
            response: ShareGroupHeartbeatResponse {
                error_code: code,
                error_message: Some(Str::from(message)),
                ..ShareGroupHeartbeatResponse::default()
            },
            request: None,
        });
        if answer.response.error_code.is_none() {
            self.reach(now).hold(token, Reply::Done);
        } else {
            self.reach(now).reply(token, Reply::Done);
        }
        (self.step(now), answer)
    }

    fn decide_share_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        context: &RequestContext,
        now: Now,
    ) -> Result<ShareAnswer<ShareGroupHeartbeatResponse, InitializeShareGroupStateRequest>, Refusal>
    {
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
            return Ok(ShareAnswer { response, request: None });
        }
        let report = |ground: Ground<'_>| ground.heartbeat(request, context);
        let outcome = match self.with_share_group(&id, &*cluster, now, report) {
            Some(outcome) => outcome?,
            None if request.member_epoch > 0 || self.is_taken(&id) => {
                return Err(self.no_share_group(&id, "Share group"));
            }
            None => report(self.share_ground(&id, &ShareGroup::default(), &*cluster, now))?,
        };
        let Outcome { epoch, assigned, records, settled, initialize } = outcome;
        self.out.records.extend(records);
        if let Some(group) = self.share.get_mut(&id) {
            group.settled = settled;
        }
        if let Some(initialize) = &initialize {
            let asked = self.share_asked.entry(id.clone()).or_default();
            let topics = initialize.topics.iter().map(|topic| TopicId::new(topic.topic_id));
            asked.extend(topics.map(|topic| (topic, now.wall_ms)));
        }
        let settings = cluster.share_settings(id.as_str());
        let session = milliseconds(settings.session_timeout_ms);
        self.schedule(TimerKey::Share(id, MemberId::new(&*request.member_id)), session, now);
        response.member_epoch = epoch;
        response.heartbeat_interval_ms = settings.heartbeat_interval_ms;
        response.assignment = assigned.map(|assigned| {
            let topics = assigned.into_iter().map(|(topic, partitions)| TopicPartitions {
                topic_id: topic.uuid(),
                partitions: partitions.into_iter().map(PartitionIndex::get).collect(),
                ..TopicPartitions::default()
            });
            Assignment { topic_partitions: topics.collect(), ..Assignment::default() }
        });
        Ok(ShareAnswer { response, request: initialize })
    }

    fn share_ground<'a>(
        &'a self,
        id: &'a GroupId,
        group: &'a ShareGroup,
        cluster: &'a dyn Cluster,
        now: Now,
    ) -> Ground<'a> {
        static NEVER: BTreeMap<TopicId, i64> = BTreeMap::new();
        let settings = cluster.share_settings(id.as_str());
        let asked = self.share_asked.get(id).unwrap_or(&NEVER);
        Ground { id, group, config: &self.config, settings, cluster, asked, now }
    }

    fn with_share_group<R>(
        &self,
        id: &GroupId,
        cluster: &dyn Cluster,
        now: Now,
        decide: impl FnOnce(Ground<'_>) -> R,
    ) -> Option<R> {
        let group = self.share.get(id)?;
        Some(decide(self.share_ground(id, group, cluster, now)))
    }

    /// Whether a group of another type has the name.
    fn is_taken(&self, id: &GroupId) -> bool {
        self.classic.contains_key(id)
            || self.consumer.contains_key(id)
            || self.streams.contains_key(id)
    }

    fn no_share_group(&self, id: &GroupId, what: &str) -> Refusal {
        let message = if self.is_taken(id) {
            format!("Group {id} is not a share group.")
        } else {
            format!("{what} {id} not found.")
        };
        Refusal::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    }

    /// Members that were loaded have as long as if they had just reported.
    pub(super) fn expect_loaded_shares(&mut self, now: Now) {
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

    /// A member was silent for too long: it is out.
    pub(super) fn expire_share_member(&mut self, id: GroupId, member: MemberId, now: Now) {
        let cluster = Arc::clone(&self.cluster);
        let records = self.with_share_group(&id, &*cluster, now, |it| it.fence(&member));
        let records = records.unwrap_or_default();
        if !records.is_empty() {
            self.out.records.extend(records);
            self.out.pending.actions.push(Action::RemovedShareMember(id, member));
        }
    }

    /// The log has refused to remove a member.
    pub(super) fn retry_share_removal(&mut self, id: GroupId, member: MemberId, now: Now) {
        self.schedule(TimerKey::Share(id, member), REMOVAL_RETRY, now);
    }

    /// What became of the request that came with a heartbeat or with
    /// [`alter_share_offsets`](Self::alter_share_offsets). Refused with GROUP_ID_NOT_FOUND if the
    /// group is gone: then nobody needs that state.
    pub fn share_states_begun(
        &mut self,
        group_id: &str,
        done: &[TopicIdPartition],
        failed: &[TopicIdPartition],
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        let id = GroupId::new(group_id);
        if let Some(asked) = self.share_asked.get_mut(&id) {
            for it in done.iter().chain(failed) {
                asked.remove(&it.topic_id);
            }
        }
        self.note(&id, |ground| ground.begun(done, failed), token, now)
    }

    /// The share coordinator has no state of these topics any more.
    pub fn share_states_deleted(
        &mut self,
        group_id: &str,
        topics: &BTreeSet<TopicId>,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        self.note(&GroupId::new(group_id), |ground| ground.without_topics(topics), token, now)
    }

    fn note(
        &mut self,
        id: &GroupId,
        decide: impl FnOnce(Ground<'_>) -> Option<CoordinatorRecord>,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        let cluster = Arc::clone(&self.cluster);
        match self.with_share_group(id, &*cluster, now, decide) {
            Some(record) => {
                self.out.records.extend(record);
                self.reach(now).hold(token, Reply::Done);
            }
            None => {
                self.reach(now).reply(token, Reply::Error(ErrorCode::GROUP_ID_NOT_FOUND));
            }
        }
        self.step(now)
    }

    /// AlterShareGroupOffsets. A group that there is not is made.
    pub fn alter_share_offsets(
        &mut self,
        request: &AlterShareGroupOffsetsRequest,
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareAnswer<AlterShareGroupOffsetsResponse, InitializeShareGroupStateRequest>) {
        self.assert_may_act();
        let id = GroupId::new(&*request.group_id);
        let cluster = Arc::clone(&self.cluster);
        let alter = |ground: Ground<'_>| ground.alter(&request.topics);
        let altered = if id.as_str().is_empty() || id.as_str().len() > STRING_LENGTH_MAX {
            Err(Refusal::new(ErrorCode::INVALID_GROUP_ID, "The group id is invalid."))
        } else if let Some(altered) = self.with_share_group(&id, &*cluster, now, alter) {
            altered
        } else if self.is_taken(&id) {
            Err(self.no_share_group(&id, "Group"))
        } else {
            alter(self.share_ground(&id, &ShareGroup::default(), &*cluster, now))
        };
        match altered {
            Ok(Altered { records, topics, request }) => {
                self.out.records.extend(records);
                self.reach(now).hold(token, Reply::Done);
                let response = AlterShareGroupOffsetsResponse {
                    responses: topics,
                    ..AlterShareGroupOffsetsResponse::default()
                };
                let request = Some(request).filter(|request| !request.topics.is_empty());
                (self.step(now), ShareAnswer { response, request })
            }
            Err(Refusal { code, message }) => {
                self.reach(now).reply(token, Reply::Done);
                let response = AlterShareGroupOffsetsResponse {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    ..AlterShareGroupOffsetsResponse::default()
                };
                (self.step(now), ShareAnswer { response, request: None })
            }
        }
    }

    /// DeleteShareGroupOffsets.
    pub fn delete_share_offsets(
        &mut self,
        group_id: &str,
        topics: &[Str],
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareOffsetDeletion) {
        self.delete_share_states(group_id, token, now, |ground| ground.delete_offsets(topics))
    }

    /// The first half of DeleteGroups, for a share group: its state goes. Without a request there is
    /// none, or the response says why it stays.
    pub fn delete_share_group_state(
        &mut self,
        group_id: &str,
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareOffsetDeletion) {
        self.delete_share_states(group_id, token, now, |ground| ground.delete_all())
    }

    fn delete_share_states(
        &mut self,
        group_id: &str,
        token: ReplyToken,
        now: Now,
        decide: impl FnOnce(Ground<'_>) -> Result<Deletion, Refusal>,
    ) -> (Step, ShareOffsetDeletion) {
        self.assert_may_act();
        let id = GroupId::new(group_id);
        let cluster = Arc::clone(&self.cluster);
        let decided = self.with_share_group(&id, &*cluster, now, decide);
        match decided.unwrap_or_else(|| Err(self.no_share_group(&id, "Group"))) {
            Ok(Deletion { records, refused, topics, request }) => {
                self.out.records.extend(records);
                self.reach(now).hold(token, Reply::Done);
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
                (self.step(now), ShareAnswer { response, request })
            }
            Err(Refusal { code, message }) => {
                self.reach(now).reply(token, Reply::Done);
                let response = DeleteShareGroupOffsetsResponse {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    ..DeleteShareGroupOffsetsResponse::default()
                };
                (self.step(now), ShareAnswer { response, request: None })
            }
        }
    }

    /// Whether there is such a share group.
    pub fn has_share_group(&self, group_id: &str) -> bool {
        self.share.contains_key(group_id)
    }

    /// The partitions that a group has offsets in; why not, if it is no share group.
    pub fn shared_topics(&self, group_id: &str) -> Result<Vec<SharedTopic>, (ErrorCode, String)> {
        let Some(group) = self.share.get(group_id) else {
            let Refusal { code, message } = self.no_share_group(&GroupId::new(group_id), "Group");
            return Err((code, message));
        };
        Ok(group.shared_topics())
    }

    /// One group as ShareGroupDescribe shows it.
    pub fn describe_share_group(&self, group_id: &str) -> DescribedGroup {
        let id = GroupId::new(group_id);
        match self.share.get(&id) {
            Some(group) => group.described(&id, &*self.cluster),
            None => {
                let Refusal { code, message } = self.no_share_group(&id, "Group");
                DescribedGroup {
                    error_code: code,
                    error_message: Some(Str::from(message)),
                    group_id: Str::from(group_id),
                    ..DescribedGroup::default()
                }
            }
        }
    }

    /// The records that note that topics are gone, and their state with them.
    pub(super) fn without_shared_topics(
        &self,
        topics: &BTreeSet<TopicId>,
        now: Now,
    ) -> Vec<CoordinatorRecord> {
        let notes = self.share.iter().filter_map(|(id, group)| {
            self.share_ground(id, group, &*self.cluster, now).without_topics(topics)
        });
        notes.collect()
    }
}
