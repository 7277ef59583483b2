//! ConsumerGroupHeartbeat, with which members join, stay in and leave the group.

use super::epoch_update::{HeartbeatMember, Outcome};
use super::member::{CurrentAssignment, Member, MemberInfo, OwnedPartitions, is_within};
use super::request_context::GroupError;
use super::{GroupContext, STATIC_LEAVE_EPOCH, record};
use crate::assignor::Assignment;
use crate::record::CoordinatorRecord;
use crate::request::RequestContext;
use keld_types::{ErrorCode, MemberId, PartitionIndex, TopicId};
use keld_wire::messages::ConsumerGroupHeartbeatRequest;
use std::borrow::Cow;

impl GroupContext<'_> {
    /// Handles a ConsumerGroupHeartbeat that joins the group (member epoch 0) or is a regular
    /// heartbeat. The resulting log records are added after those already in `records`.
    pub(crate) fn heartbeat(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        context: &RequestContext,
        mut records: Vec<CoordinatorRecord>,
    ) -> Result<Outcome, GroupError> {
        let owned = request.topic_partitions.as_ref().map(|topics| {
            let topics = topics.iter().filter(|topic| !topic.partitions.is_empty());
            let owned = topics.map(|topic| {
                let partitions = topic.partitions.iter().copied().map(PartitionIndex::new);
                (TopicId::new(topic.topic_id), partitions.collect())
            });
            owned.collect::<Assignment>()
        });
        let id = match &*request.member_id {
            "" => MemberId::new(context.short_id()),
            id => MemberId::new(id),
        };
        let sender = match request.instance_id.as_deref() {
            None => self.dynamic_member(id, request.member_epoch, owned.as_ref())?,
            Some(instance_id) if request.member_epoch == 0 => {
                self.joining_static_member(id, instance_id, false, &mut records)?
            }
            Some(instance_id) => {
                let member = self.known_static_member(&id, instance_id)?;
                check_epoch(member, request.member_epoch, owned.as_ref())?;
                HeartbeatMember::known(id, member)
            }
        };
        let is_new = sender.replaces.is_none() && !self.group.has_member(&sender.id);
        let updated = sender.info.updated_from(request, context);
        let updated = updated.or_else(|| is_new.then(|| sender.info.clone().into_owned()));
        let mut outcome =
            self.process_heartbeat(sender, updated, owned.as_ref(), records, context)?;
        // A join, or a full request after a lost response, gets the full assignment.
        let is_full = request.rebalance_timeout_ms != -1
            && owned.is_some()
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some());
        outcome.is_reassigned |= request.member_epoch == 0 || is_full;
        Ok(outcome)
    }

    fn dynamic_member<'a>(
        &'a self,
        id: MemberId,
        epoch: i32,
        owned: Option<&Assignment>,
    ) -> Result<HeartbeatMember<'a>, GroupError> {
        self.check_size(&id)?;
        match self.group.members.get(&id) {
            Some(member) => {
                check_epoch(member, epoch, owned)?;
                Ok(HeartbeatMember::known(id, member))
            }
            None if epoch == 0 => Ok(HeartbeatMember::new(id)),
            None => Err(self.unknown_member(&id)),
        }
    }

    /// Handles the join of a static member. If another member has the same instance ID, the joining
    /// member replaces it. That is allowed only if the old member has left, or if either of the two
    /// uses the classic protocol.
    pub(super) fn joining_static_member<'a>(
        &'a self,
        id: MemberId,
        instance_id: &str,
        is_classic: bool,
        records: &mut Vec<CoordinatorRecord>,
    ) -> Result<HeartbeatMember<'a>, GroupError> {
        let Some((former, member)) = self.group.static_member(instance_id) else {
            self.check_size(&id)?;
            return Ok(match self.group.members.get(&id) {
                Some(member) => HeartbeatMember::known(id, member),
                None => HeartbeatMember::new(id),
            });
        };
        let (info, current) = (member.info(), member.current());
        let current_of = |replaced: &CurrentAssignment| CurrentAssignment {
            epoch: 0,
            previous_epoch: 0,
            ..replaced.clone()
        };
        if *former == id {
            // The same process has returned, or its first response was lost.
            let current = match current.epoch {
                STATIC_LEAVE_EPOCH => Cow::Owned(current_of(&current)),
                _epoch => current,
            };
            return Ok(HeartbeatMember { id, info, current, replaces: None });
        }
        if !is_classic && info.classic.is_none() && current.epoch != STATIC_LEAVE_EPOCH {
            let message = format!(
                "Static member {id} with instance id {instance_id} cannot join the group because the \
                 instance id is owned by {former} member."
            );
            return Err(GroupError::new(ErrorCode::UNRELEASED_INSTANCE_ID, message));
        }
        let current = current_of(&current);
        let none = Assignment::new();
        let target = self.group.targets.get(former).unwrap_or(&none);
        records.extend([
            record::current_tombstone(self.id, former),
            record::target_tombstone(self.id, former),
            record::member_tombstone(self.id, former),
            record::member(self.id, &id, &info),
            record::target(self.id, &id, target),
            record::current(self.id, &id, &current),
        ]);
        Ok(HeartbeatMember {
            id,
            info,
            current: Cow::Owned(current),
            replaces: Some(former.clone()),
        })
    }

    /// Looks up a static group member by its instance ID, and checks that its member ID is still
    /// `id`.
    pub(super) fn known_static_member(
        &self,
        id: &MemberId,
        instance_id: &str,
    ) -> Result<&Member, GroupError> {
        let Some((known, member)) = self.group.static_member(instance_id) else {
            let message = format!("Instance id {instance_id} is unknown.");
            return Err(GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message));
        };
        if known == id {
            return Ok(member);
        }
        let message = format!(
            "Static member {id} with instance id {instance_id} was fenced by member {known}."
        );
        Err(GroupError::new(ErrorCode::FENCED_INSTANCE_ID, message))
    }

    /// Handles a heartbeat with which a member leaves the group: permanently (epoch -1), or
    /// temporarily for a static member (epoch -2).
    pub(crate) fn leave(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<Vec<CoordinatorRecord>, GroupError> {
        let id = MemberId::new(&*request.member_id);
        let Some(instance_id) = request.instance_id.as_deref() else {
            if !self.group.has_member(&id) {
                return Err(self.unknown_member(&id));
            }
            return Ok(self.fence(&[id]));
        };
        let member = self.known_static_member(&id, instance_id)?;
        if request.member_epoch != STATIC_LEAVE_EPOCH {
            return Ok(self.fence(&[id]));
        }
        let mut current = CurrentAssignment {
            epoch: STATIC_LEAVE_EPOCH,
            revoking: OwnedPartitions::new(),
            ..member.current().into_owned()
        };
        // Reset the assignment epochs, so that they are valid for whatever epoch the next process
        // has.
        current.assigned.values_mut().flat_map(|held| held.values_mut()).for_each(|it| *it = 0);
        Ok(vec![record::current(self.id, &id, &current)])
    }
}

impl<'a> HeartbeatMember<'a> {
    pub(super) fn new(id: MemberId) -> Self {
        let (info, current) = (MemberInfo::default(), CurrentAssignment::default());
        Self { id, info: Cow::Owned(info), current: Cow::Owned(current), replaces: None }
    }

    pub(super) fn known(id: MemberId, member: &'a Member) -> Self {
        Self { id, info: member.info(), current: member.current(), replaces: None }
    }
}

/// Checks the member epoch in a heartbeat, and fences the member if it is wrong. The member's
/// previous epoch is accepted if all partitions in `owned` are assigned to it, since the response
/// with the new epoch may have been lost.
fn check_epoch(member: &Member, epoch: i32, owned: Option<&Assignment>) -> Result<(), GroupError> {
    let current = member.current();
    let known = current.epoch;
    if epoch == 0 || epoch == known {
        return Ok(());
    }
    let is_answer_lost = epoch == current.previous_epoch
        && owned.is_some_and(|owned| is_within(owned, &current.assigned));
    if epoch < known && is_answer_lost {
        return Ok(());
    }
    let which = if epoch > known { "greater" } else { "smaller" };
    let message = format!(
        "The consumer group member has a {which} member epoch ({epoch}) than the one known by the group \
         coordinator ({known}). The member must abandon all its partitions and rejoin."
    );
    Err(GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
}
