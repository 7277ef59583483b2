//! A member's way to its target: first it gives up what it is no longer to have, then it gets what
//! others have given up.

use super::ground::Refusal;
use super::member::{Current, Holding, MemberState};
use crate::assignor::Assignment;
use keld_types::{ErrorCode, PartitionIndex, TopicId};
use std::collections::BTreeSet;

/// What decides a member's next step.
pub(super) struct Reconciliation<'a> {
    pub(super) current: &'a Current,
    pub(super) target_epoch: i32,
    pub(super) target: &'a Assignment,
    /// What the member reads now; the target may be older.
    pub(super) subscribed: &'a BTreeSet<TopicId>,
    pub(super) has_subscription_changed: bool,
    /// What the member says it holds, if it does.
    pub(super) owned: Option<&'a Assignment>,
    /// Whether somebody has a partition, or has not given it up yet.
    pub(super) is_held: &'a dyn Fn(TopicId, PartitionIndex) -> bool,
}

impl Reconciliation<'_> {
    /// The member's next state; the same if it cannot go on yet.
    pub(super) fn next(&self) -> Result<Current, Refusal> {
        let current = self.current;
        let waits = match current.state {
            MemberState::Stable => current.epoch == self.target_epoch,
            MemberState::UnrevokedPartitions => self.owns(&current.revoking),
            MemberState::UnreleasedPartitions => false,
            MemberState::Unknown => {
                if self.owned.is_none_or(|owned| !owned.is_empty()) {
                    let message = "The consumer group member is in a unknown state. The member must \
                                   abandon all its partitions and rejoin.";
                    return Err(Refusal::new(ErrorCode::FENCED_MEMBER_EPOCH, message));
                }
                return Ok(self.toward_target(self.target_epoch));
            }
        };
        if waits && self.has_subscription_changed {
            return Ok(self.without_unsubscribed());
        }
        if waits {
            return Ok(current.clone());
        }
        Ok(self.toward_target(current.epoch))
    }

    /// Whether the member still holds some of these, as far as it says.
    fn owns(&self, holding: &Holding) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(topic, partitions)| {
            let held = holding.get(topic);
            held.is_some_and(|held| partitions.iter().any(|it| held.contains_key(it)))
        })
    }

    /// Takes away at once what the member no longer reads.
    fn without_unsubscribed(&self) -> Current {
        let mut next = self.current.clone();
        let (assigned, gone): (Holding, Holding) = std::mem::take(&mut next.assigned)
            .into_iter()
            .partition(|(topic, _)| self.subscribed.contains(topic));
        next.assigned = assigned;
        if gone.is_empty() {
            return next;
        }
        let mut revoking = next.revoking.clone();
        for (topic, partitions) in gone {
            revoking.entry(topic).or_default().extend(partitions);
        }
        if self.owns(&revoking) {
            next.state = MemberState::UnrevokedPartitions;
            next.revoking = revoking;
        }
        next
    }

    /// One step from an epoch toward the target's.
    fn toward_target(&self, epoch: i32) -> Current {
        let (mut assigned, mut revoking) = (Holding::new(), Holding::new());
        for (topic, partitions) in &self.current.assigned {
            for (partition, since) in partitions {
                let side =
                    if self.is_wanted(*topic, *partition) { &mut assigned } else { &mut revoking };
                side.entry(*topic).or_default().insert(*partition, *since);
            }
        }
        let previous_epoch = self.current.epoch;
        if !revoking.is_empty() && self.owns(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return Current { epoch, previous_epoch, state, assigned, revoking };
        }
        let mut state = MemberState::Stable;
        let wanted = self.target.iter().filter(|(topic, _)| self.subscribed.contains(topic));
        for (topic, partitions) in wanted {
            for partition in partitions {
                let is_kept = |held: &Holding| {
                    held.get(topic).is_some_and(|held| held.contains_key(partition))
                };
                if is_kept(&assigned) {
                    continue;
                }
                // What it has just given up itself is free for it.
                let is_held =
                    (self.is_held)(*topic, *partition) && !is_kept(&self.current.revoking);
                if is_held {
                    state = MemberState::UnreleasedPartitions;
                } else {
                    assigned.entry(*topic).or_default().insert(*partition, self.target_epoch);
                }
            }
        }
        let revoking = Holding::new();
        Current { epoch: self.target_epoch, previous_epoch, state, assigned, revoking }
    }

    fn is_wanted(&self, topic: TopicId, partition: PartitionIndex) -> bool {
        self.subscribed.contains(&topic)
            && self.target.get(&topic).is_some_and(|target| target.contains(&partition))
    }
}
