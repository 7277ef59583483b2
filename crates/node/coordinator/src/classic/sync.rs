//! SyncGroup: the leader submits the assignment and each member receives its share.

use super::{ClassicGroup, State};
use crate::shard_output::{
    Action, Reply, ReplyToken, ShardContext, coordinator_error, milliseconds,
};
use bytes::Bytes;
use keld_types::{ErrorCode, MemberId};
use keld_wire::Str;
use keld_wire::messages::{SyncGroupRequest, SyncGroupResponse};
use std::collections::BTreeMap;

/// Builds a SyncGroup error reply.
pub(crate) fn sync_error(error_code: ErrorCode) -> Reply {
    Reply::SyncGroup(SyncGroupResponse { error_code, ..SyncGroupResponse::default() })
}

impl ClassicGroup {
    /// Handles a SyncGroup request. Replies immediately, or holds the request until the group
    /// leader's assignment is committed.
    pub(crate) fn sync(
        &mut self,
        ctx: &mut ShardContext<'_>,
        request: &SyncGroupRequest,
        token: ReplyToken,
    ) {
        let id = MemberId::new(&*request.member_id);
        if let Err(error) = self.validate_sync(&id, request) {
            return ctx.reply(token, sync_error(error));
        }
        match self.state {
            // Validation has already rejected the member if the group has none.
            State::Empty | State::Dead => {
                ctx.reply(token, sync_error(ErrorCode::UNKNOWN_MEMBER_ID))
            }
            State::PreparingRebalance => {
                ctx.reply(token, sync_error(ErrorCode::REBALANCE_IN_PROGRESS));
            }
            State::CompletingRebalance => {
                self.park_sync(ctx, &id, token);
                self.received_sync(ctx, &id);
                // A retry waits for the first request's result. With two assignments in the log, a
                // restart would load the later while members hold the earlier.
                if self.is_leader(&id) && !self.is_assigning {
                    self.is_assigning = true;
                    self.take_assignments(ctx, request);
                }
            }
            State::Stable => {
                self.received_sync(ctx, &id);
                let response = self.sync_response(&id);
                ctx.reply(token, Reply::SyncGroup(response));
            }
        }
    }

    fn validate_sync(&self, id: &MemberId, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        if self.state == State::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        self.validate_member(id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation.get() {
            return Err(ErrorCode::ILLEGAL_GENERATION);
        }
        let differs = |said: Option<&str>, is: Option<&str>| {
            said.is_some_and(|said| is.is_some_and(|is| is != said))
        };
        if differs(request.protocol_type.as_deref(), self.protocol_type.as_deref())
            || differs(request.protocol_name.as_deref(), self.protocol.as_deref())
        {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        Ok(())
    }

    fn park_sync(&mut self, ctx: &mut ShardContext<'_>, id: &MemberId, token: ReplyToken) {
        let Some(member) = self.members.get_mut(id) else { return };
        if let Some(earlier) = member.awaiting_sync.replace(token) {
            // The client abandoned its earlier request. Every parked request still gets a reply.
            ctx.reply(earlier, sync_error(ErrorCode::REBALANCE_IN_PROGRESS));
        }
    }

    fn received_sync(&mut self, ctx: &mut ShardContext<'_>, id: &MemberId) {
        self.pending_syncs.remove(id);
        if self.pending_syncs.is_empty() {
            ctx.cancel(&self.sync_key());
        }
    }

    fn take_assignments(&mut self, ctx: &mut ShardContext<'_>, request: &SyncGroupRequest) {
        let mut assignments: BTreeMap<MemberId, Bytes> = request
            .assignments
            .iter()
            .map(|given| {
                (MemberId::new(&*given.member_id), Bytes::copy_from_slice(&given.assignment))
            })
            .collect();
        assignments.retain(|id, _| self.members.contains_key(id));
        let record = self.to_record(&assignments);
        ctx.record(record);
        ctx.then(Action::Assignment {
            group: self.id.clone(),
            generation: self.generation,
            assignments,
        });
    }

    /// Sends the members their assignments once the record that stores them is committed, and makes
    /// the group `Stable`. Does nothing if a new rebalance has begun.
    pub(crate) fn finish_assignment(
        &mut self,
        ctx: &mut ShardContext<'_>,
        generation: keld_types::Generation,
        mut assignments: BTreeMap<MemberId, Bytes>,
    ) {
        if self.state != State::CompletingRebalance || self.generation != generation {
            return;
        }
        for member in self.members.values_mut() {
            member.assignment = assignments.remove(&member.id).unwrap_or_default();
        }
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            let response = self.sync_response(&id);
            self.answer_sync(ctx, &id, Reply::SyncGroup(response));
        }
        self.is_assigning = false;
        self.transition(State::Stable, ctx.now.wall_ms);
    }

    /// Starts a new rebalance because the group leader's assignment could not be written to
    /// `__consumer_offsets`.
    pub(crate) fn undo_assignment(
        &mut self,
        ctx: &mut ShardContext<'_>,
        generation: keld_types::Generation,
        error: ErrorCode,
    ) {
        if self.state == State::CompletingRebalance && self.generation == generation {
            self.reset_assignments(ctx, coordinator_error(error));
            self.rebalance_or_complete_join(ctx);
        }
    }

    fn sync_response(&self, id: &MemberId) -> SyncGroupResponse {
        SyncGroupResponse {
            protocol_type: self.protocol_type.as_deref().map(Str::from),
            protocol_name: self.protocol.as_deref().map(Str::from),
            assignment: self
                .members
                .get(id)
                .map(|member| member.assignment.clone())
                .unwrap_or_default(),
            ..SyncGroupResponse::default()
        }
    }

    /// Clears the members' assignments and fails all waiting SyncGroup requests with `error`.
    pub(super) fn reset_assignments(&mut self, ctx: &mut ShardContext<'_>, error: ErrorCode) {
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            if let Some(member) = self.members.get_mut(&id) {
                member.assignment = Bytes::new();
            }
            self.answer_sync(ctx, &id, sync_error(error));
        }
    }

    /// Answers a member's waiting SyncGroup request, if any. Also restarts the member's session
    /// timer, whose expiry was ignored while the request waited.
    pub(super) fn answer_sync(&mut self, ctx: &mut ShardContext<'_>, id: &MemberId, reply: Reply) {
        let Some(member) = self.members.get_mut(id) else { return };
        let Some(token) = member.awaiting_sync.take() else { return };
        let session = milliseconds(member.session_timeout_ms);
        ctx.reply(token, reply);
        self.schedule_heartbeat(ctx, id, session);
    }
}
