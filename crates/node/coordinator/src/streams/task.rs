//! Tasks: one partition of a subtopology each; running, or spare copies of their state.

use keld_types::MemberId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A partition of a subtopology.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Task {
    pub(crate) subtopology: Arc<str>,
    pub(crate) partition: i32,
}

/// Tasks of one role.
pub(crate) type TaskSet = BTreeSet<Task>;

/// Tasks that are run, each with the epoch in which the member got it.
pub(crate) type Holding = BTreeMap<Task, i32>;

/// What a member is to have.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tasks {
    pub(crate) active: TaskSet,
    pub(crate) standby: TaskSet,
    /// Copies that are made before a task moves.
    pub(crate) warmup: TaskSet,
}

/// What a member has.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct HeldTasks {
    pub(crate) active: Holding,
    pub(crate) standby: TaskSet,
    pub(crate) warmup: TaskSet,
}

impl Tasks {
    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    /// Whether one of these is among those, in the same role.
    pub(super) fn overlaps(&self, held: &HeldTasks) -> bool {
        self.active.iter().any(|task| held.active.contains_key(task))
            || !self.standby.is_disjoint(&held.standby)
            || !self.warmup.is_disjoint(&held.warmup)
    }

    /// Whether all of these are among those.
    pub(super) fn is_within(&self, held: &HeldTasks) -> bool {
        self.active.iter().all(|task| held.active.contains_key(task))
            && self.standby.is_subset(&held.standby)
            && self.warmup.is_subset(&held.warmup)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Task> {
        self.active.iter().chain(&self.standby).chain(&self.warmup)
    }
}

impl HeldTasks {
    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }
}

/// Tasks by subtopology, as every message has them.
pub(super) fn by_subtopology<'a>(
    tasks: impl IntoIterator<Item = &'a Task>,
) -> BTreeMap<&'a str, Vec<i32>> {
    let mut found: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for task in tasks {
        found.entry(&task.subtopology).or_default().push(task.partition);
    }
    found
}

/// Which processes have which tasks: a process has each task once, whatever its threads are.
#[derive(Debug, Default)]
pub(super) struct Holders<'a> {
    active: BTreeMap<&'a Task, &'a str>,
    standby: BTreeSet<(&'a Task, &'a str)>,
    warmup: BTreeSet<(&'a Task, &'a str)>,
}

impl<'a> Holders<'a> {
    /// Notes what a member of a process has.
    pub(super) fn note(&mut self, process: &'a str, held: &'a HeldTasks) {
        self.active.extend(held.active.keys().map(|task| (task, process)));
        self.standby.extend(held.standby.iter().map(|task| (task, process)));
        self.warmup.extend(held.warmup.iter().map(|task| (task, process)));
    }

    /// Who runs a task.
    pub(super) fn runner(&self, task: &Task) -> Option<&'a str> {
        self.active.get(task).copied()
    }

    pub(super) fn has_standby(&self, task: &Task, process: &str) -> bool {
        self.standby.contains(&(task, process))
    }

    pub(super) fn has_warmup(&self, task: &Task, process: &str) -> bool {
        self.warmup.contains(&(task, process))
    }
}

/// How far a member's copies of state are, as it last said.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Progress {
    pub(super) offsets: BTreeMap<Task, i64>,
    pub(super) ends: BTreeMap<Task, i64>,
}

/// Of all members; shared, as each report begins with what was heard before.
pub(super) type ProgressOf = BTreeMap<MemberId, Arc<Progress>>;
