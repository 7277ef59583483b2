//! Members that speak the classic protocol in a consumer group, while its clients are being upgraded.
//!
//! What a heartbeat is to others, JoinGroup is to them: it says what they read and hold, and its
//! answer has the epoch, as a generation. SyncGroup brings the partitions. Heartbeat tells them to join
//! again when there is something to do.

use super::ground::{Ground, Refusal};
use super::member::{About, ClassicMember, Member, MemberState};
use super::protocol::{CONSUMER, by_id, read_subscription, write_assignment};
use super::settle::{Entrant, Outcome};
use crate::request::RequestContext;
use bytes::Bytes;
use keld_types::{ErrorCode, MemberId, TopicName};
use keld_wire::messages::{
    HeartbeatRequest, JoinGroupRequest, SyncGroupRequest, SyncGroupResponse,
};
use std::sync::Arc;

/// What a member of the classic protocol is told, and in how many milliseconds it has to join again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Beat {
    pub(crate) code: ErrorCode,
    pub(crate) joins_within_ms: Option<i32>,
}

impl From<ErrorCode> for Beat {
    fn from(code: ErrorCode) -> Self {
        Self { code, joins_within_ms: None }
    }
}

impl Ground<'_> {
    /// JoinGroup of a member that has its id.
    pub(crate) fn join_classic(
        &self,
        request: &JoinGroupRequest,
        context: &RequestContext,
    ) -> Result<Outcome, Refusal> {
        let instance_id = request.group_instance_id.as_deref();
        let id = match &*request.member_id {
            "" => MemberId::new(context.member_id(instance_id)),
            id => MemberId::new(id),
        };
        let inconsistent = || {
            let message = format!("Member {id}'s protocols are not supported.");
            Refusal::new(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, message)
        };
        let index = &self.group.index;
        let is_common = |name: &str| {
            index.classic_protocols.get(name).copied().unwrap_or(0) == index.classic_members
        };
        let first = request.protocols.first().filter(|_| {
            *request.protocol_type == *CONSUMER
                && request.protocols.iter().any(|protocol| is_common(&protocol.name))
        });
        // All of them bring the same subscription.
        let subscription = first.and_then(|protocol| read_subscription(&protocol.metadata).ok());
        let subscription = subscription.ok_or_else(inconsistent)?;
        let mut records = Vec::new();
        let entrant = match (instance_id, self.group.members.get(&id)) {
            (None, Some(member)) => Entrant::known(id, member),
            (None, None) => {
                self.check_size(&id)?;
                Entrant::new(id)
            }
            (Some(instance_id), _) if request.member_id.is_empty() => {
                self.joining_static_member(id, instance_id, true, &mut records)?
            }
            (Some(instance_id), _) => {
                let member = self.known_static_member(&id, instance_id)?;
                Entrant::known(id, member)
            }
        };
        let before = &*entrant.about;
        let rack_id = subscription.rack_id.as_deref().filter(|rack| !rack.is_empty());
        let about = About {
            instance_id: instance_id.map(Arc::from).or_else(|| before.instance_id.clone()),
            rack_id: rack_id.map(Arc::from).or_else(|| before.rack_id.clone()),
            client_id: context.client_id.clone(),
            client_host: context.client_host.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            topics: subscription.topics.iter().map(|topic| TopicName::new(&**topic)).collect(),
            pattern: Arc::from(""),
            assignor: before.assignor.clone(),
            classic: Some(ClassicMember {
                session_timeout_ms: request.session_timeout_ms,
                protocols: request
                    .protocols
                    .iter()
                    .map(|it| (Arc::from(&*it.name), Bytes::copy_from_slice(&it.metadata)))
                    .collect(),
            }),
        };
        let told = Some(about).filter(|about| about != before);
        let topics = subscription.owned_partitions.iter();
        let topics = topics.map(|topic| (&topic.topic, &topic.partitions[..]));
        let owned = by_id(topics, self.cluster);
        self.settle(entrant, told, Some(&owned), records)
    }

    /// SyncGroup: the partitions that the member may read.
    pub(crate) fn sync_classic(
        &self,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, Beat> {
        let id = MemberId::new(&*request.member_id);
        let instance_id = request.group_instance_id.as_deref();
        let (member, classic) = self.classic_member(&id, instance_id)?;
        let current = member.current();
        if request.generation_id != current.epoch {
            return Err(ErrorCode::ILLEGAL_GENERATION.into());
        }
        let Some((name, subscription)) = classic.protocols.first() else {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL.into());
        };
        let is_other = |said: Option<&str>, is: &str| said.is_some_and(|said| said != is);
        if is_other(request.protocol_type.as_deref(), CONSUMER)
            || is_other(request.protocol_name.as_deref(), name)
        {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL.into());
        }
        // Who has partitions to give up finishes that first; joining again follows from it.
        if self.group.group_epoch() > current.epoch
            && current.state != MemberState::UnrevokedPartitions
        {
            return Err(rejoin(member));
        }
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment: write_assignment(subscription, &current.assigned, self.cluster),
            ..SyncGroupResponse::default()
        })
    }

    /// Heartbeat: whether the member has to join again.
    pub(crate) fn beat_classic(&self, request: &HeartbeatRequest) -> Beat {
        let id = MemberId::new(&*request.member_id);
        let instance_id = request.group_instance_id.as_deref();
        let member = match self.classic_member(&id, instance_id) {
            Ok((member, _)) => member,
            Err(error) => return error.into(),
        };
        let current = member.current();
        if request.generation_id != current.epoch {
            return ErrorCode::ILLEGAL_GENERATION.into();
        }
        let has_news = match current.state {
            MemberState::UnrevokedPartitions => true,
            MemberState::UnreleasedPartitions => !self.waits_for_others(&id, member),
            MemberState::Stable | MemberState::Unknown => false,
        };
        if has_news || current.epoch < self.group.group_epoch() {
            return rejoin(member);
        }
        ErrorCode::NONE.into()
    }

    fn classic_member(
        &self,
        id: &MemberId,
        instance_id: Option<&str>,
    ) -> Result<(&Member, &ClassicMember), ErrorCode> {
        let member = match instance_id {
            None => self.group.members.get(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?,
            Some(instance_id) => {
                self.known_static_member(id, instance_id).map_err(|refusal| refusal.code)?
            }
        };
        let classic = member.about.as_ref().and_then(|about| about.classic.as_ref());
        classic.map(|classic| (member, classic)).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)
    }

    /// Whether others still have partitions that the member is to get.
    fn waits_for_others(&self, id: &MemberId, member: &Member) -> bool {
        let current = member.current();
        let target = self.group.targets.get(id).into_iter().flatten();
        let partitions = target.flat_map(|(topic, it)| it.iter().map(move |it| (*topic, *it)));
        let mut missing = partitions.filter(|(topic, partition)| {
            let held = current.assigned.get(topic);
            !held.is_some_and(|held| held.contains_key(partition))
        });
        missing.any(|(topic, partition)| self.group.is_held(topic, partition))
    }
}

fn rejoin(member: &Member) -> Beat {
    let timeout_ms = member.about().rebalance_timeout_ms;
    Beat { code: ErrorCode::REBALANCE_IN_PROGRESS, joins_within_ms: Some(timeout_ms) }
}
