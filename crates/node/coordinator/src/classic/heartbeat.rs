//! Heartbeats, session expiry and unloading of classic groups.

use super::join::join_error;
use super::sync::sync_error;
use super::{ClassicGroup, State};
use crate::shard_output::{ShardContext, milliseconds};
use crate::timers::TimerKey;
use keld_types::{ErrorCode, MemberId};
use keld_wire::messages::HeartbeatRequest;

impl ClassicGroup {
    /// Handles a heartbeat and renews the member's session.
    pub(crate) fn heartbeat(
        &mut self,
        ctx: &mut ShardContext<'_>,
        request: &HeartbeatRequest,
    ) -> ErrorCode {
        let id = MemberId::new(&*request.member_id);
        if self.state == State::Dead {
            return ErrorCode::COORDINATOR_NOT_AVAILABLE;
        }
        if let Err(error) = self.validate_member(&id, request.group_instance_id.as_deref()) {
            return error;
        }
        if request.generation_id != self.generation.get() {
            return ErrorCode::ILLEGAL_GENERATION;
        }
        match self.state {
            State::Empty | State::Dead => ErrorCode::UNKNOWN_MEMBER_ID,
            State::PreparingRebalance => {
                self.refresh_session(ctx, &id);
                ErrorCode::REBALANCE_IN_PROGRESS
            }
            // Clients start heartbeating right after joining, before they have an assignment.
            State::CompletingRebalance | State::Stable => {
                self.refresh_session(ctx, &id);
                ErrorCode::NONE
            }
        }
    }

    /// Restarts a member's session timer.
    pub(crate) fn refresh_session(&self, ctx: &mut ShardContext<'_>, id: &MemberId) {
        if let Some(member) = self.members.get(id) {
            self.schedule_heartbeat(ctx, id, milliseconds(member.session_timeout_ms));
        }
    }

    /// Removes a member whose session timed out, unless the member is waiting for a JoinGroup or
    /// SyncGroup response.
    pub(crate) fn expire_session(&mut self, ctx: &mut ShardContext<'_>, id: &MemberId) {
        if self.pending_joins.contains(id) {
            self.remove(id);
            self.complete_join_if_all_joined(ctx);
        } else if self.members.get(id).is_some_and(|member| !member.has_satisfied_heartbeat()) {
            self.answer_join(ctx, id, join_error("", ErrorCode::UNKNOWN_MEMBER_ID));
            self.answer_sync(ctx, id, sync_error(ErrorCode::UNKNOWN_MEMBER_ID));
            ctx.cancel(&TimerKey::Heartbeat(self.id.clone(), id.clone()));
            self.remove(id);
            match self.state {
                State::Stable | State::CompletingRebalance => self.prepare_rebalance(ctx),
                State::PreparingRebalance => self.complete_join_if_all_joined(ctx),
                State::Empty | State::Dead => {}
            }
        }
    }

    fn complete_join_if_all_joined(&mut self, ctx: &mut ShardContext<'_>) {
        if self.state == State::PreparingRebalance && self.has_all_members_joined() {
            self.complete_join(ctx);
        }
    }

    /// Restarts the session timers of all members.
    pub(crate) fn refresh_sessions(&self, ctx: &mut ShardContext<'_>) {
        self.members.keys().for_each(|id| self.refresh_session(ctx, id));
    }

    /// Starts the session timers and a rebalance of a classic group that was just converted from a
    /// consumer protocol (KIP-848) group.
    pub(crate) fn rebalance_loaded(&mut self, ctx: &mut ShardContext<'_>) {
        self.refresh_sessions(ctx);
        self.prepare_rebalance(ctx);
    }

    /// Before a classic group is converted to the consumer protocol (KIP-848), fails all waiting
    /// JoinGroup and SyncGroup requests so that their members rejoin.
    pub(crate) fn prepare_upgrade(&mut self, ctx: &mut ShardContext<'_>) {
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            let error = ErrorCode::REBALANCE_IN_PROGRESS;
            self.answer_join(ctx, &id, join_error(id.as_str(), error));
            self.answer_sync(ctx, &id, sync_error(error));
        }
    }

    /// Marks the group dead when this broker stops being its coordinator. Waiting JoinGroup and
    /// SyncGroup requests fail with `NOT_COORDINATOR`.
    pub(crate) fn give_up(&mut self, ctx: &mut ShardContext<'_>) {
        self.transition(State::Dead, ctx.now.wall_ms);
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            self.answer_join(ctx, &id, join_error(id.as_str(), ErrorCode::NOT_COORDINATOR));
            self.answer_sync(ctx, &id, sync_error(ErrorCode::NOT_COORDINATOR));
        }
    }
}
