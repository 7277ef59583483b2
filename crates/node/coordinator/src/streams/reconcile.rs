//! A member's way to its target: first it gives up what it is no longer to have, then it gets what
//! others have given up. What only changes its role with the member, changes it at once.

use super::member::{Current, MemberState};
use super::task::{HeldTasks, Holders, Task, TaskSet, Tasks};
use crate::consumer::Refusal;
use keld_types::ErrorCode;

/// What decides a member's next step.
pub(super) struct Reconciliation<'a> {
    pub(super) current: &'a Current,
    /// The process that the member is a thread of.
    pub(super) process: &'a str,
    pub(super) target_epoch: i32,
    pub(super) target: &'a Tasks,
    /// What the member says it holds, if it does.
    pub(super) owned: Option<&'a Tasks>,
    pub(super) holders: &'a Holders<'a>,
}

impl Reconciliation<'_> {
    /// The member's next state; the same if it cannot go on yet.
    pub(super) fn next(&self) -> Result<Current, Refusal> {
        let current = self.current;
        Ok(match current.state {
            MemberState::Stable if current.epoch == self.target_epoch => current.clone(),
            MemberState::UnrevokedTasks if self.owns(&current.revoking) => current.clone(),
            MemberState::UnrevokedTasks => self.toward_target(current.epoch.saturating_add(1)),
            MemberState::Stable | MemberState::UnreleasedTasks => self.toward_target(current.epoch),
            MemberState::Unknown => {
                if self.owned.is_none_or(|owned| !owned.is_empty()) {
                    let message = "The streams group member is in a unknown state. The member must \
                                   abandon all its tasks and rejoin.";
                    return Err(Refusal::new(ErrorCode::FENCED_MEMBER_EPOCH, message));
                }
                self.toward_target(self.target_epoch)
            }
        })
    }

    /// Whether the member still holds some of these, as far as it says.
    fn owns(&self, held: &HeldTasks) -> bool {
        self.owned.is_none_or(|owned| owned.overlaps(held))
    }

    /// One step from an epoch toward the target's.
    fn toward_target(&self, epoch: i32) -> Current {
        let (held, target) = (&self.current.assigned, self.target);
        let mut kept = HeldTasks::default();
        let mut revoking = HeldTasks::default();
        for (task, since) in &held.active {
            let side = if target.active.contains(task) { &mut kept } else { &mut revoking };
            side.active.insert(task.clone(), *since);
        }
        kept.standby = &held.standby & &target.standby;
        kept.warmup = &held.warmup & &target.warmup;
        revoking.standby = &held.standby - &target.standby;
        revoking.warmup = &held.warmup - &target.warmup;

        let mut waits = false;
        let mut free = |wanted: TaskSet, is_taken: &dyn Fn(&Task) -> bool| -> TaskSet {
            let (taken, free): (TaskSet, TaskSet) = wanted.into_iter().partition(is_taken);
            waits |= !taken.is_empty();
            free
        };
        let wanted = target.active.iter().filter(|task| !kept.active.contains_key(*task));
        let active = free(wanted.cloned().collect(), &|task| self.is_active_taken(task));
        let wanted = &target.standby - &kept.standby;
        let mut standby = free(wanted, &|task| self.is_standby_taken(task));
        let wanted = &target.warmup - &kept.warmup;
        let mut warmup = free(wanted, &|task| self.is_warmup_taken(task));

        for task in held.active.keys().filter(|task| standby.remove(*task)) {
            kept.standby.insert(task.clone());
        }
        for task in held.standby.iter().filter(|task| warmup.remove(*task)) {
            kept.warmup.insert(task.clone());
            revoking.standby.remove(task);
        }
        for task in held.warmup.iter().filter(|task| standby.remove(*task)) {
            kept.standby.insert(task.clone());
            revoking.warmup.remove(task);
        }
        // A copy is kept until its task can run.
        revoking.standby.retain(|task| !target.active.contains(task));
        revoking.warmup.retain(|task| !target.active.contains(task));
        let revokes = !revoking.is_empty() && self.owns(&revoking);
        let still_copy =
            |task: &&Task| target.active.contains(*task) && (revokes || !active.contains(*task));
        kept.standby.extend(held.standby.iter().filter(still_copy).cloned());
        kept.warmup.extend(held.warmup.iter().filter(still_copy).cloned());

        let previous_epoch = self.current.epoch;
        if revokes {
            let state = MemberState::UnrevokedTasks;
            return Current { epoch, previous_epoch, state, assigned: kept, revoking };
        }
        kept.active.extend(active.into_iter().map(|task| (task, self.target_epoch)));
        kept.standby.extend(standby);
        kept.warmup.extend(warmup);
        Current {
            epoch: self.target_epoch,
            previous_epoch,
            state: if waits { MemberState::UnreleasedTasks } else { MemberState::Stable },
            assigned: kept,
            revoking: HeldTasks::default(),
        }
    }

    /// Nobody else may run it, nor may another thread of this process have its state.
    fn is_active_taken(&self, task: &Task) -> bool {
        self.holders.runner(task).is_some()
            || self.is_standby_elsewhere(task)
            || self.is_warmup_elsewhere(task)
    }

    fn is_standby_taken(&self, task: &Task) -> bool {
        let runs_here = self.holders.runner(task) == Some(self.process);
        (runs_here && !self.current.assigned.active.contains_key(task))
            || self.holders.has_standby(task, self.process)
            || self.is_warmup_elsewhere(task)
    }

    fn is_warmup_taken(&self, task: &Task) -> bool {
        self.holders.runner(task) == Some(self.process)
            || self.is_standby_elsewhere(task)
            || self.holders.has_warmup(task, self.process)
    }

    /// Whether another thread of this process has the copy.
    fn is_standby_elsewhere(&self, task: &Task) -> bool {
        let own = &self.current.assigned.standby;
        self.holders.has_standby(task, self.process) && !own.contains(task)
    }

    fn is_warmup_elsewhere(&self, task: &Task) -> bool {
        let own = &self.current.assigned.warmup;
        self.holders.has_warmup(task, self.process) && !own.contains(task)
    }
}
