//! The test driver's tasks, with their changelogs and watermarks.

use super::{topic_name, unreadable};
use crate::store::{Entry, Raw};
use crate::task::Task;
use crate::task_state::{Counts, Globals, StoreId, TaskConfig};
use crate::topology_graph::{Plan, Subtopology, Topic};
use crate::watermark::{UpstreamTask, WatermarkTracker};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A task with the changes from which it is restored.
#[derive(Debug)]
pub(super) struct DriverTask {
    pub(super) task: Task,
    /// `None` if the task runs the whole topology.
    pub(super) subtopology: Option<Subtopology>,
    pub(super) partition: i32,
    /// The counts from before the last restart.
    pub(super) earlier_counts: Vec<Counts>,
    changelog: Vec<(StoreId, Raw, Option<Entry>)>,
}

impl DriverTask {
    pub(super) fn new(
        plan: &Arc<Plan>,
        globals: &Arc<Globals>,
        subtopology: Option<Subtopology>,
        partition: i32,
    ) -> Self {
        let task = restored(plan, globals, subtopology.as_ref(), &[]);
        Self { task, subtopology, partition, earlier_counts: Vec::new(), changelog: Vec::new() }
    }

    pub(super) fn reads(&self, topic: &Topic, partition: i32) -> bool {
        self.partition == partition
            && self.subtopology.as_ref().is_none_or(|it| it.topics.contains(topic))
    }

    pub(super) fn commit(&mut self) {
        self.task.flush_batches().unwrap_or_else(|error| unreadable(&error));
        for (store, changes) in self.task.changelog().unwrap_or_else(|error| unreadable(&error)) {
            let owned = changes.iter().map(|(key, it)| (store, Raw::from(*key), it.cloned()));
            self.changelog.extend(owned);
        }
        self.task.commit();
    }

    pub(super) fn restart(&mut self, plan: &Arc<Plan>, globals: &Arc<Globals>) {
        self.earlier_counts.push(self.task.counts());
        self.task = restored(plan, globals, self.subtopology.as_ref(), &self.changelog);
    }
}

fn restored(
    plan: &Arc<Plan>,
    globals: &Arc<Globals>,
    subtopology: Option<&Subtopology>,
    changelog: &[(StoreId, Raw, Option<Entry>)],
) -> Task {
    let mut task =
        Task::new(plan, globals, TaskConfig { keeps_late: true, ..TaskConfig::default() });
    if let Some(subtopology) = subtopology {
        task.restrict_to(subtopology);
    }
    for (store, key, entry) in changelog {
        let entry = entry.as_ref().map(|entry| (entry.time.max(0), &entry.value[..]));
        task.state_mut().store_mut(*store).restore(key, entry);
    }
    task.load_watermarks().unwrap_or_else(|error| unreadable(&error));
    task
}

/// The watermark of one partition of a subtopology.
#[derive(Debug)]
pub(super) struct DriverWatermark {
    pub(super) id: UpstreamTask,
    pub(super) subtopology: Subtopology,
    pub(super) tracker: WatermarkTracker,
}

/// Returns no watermarks unless the topology uses them. `task_counts` has a count per subtopology,
/// and `partitions` one for each topic with several partitions.
pub(super) fn watermarks(
    plan: &Plan,
    task_counts: &[i32],
    partitions: &BTreeMap<Topic, i32>,
) -> Vec<DriverWatermark> {
    let Some(idle_timeout_ms) = plan.idle_timeout_ms else { return Vec::new() };
    let all = plan.parts();
    let ids = task_counts.iter().enumerate().flat_map(|(subtopology, count)| {
        (0..*count).map(move |partition| UpstreamTask { subtopology, partition })
    });

    let watermark = |id: UpstreamTask| {
        let subtopology = all[id.subtopology].clone();
        let mut tracker = WatermarkTracker::new(idle_timeout_ms);
        for topic in &subtopology.topics {
            if id.partition >= partitions.get(topic).copied().unwrap_or(1) {
                continue;
            }
            if let Topic::External(_) = topic {
                tracker.add_input(topic_name(topic), 0);
            }
            for writer in ids.clone().filter(|it| all[it.subtopology].repartitions_to(topic, plan))
            {
                tracker.add_upstream(topic_name(topic), writer);
            }
        }
        DriverWatermark { id, subtopology, tracker }
    };
    ids.clone().map(watermark).collect()
}
