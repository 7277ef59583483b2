//! LeaveGroup, sent by members or by an administrator who removes them.

use super::join::join_error;
use super::sync::sync_error;
use super::{ClassicGroup, State};
use crate::shard_output::ShardContext;
use crate::timers::TimerKey;
use keld_types::{ErrorCode, MemberId};
use keld_wire::messages::LeaveGroupResponse;
use keld_wire::messages::leave_group_request::MemberIdentity;
use keld_wire::messages::leave_group_response::MemberResponse;

impl ClassicGroup {
    /// Handles LeaveGroup: removes the listed members one by one, then rebalances the group once.
    pub(crate) fn leave(
        &mut self,
        ctx: &mut ShardContext<'_>,
        members: &[MemberIdentity],
    ) -> LeaveGroupResponse {
        if self.state == State::Dead {
            return LeaveGroupResponse {
                error_code: ErrorCode::COORDINATOR_NOT_AVAILABLE,
                ..LeaveGroupResponse::default()
            };
        }
        let members: Vec<MemberResponse> = members
            .iter()
            .map(|leaving| MemberResponse {
                error_code: self.leave_one(ctx, leaving).err().unwrap_or(ErrorCode::NONE),
                member_id: leaving.member_id.clone(),
                group_instance_id: leaving.group_instance_id.clone(),
                ..MemberResponse::default()
            })
            .collect();
        if members.iter().any(|member| member.error_code.is_none()) {
            match self.state {
                State::Stable | State::CompletingRebalance => self.rebalance_or_complete_join(ctx),
                State::PreparingRebalance => self.maybe_complete_join(ctx),
                State::Empty | State::Dead => {}
            }
        }
        LeaveGroupResponse { members, ..LeaveGroupResponse::default() }
    }

    fn leave_one(
        &mut self,
        ctx: &mut ShardContext<'_>,
        leaving: &MemberIdentity,
    ) -> Result<(), ErrorCode> {
        let id = MemberId::new(&*leaving.member_id);
        let instance_id = leaving.group_instance_id.as_deref();
        if id.as_str().is_empty() {
            // An administrator removes a static member by its instance id alone.
            let id = instance_id
                .and_then(|instance_id| self.static_members.get(instance_id))
                .cloned()
                .ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
            self.dismiss(ctx, &id);
        } else if self.pending_joins.contains(&id) {
            self.dismiss(ctx, &id);
        } else {
            self.validate_member(&id, instance_id)?;
            self.dismiss(ctx, &id);
        }
        Ok(())
    }

    fn dismiss(&mut self, ctx: &mut ShardContext<'_>, id: &MemberId) {
        self.answer_join(ctx, id, join_error("", ErrorCode::UNKNOWN_MEMBER_ID));
        self.answer_sync(ctx, id, sync_error(ErrorCode::UNKNOWN_MEMBER_ID));
        ctx.cancel(&TimerKey::Heartbeat(self.id.clone(), id.clone()));
        self.remove(id);
    }
}
