//! ConsumerGroupHeartbeat: a member joins, reports, or leaves.

use super::ground::Refusal;
use super::member::{About, Current, Holding, Member, is_within};
use super::settle::{Entrant, Outcome};
use super::{AWAY, Ground, record};
use crate::assignor::Assignment;
use crate::record::CoordinatorRecord;
use crate::request::RequestContext;
use keld_types::{ErrorCode, MemberId, PartitionIndex, TopicId};
use keld_wire::messages::ConsumerGroupHeartbeatRequest;
use std::borrow::Cow;

impl Ground<'_> {
    /// A member that joins, with epoch 0, or reports. `records` stand before those of the decision.
    pub(crate) fn heartbeat(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        context: &RequestContext,
        mut records: Vec<CoordinatorRecord>,
    ) -> Result<Outcome, Refusal> {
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
        let entrant = match request.instance_id.as_deref() {
            None => self.dynamic_member(id, request.member_epoch, owned.as_ref())?,
            Some(instance_id) if request.member_epoch == 0 => {
                self.joining_static_member(id, instance_id, false, &mut records)?
            }
            Some(instance_id) => {
                let member = self.known_static_member(&id, instance_id)?;
                check_epoch(member, request.member_epoch, owned.as_ref())?;
                Entrant::known(id, member)
            }
        };
        let is_new = entrant.replaces.is_none() && !self.group.has_member(&entrant.id);
        let told = entrant.about.told(request, context);
        let told = told.or_else(|| is_new.then(|| entrant.about.clone().into_owned()));
        let mut outcome = self.settle(entrant, told, owned.as_ref(), records)?;
        // Who joins, or says everything because an answer was lost, is told everything.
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
    ) -> Result<Entrant<'a>, Refusal> {
        self.check_size(&id)?;
        match self.group.members.get(&id) {
            Some(member) => {
                check_epoch(member, epoch, owned)?;
                Ok(Entrant::known(id, member))
            }
            None if epoch == 0 => Ok(Entrant::new(id)),
            None => Err(self.unknown_member(&id)),
        }
    }

    /// A static member joins: a new one, or in the place that its former process has left. One that
    /// speaks the classic protocol, or takes over from one that does, need not wait for that.
    pub(super) fn joining_static_member<'a>(
        &'a self,
        id: MemberId,
        instance_id: &str,
        is_classic: bool,
        records: &mut Vec<CoordinatorRecord>,
    ) -> Result<Entrant<'a>, Refusal> {
        let Some((former, member)) = self.group.static_member(instance_id) else {
            self.check_size(&id)?;
            return Ok(match self.group.members.get(&id) {
                Some(member) => Entrant::known(id, member),
                None => Entrant::new(id),
            });
        };
        let (about, current) = (member.about(), member.current());
        let current_of =
            |replaced: &Current| Current { epoch: 0, previous_epoch: 0, ..replaced.clone() };
        if *former == id {
            // The same process: it is back, or its first answer was lost.
            let current = match current.epoch {
                AWAY => Cow::Owned(current_of(&current)),
                _epoch => current,
            };
            return Ok(Entrant { id, about, current, replaces: None });
        }
        if !is_classic && about.classic.is_none() && current.epoch != AWAY {
            let message = format!(
                "Static member {id} with instance id {instance_id} cannot join the group because the \
                 instance id is owned by {former} member."
            );
            return Err(Refusal::new(ErrorCode::UNRELEASED_INSTANCE_ID, message));
        }
        let current = current_of(&current);
        let none = Assignment::new();
        let target = self.group.targets.get(former).unwrap_or(&none);
        records.extend([
            record::current_tombstone(self.id, former),
            record::target_tombstone(self.id, former),
            record::member_tombstone(self.id, former),
            record::member(self.id, &id, &about),
            record::target(self.id, &id, target),
            record::current(self.id, &id, &current),
        ]);
        Ok(Entrant { id, about, current: Cow::Owned(current), replaces: Some(former.clone()) })
    }

    /// The static member that says it is this one.
    pub(super) fn known_static_member(
        &self,
        id: &MemberId,
        instance_id: &str,
    ) -> Result<&Member, Refusal> {
        let Some((known, member)) = self.group.static_member(instance_id) else {
            let message = format!("Instance id {instance_id} is unknown.");
            return Err(Refusal::new(ErrorCode::UNKNOWN_MEMBER_ID, message));
        };
        if known == id {
            return Ok(member);
        }
        let message = format!(
            "Static member {id} with instance id {instance_id} was fenced by member {known}."
        );
        Err(Refusal::new(ErrorCode::FENCED_INSTANCE_ID, message))
    }

    /// A member leaves: for good (−1), or, a static one, until its process is back (−2).
    pub(crate) fn leave(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<Vec<CoordinatorRecord>, Refusal> {
        let id = MemberId::new(&*request.member_id);
        let Some(instance_id) = request.instance_id.as_deref() else {
            if !self.group.has_member(&id) {
                return Err(self.unknown_member(&id));
            }
            return Ok(self.fence(&[id]));
        };
        let member = self.known_static_member(&id, instance_id)?;
        if request.member_epoch != AWAY {
            return Ok(self.fence(&[id]));
        }
        let mut current =
            Current { epoch: AWAY, revoking: Holding::new(), ..member.current().into_owned() };
        // The next process gets them anew, whatever epoch it is in.
        current.assigned.values_mut().flat_map(|held| held.values_mut()).for_each(|it| *it = 0);
        Ok(vec![record::current(self.id, &id, &current)])
    }
}

impl<'a> Entrant<'a> {
    pub(super) fn new(id: MemberId) -> Self {
        let (about, current) = (About::default(), Current::default());
        Self { id, about: Cow::Owned(about), current: Cow::Owned(current), replaces: None }
    }

    pub(super) fn known(id: MemberId, member: &'a Member) -> Self {
        Self { id, about: member.about(), current: member.current(), replaces: None }
    }
}

/// Refuses who is not in the epoch that the group knows. The epoch before is accepted from a member
/// that holds nothing it may not: the answer that told it of the next one was lost.
fn check_epoch(member: &Member, epoch: i32, owned: Option<&Assignment>) -> Result<(), Refusal> {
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
    Err(Refusal::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
}
