//! Static membership (KIP-345). A process that rejoins with the same instance ID replaces its old
//! member, whose ID is fenced.

use super::join::{JoinCall, join_error};
use super::sync::sync_error;
use super::{ClassicGroup, State};
use crate::shard_output::{
    Action, Reply, ShardContext, StaticMember, coordinator_error, milliseconds,
};
use keld_types::{ErrorCode, MemberId};
use keld_wire::Str;
use keld_wire::messages::JoinGroupResponse;
use std::collections::BTreeMap;

/// First JoinGroup version that can tell the leader to skip assignment (KIP-814).
const SKIP_ASSIGNMENT_VERSION: i16 = 9;

impl ClassicGroup {
    /// Handles a restarted static member, which joins with a known instance ID and no member ID.
    pub(super) fn return_static_member(
        &mut self,
        ctx: &mut ShardContext<'_>,
        joining: JoinCall<'_>,
        old: &MemberId,
        new: &MemberId,
    ) {
        let JoinCall { request, context, token } = joining;
        let Some(instance_id) = request.group_instance_id.as_deref() else { return };
        let old_leader = self.leader.clone();
        self.replace_static_member(ctx, instance_id, old, new);
        let Some(member) = self.members.get(new) else {
            return ctx.reply(token, join_error("", ErrorCode::UNKNOWN_MEMBER_ID));
        };
        let undo = StaticMember {
            group: self.id.clone(),
            instance_id: instance_id.into(),
            new_member: new.clone(),
            old_member: old.clone(),
            old_protocols: member.protocols.clone(),
            old_rebalance_timeout_ms: member.rebalance_timeout_ms,
            old_session_timeout_ms: member.session_timeout_ms,
            old_leader,
            skips_assignment: context.api_version >= SKIP_ASSIGNMENT_VERSION,
        };
        // As in Kafka, the old session timeout applies until the next heartbeat.
        let session = milliseconds(member.session_timeout_ms);
        self.schedule_heartbeat(ctx, new, session);
        self.update_member(ctx, new, joining);
        match self.state {
            State::Stable if self.select_protocol() == self.protocol => {
                // No rebalance is needed. Only the new member ID must be persisted.
                let assignments: BTreeMap<_, _> = self
                    .members
                    .values()
                    .map(|member| (member.id.clone(), member.assignment.clone()))
                    .collect();
                let record = self.to_record(&assignments);
                ctx.record(record);
                ctx.then(Action::StaticMember(undo));
            }
            State::Stable => self.rebalance_or_complete_join(ctx),
            // The leader may be computing an assignment for the old ID.
            State::CompletingRebalance => self.prepare_rebalance(ctx),
            State::PreparingRebalance => self.maybe_complete_join(ctx),
            State::Empty | State::Dead => {
                self.answer_join(ctx, new, join_error("", ErrorCode::UNKNOWN_SERVER_ERROR));
            }
        }
    }

    /// Gives a restarted static member a new member ID, and fences its old member ID.
    fn replace_static_member(
        &mut self,
        ctx: &mut ShardContext<'_>,
        instance_id: &str,
        old: &MemberId,
        new: &MemberId,
    ) {
        let mut fenced = JoinGroupResponse {
            error_code: ErrorCode::FENCED_INSTANCE_ID,
            member_id: Str::from(old.as_str()),
            ..JoinGroupResponse::default()
        };
        fenced.protocol_name = None;
        self.answer_join(ctx, old, Reply::JoinGroup(fenced));
        self.answer_sync(ctx, old, sync_error(ErrorCode::FENCED_INSTANCE_ID));
        let Some(mut member) = self.members.remove(old) else { return };
        member.id = new.clone();
        member.is_new = false;
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        if self.pending_syncs.remove(old) {
            self.pending_syncs.insert(new.clone());
        }
        self.static_members.insert(instance_id.into(), new.clone());
        self.members.insert(new.clone(), member);
    }

    /// Completes a static member's rejoin once the record with its new member ID is committed. The
    /// member keeps its assignment.
    pub(crate) fn finish_static_member(
        &mut self,
        ctx: &mut ShardContext<'_>,
        change: &StaticMember,
    ) {
        let id = &change.new_member;
        let response = if change.skips_assignment {
            let mut response = self.join_response(id);
            response.skip_assignment = self.is_leader(id);
            response
        } else {
            // Older clients would compute an assignment if named leader, so give them the old
            // leader ID.
            let mut response = self.join_response(id);
            response.members = Vec::new();
            response.leader = Str::from(change.old_leader.as_ref().map_or("", MemberId::as_str));
            response
        };
        self.answer_join(ctx, id, Reply::JoinGroup(response));
    }

    /// Fails a static member's rejoin because the record with its new member ID is not known to be
    /// committed. The member must retry.
    pub(crate) fn refuse_static_member(
        &mut self,
        ctx: &mut ShardContext<'_>,
        change: &StaticMember,
        error: ErrorCode,
    ) {
        let refusal = Reply::JoinGroup(JoinGroupResponse {
            error_code: coordinator_error(error),
            generation_id: self.generation.get(),
            protocol_name: self.protocol.as_deref().map(Str::from),
            protocol_type: self.protocol_type.as_deref().map(Str::from),
            leader: Str::from(change.old_leader.as_ref().map_or("", MemberId::as_str)),
            ..JoinGroupResponse::default()
        });
        self.answer_join(ctx, &change.new_member, refusal);
    }

    /// Restores a static member's old member ID and settings after the record with its new ID could
    /// not be appended.
    pub(crate) fn undo_static_member(
        &mut self,
        ctx: &mut ShardContext<'_>,
        change: StaticMember,
        error: ErrorCode,
    ) {
        self.refuse_static_member(ctx, &change, error);
        self.set_member(
            &change.new_member,
            change.old_protocols,
            change.old_rebalance_timeout_ms,
            change.old_session_timeout_ms,
        );
        self.replace_static_member(
            ctx,
            &change.instance_id,
            &change.new_member,
            &change.old_member,
        );
        let session = milliseconds(change.old_session_timeout_ms);
        self.schedule_heartbeat(ctx, &change.old_member, session);
    }
}
