//! Passes the records of repartition topics between one worker's tasks in memory, so that all
//! results of an input record are in one transaction.

use super::held_rows::HeldRows;
use crate::application::topic_layout::{Layout, TaskId};
use crate::application::worker::ActiveTask;
use crate::task_state::{Destination, OutputRecord, Source, StateError};
use crate::topology_graph::Topic;
use keld_client::partition_for_key;
use keld_types::{PartitionIndex, TopicName};
use std::collections::BTreeMap;

/// The repartition topics, each after those that feed it.
#[derive(Debug)]
pub(super) struct Stages(Vec<Stage>);

#[derive(Debug)]
struct Stage {
    topic: TopicName,
    partitions: i32,
    subtopology: usize,
    readers: Vec<usize>,
    /// The records of one batch of input. It is empty between two calls.
    queue: Vec<OutputRecord>,
}

impl Stages {
    pub(super) fn new(layout: &Layout) -> Self {
        let mut stages = Vec::new();
        for (subtopology, reader) in layout.subtopologies.iter().enumerate() {
            for (topic, name, partitions) in &reader.topics {
                if let Topic::Repartition(_) = topic {
                    stages.push(Stage {
                        topic: name.clone(),
                        partitions: *partitions,
                        subtopology,
                        readers: layout.plan.readers_of(topic),
                        queue: Vec::new(),
                    });
                }
            }
        }
        // A source node is added after the operators that write its topic.
        stages.sort_by_key(|stage| stage.readers.first().copied());
        Self(stages)
    }

    pub(super) fn topics(&self) -> impl DoubleEndedIterator<Item = &TopicName> {
        self.0.iter().map(|stage| &stage.topic)
    }

    /// Runs the pending records of all `tasks` through the topology, and adds the results to `rows`.
    /// Returns the records for other topics, such as dead letters.
    pub(super) fn run(
        &mut self,
        layout: &Layout,
        tasks: &mut BTreeMap<TaskId, ActiveTask>,
        rows: &mut HeldRows,
        wall_ms: i64,
    ) -> Result<Vec<OutputRecord>, StateError> {
        let mut others = Vec::new();
        // `None` stands for the tasks that have processed input.
        for index in std::iter::once(None).chain((0..self.0.len()).map(Some)) {
            let stage = index.map(|index| &mut self.0[index]);
            let subtopology = stage.as_ref().map(|stage| stage.subtopology);
            if let Some(stage) = stage {
                if stage.queue.is_empty() {
                    continue;
                }
                stage.deliver(tasks, wall_ms)?;
            }

            let ran =
                tasks.iter_mut().filter(|(id, _)| subtopology.is_none_or(|it| it == id.place));
            for task in ran.filter_map(|(_, work)| work.task()) {
                task.flush_batches()?;
                for record in task.written().drain(..) {
                    let Destination::Sink(sink) = record.destination else {
                        others.push(record);
                        continue;
                    };
                    match self.0.iter_mut().find(|stage| stage.topic == layout.sinks[sink.0]) {
                        Some(stage) => stage.queue.push(record),
                        None => rows.add(record),
                    }
                }
            }
        }
        Ok(others)
    }
}

impl Stage {
    fn deliver(
        &mut self,
        tasks: &mut BTreeMap<TaskId, ActiveTask>,
        wall_ms: i64,
    ) -> Result<(), StateError> {
        for OutputRecord { key, value, timestamp, headers, .. } in std::mem::take(&mut self.queue) {
            // The producer's partitioner, by which the stored state is divided.
            let partition = key.as_deref().and_then(|key| partition_for_key(key, self.partitions));
            let partition = partition.map_or(0, PartitionIndex::get);
            let task = tasks.get_mut(&TaskId { place: self.subtopology, partition });
            let task = task.and_then(ActiveTask::task).expect("the worker runs all tasks");

            let topic = self.topic.clone();
            let source = Source { topic, partition, offset: -1, timestamp, key, value, headers };
            task.process(&self.readers, source, wall_ms)?;
        }
        Ok(())
    }
}
