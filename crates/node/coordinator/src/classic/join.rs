//! JoinGroup.

use super::{ClassicGroup, Member, State};
use crate::config::CoordinatorConfig;
use crate::request::RequestContext;
use crate::shard_output::{Reply, ReplyToken, ShardContext, milliseconds};
use crate::timers::{TimerAction, TimerKey};
use bytes::Bytes;
use keld_types::{ErrorCode, MemberId};
use keld_wire::Str;
use keld_wire::messages::join_group_request::JoinGroupRequestProtocol;
use keld_wire::messages::join_group_response::JoinGroupResponseMember;
use keld_wire::messages::{JoinGroupRequest, JoinGroupResponse};
use std::sync::Arc;

/// First JoinGroup version in which a dynamic member must get an ID before it can join (KIP-394).
const MEMBER_ID_REQUIRED_VERSION: i16 = 4;

/// Whether the sender of this JoinGroup request must first be given a member ID, with the
/// `MEMBER_ID_REQUIRED` error, before it can join.
pub(crate) fn needs_member_id(request: &JoinGroupRequest, api_version: i16) -> bool {
    api_version >= MEMBER_ID_REQUIRED_VERSION
        && request.member_id.is_empty()
        && request.group_instance_id.is_none()
}

/// A JoinGroup request that is being processed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JoinCall<'a> {
    pub(crate) request: &'a JoinGroupRequest,
    pub(crate) context: &'a RequestContext,
    pub(crate) token: ReplyToken,
}

/// Builds a JoinGroup error reply.
pub(crate) fn join_error(member_id: &str, error_code: ErrorCode) -> Reply {
    Reply::JoinGroup(JoinGroupResponse {
        error_code,
        member_id: Str::from(member_id),
        ..JoinGroupResponse::default()
    })
}

/// Copies the names and metadata of the protocols (assignors) in a JoinGroup request, keeping their
/// order of preference.
pub(super) fn protocols_of(request: &[JoinGroupRequestProtocol]) -> Vec<(Arc<str>, Bytes)> {
    request
        .iter()
        .map(|protocol| (Arc::from(&*protocol.name), Bytes::copy_from_slice(&protocol.metadata)))
        .collect()
}

impl ClassicGroup {
    /// Handles a JoinGroup request. Replies immediately, or holds the request until the join phase
    /// completes.
    pub(crate) fn join(&mut self, ctx: &mut ShardContext<'_>, joining: JoinCall<'_>) {
        let JoinCall { request, token, .. } = joining;
        let id = MemberId::new(&*request.member_id);
        if !self.accepts(&id, ctx.config.group_size_max) {
            self.remove(&id);
            ctx.reply(token, join_error("", ErrorCode::GROUP_MAX_SIZE_REACHED));
        } else if self.state == State::Dead {
            ctx.reply(token, join_error(id.as_str(), ErrorCode::COORDINATOR_NOT_AVAILABLE));
        } else if !self.supports(&request.protocol_type, &request.protocols) {
            ctx.reply(token, join_error(id.as_str(), ErrorCode::INCONSISTENT_GROUP_PROTOCOL));
        } else if id.as_str().is_empty() {
            self.join_new(ctx, joining);
        } else {
            self.join_known(ctx, joining, &id);
        }
    }

    /// Whether the member `id` may join without exceeding `group.max.size`. During
    /// `PreparingRebalance`, only members that have already rejoined count toward the limit. If the
    /// limit was lowered, the members that rejoin last are therefore dropped.
    fn accepts(&self, id: &MemberId, group_size_max: usize) -> bool {
        match self.state {
            State::Empty | State::Dead => true,
            State::PreparingRebalance => {
                self.members.get(id).is_some_and(|member| member.awaiting_join.is_some())
                    || self.awaiting_joins < group_size_max
            }
            State::CompletingRebalance | State::Stable => {
                self.members.contains_key(id) || self.members.len() < group_size_max
            }
        }
    }

    /// Whether a member with this protocol type and these protocols is compatible with the group.
    fn supports(&self, protocol_type: &str, protocols: &[JoinGroupRequestProtocol]) -> bool {
        if self.state == State::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|protocol| {
                self.protocols.get(&*protocol.name).copied().unwrap_or(0) == self.members.len()
            })
    }

    fn join_new(&mut self, ctx: &mut ShardContext<'_>, joining: JoinCall<'_>) {
        let JoinCall { request, context, token } = joining;
        let instance_id = request.group_instance_id.as_deref();
        let id = MemberId::new(context.member_id(instance_id));
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id).cloned() {
                Some(old) => self.return_static_member(ctx, joining, &old, &id),
                None => self.add_member(ctx, joining, id),
            }
        } else if context.api_version >= MEMBER_ID_REQUIRED_VERSION {
            self.pending_joins.insert(id.clone());
            let session = milliseconds(request.session_timeout_ms);
            self.schedule_heartbeat(ctx, &id, session);
            ctx.reply(token, join_error(id.as_str(), ErrorCode::MEMBER_ID_REQUIRED));
        } else {
            self.add_member(ctx, joining, id);
        }
    }

    fn join_known(&mut self, ctx: &mut ShardContext<'_>, joining: JoinCall<'_>, id: &MemberId) {
        let JoinCall { request, token, .. } = joining;
        let instance_id = request.group_instance_id.as_deref();
        if self.pending_joins.contains(id) {
            if instance_id.is_some() {
                // Only dynamic members are given an ID in advance.
                ctx.reply(token, join_error("", ErrorCode::UNKNOWN_SERVER_ERROR));
            } else {
                self.add_member(ctx, joining, id.clone());
            }
            return;
        }
        let member = match self.validate_member(id, instance_id).map(|()| self.members.get(id)) {
            Ok(Some(member)) => member,
            Ok(None) => {
                return ctx.reply(token, join_error(id.as_str(), ErrorCode::UNKNOWN_MEMBER_ID));
            }
            Err(error) => return ctx.reply(token, join_error(id.as_str(), error)),
        };
        let unchanged = member.protocols.len() == request.protocols.len()
            && member.protocols.iter().zip(&request.protocols).all(
                |((name, metadata), offered)| {
                    **name == *offered.name && *metadata == offered.metadata
                },
            );
        let repeats_generation = match self.state {
            // The first response may have been lost.
            State::CompletingRebalance => unchanged,
            // A rejoining leader forces a rebalance, even if its metadata is unchanged.
            State::Stable => unchanged && !self.is_leader(id),
            State::Empty | State::PreparingRebalance | State::Dead => false,
        };
        if repeats_generation {
            let reply = Reply::JoinGroup(self.join_response(id));
            ctx.reply(token, reply);
        } else if self.state == State::Empty {
            ctx.reply(token, join_error(id.as_str(), ErrorCode::UNKNOWN_MEMBER_ID));
        } else {
            self.update_member(ctx, id, joining);
            self.rebalance_or_complete_join(ctx);
        }
    }

    /// Builds member `id`'s JoinGroup response for the current generation. The response for the
    /// group leader also lists all members.
    pub(super) fn join_response(&self, id: &MemberId) -> JoinGroupResponse {
        let members = if self.is_leader(id) { self.response_members() } else { Vec::new() };
        JoinGroupResponse {
            members,
            member_id: Str::from(id.as_str()),
            generation_id: self.generation.get(),
            protocol_name: self.protocol.as_deref().map(Str::from),
            protocol_type: self.protocol_type.as_deref().map(Str::from),
            leader: Str::from(self.leader.as_ref().map_or("", MemberId::as_str)),
            ..JoinGroupResponse::default()
        }
    }

    fn response_members(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        self.members
            .values()
            .map(|member| JoinGroupResponseMember {
                member_id: Str::from(member.id.as_str()),
                group_instance_id: member.instance_id.as_deref().map(Str::from),
                metadata: member.metadata(protocol),
                ..JoinGroupResponseMember::default()
            })
            .collect()
    }

    fn add_member(&mut self, ctx: &mut ShardContext<'_>, joining: JoinCall<'_>, id: MemberId) {
        let JoinCall { request, context, token } = joining;
        if self.state == State::PreparingRebalance && self.previous_state == State::Empty {
            self.new_member_added = true;
        }
        self.insert(Member {
            id: id.clone(),
            instance_id: request.group_instance_id.as_deref().map(Arc::from),
            client_id: context.client_id.clone(),
            client_host: context.client_host.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocol_type: Arc::from(&*request.protocol_type),
            protocols: protocols_of(&request.protocols),
            assignment: Bytes::new(),
            awaiting_join: Some(token),
            awaiting_sync: None,
            is_new: true,
        });
        self.schedule_heartbeat(ctx, &id, CoordinatorConfig::NEW_MEMBER_JOIN_TIMEOUT);
        self.rebalance_or_complete_join(ctx);
    }

    /// Updates a member from its JoinGroup request, and holds the request until the join phase
    /// completes.
    pub(super) fn update_member(
        &mut self,
        ctx: &mut ShardContext<'_>,
        id: &MemberId,
        joining: JoinCall<'_>,
    ) {
        let JoinCall { request, token, .. } = joining;
        self.set_member(
            id,
            protocols_of(&request.protocols),
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
        );
        let Some(member) = self.members.get_mut(id) else { return };
        match member.awaiting_join.replace(token) {
            None => self.awaiting_joins += 1,
            // The client abandoned its earlier request. Every parked request still gets a reply.
            Some(earlier) => {
                ctx.reply(earlier, join_error(id.as_str(), ErrorCode::REBALANCE_IN_PROGRESS));
            }
        }
    }

    /// Replaces a group member's supported protocols (assignors) and its session and rebalance
    /// timeouts.
    pub(super) fn set_member(
        &mut self,
        id: &MemberId,
        protocols: Vec<(Arc<str>, Bytes)>,
        rebalance_timeout_ms: i32,
        session_timeout_ms: i32,
    ) {
        let Some(mut member) = self.members.remove(id) else { return };
        self.count_protocols(&member, false);
        member.protocols = protocols;
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        member.session_timeout_ms = session_timeout_ms;
        self.count_protocols(&member, true);
        self.members.insert(id.clone(), member);
    }

    /// Answers a member's waiting JoinGroup request. Returns whether there was one.
    pub(super) fn answer_join(
        &mut self,
        ctx: &mut ShardContext<'_>,
        id: &MemberId,
        reply: Reply,
    ) -> bool {
        let Some(token) = self.members.get_mut(id).and_then(|member| member.awaiting_join.take())
        else {
            return false;
        };
        self.awaiting_joins -= 1;
        ctx.reply(token, reply);
        true
    }

    /// Fails all waiting JoinGroup requests with `error`.
    pub(crate) fn refuse_joins(&mut self, ctx: &mut ShardContext<'_>, error: ErrorCode) {
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            self.answer_join(ctx, &id, join_error("", error));
        }
    }

    pub(super) fn schedule_heartbeat(
        &self,
        ctx: &mut ShardContext<'_>,
        id: &MemberId,
        timeout: std::time::Duration,
    ) {
        let key = TimerKey::Heartbeat(self.id.clone(), id.clone());
        ctx.schedule(key, TimerAction::Expire, timeout);
    }
}
