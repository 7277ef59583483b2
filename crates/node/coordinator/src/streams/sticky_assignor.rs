//! The `sticky` task assignor. Within each member's quota, tasks stay on their current member or
//! move to one that has their state. The rest go to the least loaded processes. Standby tasks are
//! placed on other processes than the active task.

use super::task::{ActiveTasks, Task, TaskOffsets, TaskSet, Tasks};
use super::topic_resolution::Subtopology;
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A group member as input to the assignor.
pub(super) struct Worker<'a> {
    pub(super) process: &'a str,
    pub(super) active: &'a ActiveTasks,
    pub(super) standby: &'a TaskSet,
    pub(super) progress: Option<&'a TaskOffsets>,
}

/// Assigns active tasks to `workers`, with `standbys` standby replicas per stateful task.
pub(super) fn assign(
    workers: &[Worker<'_>],
    subtopologies: &BTreeMap<Arc<str>, Subtopology>,
    standbys: usize,
) -> Vec<Tasks> {
    let mut work = AssignmentBuilder::new(workers, subtopologies, standbys);
    if workers.is_empty() {
        return Vec::new();
    }
    work.assign_active(tasks_of(subtopologies, |_| true));
    if standbys > 0 {
        work.assign_standby(tasks_of(subtopologies, |it| it.is_stateful), standbys);
    }
    work.assigned
}

fn tasks_of(
    subtopologies: &BTreeMap<Arc<str>, Subtopology>,
    wanted: impl Fn(&Subtopology) -> bool,
) -> Vec<Task> {
    let wanted = subtopologies.iter().filter(|(_, it)| wanted(it));
    let tasks = wanted.flat_map(|(id, it)| {
        (0..it.tasks).map(move |partition| Task { subtopology: Arc::clone(id), partition })
    });
    tasks.collect()
}

/// The maximum number of tasks that the sticky assignor gives to one member: the remaining tasks
/// divided by the remaining members, rounded up. When a member reaches this quota, it and its tasks
/// no longer count as remaining.
#[derive(Debug)]
struct Quota {
    tasks: usize,
    members: usize,
}

impl Quota {
    fn each(&self) -> usize {
        if self.members == 0 { 0 } else { self.tasks.div_ceil(self.members) }
    }

    /// Tells the per-member task quota that a member now has `count` tasks. If the member has
    /// reached the quota, the quota is recomputed from the remaining members and tasks.
    fn filled(&mut self, count: usize) {
        if count == self.each() {
            self.members = self.members.saturating_sub(1);
            self.tasks = self.tasks.saturating_sub(count);
        }
    }
}

#[derive(Debug, Default)]
struct Process {
    workers: Vec<usize>,
    tasks: BTreeSet<Task>,
    /// The total number of tasks assigned to the members of this Kafka Streams process.
    load: usize,
}

impl Process {
    /// Orders Kafka Streams processes by their number of tasks per member.
    fn compare(&self, other: &Self) -> Ordering {
        (self.load * other.workers.len()).cmp(&(other.load * self.workers.len()))
    }
}

/// The sort key with which the task assignor chooses among members that already have a task's state
/// on disk. The lowest key is the best. Members that run the task as a standby come first, then
/// those whose state is more up to date, then those with a lower index.
type Ranked = (bool, Reverse<i64>, usize);

struct AssignmentBuilder<'a> {
    workers: &'a [Worker<'a>],
    processes: BTreeMap<&'a str, Process>,
    assigned: Vec<Tasks>,
    counts: Vec<usize>,
    active: Quota,
    all: Quota,
    runners: BTreeMap<&'a Task, usize>,
    /// For each task, the indexes of the members that have a local copy of its state: standbys
    /// first, then by descending task offset.
    copies: BTreeMap<&'a Task, Vec<usize>>,
}

impl<'a> AssignmentBuilder<'a> {
    fn new(
        workers: &'a [Worker<'a>],
        subtopologies: &BTreeMap<Arc<str>, Subtopology>,
        standbys: usize,
    ) -> Self {
        let count = |it: &Subtopology| usize::try_from(it.tasks).unwrap_or(0);
        let active: usize = subtopologies.values().map(count).sum();
        let stateful: usize = subtopologies.values().filter(|it| it.is_stateful).map(count).sum();
        let mut processes: BTreeMap<&str, Process> = BTreeMap::new();
        let mut runners = BTreeMap::new();
        let mut copies: BTreeMap<&Task, Vec<Ranked>> = BTreeMap::new();
        for (index, worker) in workers.iter().enumerate() {
            processes.entry(worker.process).or_default().workers.push(index);
            runners.extend(worker.active.keys().map(|task| (task, index)));
            let offsets = worker.progress.map(|progress| &progress.offsets);
            let offset_of = |task: &Task| offsets.and_then(|it| it.get(task)).copied().unwrap_or(0);
            for task in worker.standby {
                copies.entry(task).or_default().push((false, Reverse(offset_of(task)), index));
            }
            for (task, offset) in offsets.into_iter().flatten() {
                if !worker.standby.contains(task) {
                    copies.entry(task).or_default().push((true, Reverse(*offset), index));
                }
            }
        }
        let ranked = copies.into_iter().map(|(task, mut found)| {
            found.sort_unstable();
            (task, found.into_iter().map(|(_, _, index)| index).collect())
        });
        Self {
            workers,
            processes,
            assigned: vec![Tasks::default(); workers.len()],
            counts: vec![0; workers.len()],
            active: Quota { tasks: active, members: workers.len() },
            all: Quota { tasks: active + stateful * standbys, members: workers.len() },
            runners,
            copies: ranked.collect(),
        }
    }

    fn give(&mut self, task: Task, index: usize, is_active: bool) {
        let process = self.processes.entry(self.workers[index].process).or_default();
        process.tasks.insert(task.clone());
        process.load += 1;
        let tasks = &mut self.assigned[index];
        let role = if is_active { &mut tasks.active } else { &mut tasks.standby };
        role.insert(task);
        self.counts[index] += 1;
        if is_active {
            self.active.filled(self.counts[index]);
        }
        self.all.filled(self.counts[index]);
    }

    fn has(&self, index: usize, task: &Task) -> bool {
        let process = self.processes.get(self.workers[index].process);
        process.is_some_and(|process| process.tasks.contains(task))
    }

    /// Returns the index of a lightly loaded member that has a local copy of `task`'s state. If
    /// `apart` is set, skips members whose process is already assigned the task.
    fn best_copy(&self, task: &Task, apart: bool) -> Option<usize> {
        let mut best: Option<usize> = None;
        for index in self.copies.get(task)?.iter().copied() {
            if apart && self.has(index, task) {
                continue;
            }
            let is_better = best.is_none_or(|known| {
                let process = |index: usize| self.processes.get(self.workers[index].process);
                let lighter = match (process(index), process(known)) {
                    (Some(one), Some(other)) => one.compare(other) == Ordering::Less,
                    _none => false,
                };
                lighter && self.counts[index] < self.counts[known]
            });
            if is_better {
                best = Some(index);
            }
        }
        best
    }

    /// Picks the Kafka Streams process with the fewest tasks per member, and returns the index of
    /// its member with the fewest tasks. If `apart` is set, skips processes that are already
    /// assigned `task`.
    fn least(&self, task: &Task, apart: bool) -> Option<usize> {
        let free = self.processes.values().filter(|it| !apart || !it.tasks.contains(task));
        let process = free.min_by(|one, other| one.compare(other))?;
        process.workers.iter().copied().min_by_key(|index| self.counts[*index])
    }

    fn assign_active(&mut self, mut tasks: Vec<Task>) {
        tasks.sort_by(|a, b| (a.partition, &a.subtopology).cmp(&(b.partition, &b.subtopology)));
        let mut rest = Vec::new();
        for task in tasks {
            match self.runners.get(&task).copied() {
                Some(index) if self.counts[index] < self.active.each() => {
                    self.give(task, index, true);
                }
                Some(_) | None => rest.push(task),
            }
        }
        let mut others = Vec::new();
        for task in rest {
            match self.best_copy(&task, false) {
                Some(index) if self.counts[index] < self.active.each() => {
                    self.give(task, index, true);
                }
                Some(_) | None => others.push(task),
            }
        }
        others.sort();
        for task in others {
            if let Some(index) = self.least(&task, false) {
                self.give(task, index, true);
            }
        }
    }

    fn assign_standby(&mut self, mut tasks: Vec<Task>, standbys: usize) {
        tasks.sort_by(|a, b| (b.partition, &b.subtopology).cmp(&(a.partition, &a.subtopology)));
        let mut rest = Vec::new();
        for task in tasks {
            for given in 0..standbys {
                let runner = self.runners.get(&task).copied();
                let runner = runner.filter(|index| !self.has(*index, &task));
                let has_room = |index: &usize| self.counts[*index] < self.all.each();
                let chosen = runner
                    .filter(has_room)
                    .or_else(|| self.best_copy(&task, true).filter(has_room));
                let Some(index) = chosen else {
                    rest.push((task, standbys - given));
                    break;
                };
                self.give(task.clone(), index, false);
            }
        }
        rest.sort_by(|(a, _), (b, _)| b.cmp(a));
        for (task, missing) in rest {
            for _ in 0..missing {
                // With too few processes, the remaining standbys stay unassigned.
                let Some(index) = self.least(&task, true) else { break };
                self.give(task.clone(), index, false);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subtopologies(tasks: i32, is_stateful: bool) -> BTreeMap<Arc<str>, Subtopology> {
        BTreeMap::from([(Arc::from("0"), Subtopology { tasks, is_stateful })])
    }

    /// Simulates a growing streams group: runs the task assignor once per entry of `joins`, with
    /// that many members. Returns the partition numbers of each member's active and standby tasks
    /// after the last run.
    fn rounds(processes: &[&str], joins: &[usize], standbys: usize) -> Vec<(Vec<i32>, Vec<i32>)> {
        let mut held: Vec<Tasks> = Vec::new();
        for count in joins {
            held.resize(*count, Tasks::default());
            let active: Vec<ActiveTasks> = held
                .iter()
                .map(|tasks| tasks.active.iter().map(|task| (task.clone(), 1)).collect())
                .collect();
            let workers: Vec<Worker<'_>> = held
                .iter()
                .enumerate()
                .map(|(index, tasks)| Worker {
                    process: processes[index],
                    active: &active[index],
                    standby: &tasks.standby,
                    progress: None,
                })
                .collect();
            held = assign(&workers, &subtopologies(6, true), standbys);
        }
        let partitions = |tasks: &TaskSet| tasks.iter().map(|task| task.partition).collect();
        held.iter().map(|tasks| (partitions(&tasks.active), partitions(&tasks.standby))).collect()
    }

    #[test]
    fn tasks_stay_where_they_are_when_a_member_joins() {
        let alone = rounds(&["a"], &[1], 0);
        assert_eq!(alone, [(vec![0, 1, 2, 3, 4, 5], vec![])]);
        let joined = rounds(&["a", "b"], &[1, 2], 0);
        assert_eq!(joined, [(vec![0, 1, 2], vec![]), (vec![3, 4, 5], vec![])]);
        let third = rounds(&["a", "b", "c"], &[1, 2, 3], 0);
        assert_eq!(third, [(vec![0, 1], vec![]), (vec![3, 4], vec![]), (vec![2, 5], vec![])]);
    }

    #[test]
    fn standby_tasks_run_on_other_processes_than_their_active_tasks() {
        let one_process = rounds(&["a", "a"], &[2], 1);
        assert!(one_process.iter().all(|(_, copies)| copies.is_empty()), "{one_process:?}");
        let two = rounds(&["a", "b"], &[2], 1);
        for (index, (active, _)) in two.iter().enumerate() {
            assert_eq!(&two[1 - index].1, active, "{two:?}");
        }
    }

    #[test]
    fn a_surviving_member_keeps_its_active_tasks_when_another_is_replaced() {
        let before = rounds(&["a", "b"], &[2], 1);
        let survivor = Tasks {
            active: before[1].0.iter().map(|it| task(*it)).collect(),
            standby: before[1].1.iter().map(|it| task(*it)).collect(),
            warmup: TaskSet::new(),
        };
        let active = survivor.active.iter().map(|task| (task.clone(), 1)).collect();
        let (none, nothing) = (ActiveTasks::new(), TaskSet::new());
        let workers = [
            Worker { process: "c", active: &none, standby: &nothing, progress: None },
            Worker { process: "b", active: &active, standby: &survivor.standby, progress: None },
        ];
        let after = assign(&workers, &subtopologies(6, true), 1);
        assert!(survivor.active.is_subset(&after[1].active), "{after:?}");
        assert_eq!(after[0].active.len() + after[1].active.len(), 6);
    }

    fn task(partition: i32) -> Task {
        Task { subtopology: Arc::from("0"), partition }
    }
}
