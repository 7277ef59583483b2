//! Keeps the [`OffsetMetadata`] of each task's input partitions from one commit to the next.

use super::{Phase, Worker};
use crate::application::offset_metadata::OffsetMetadata;
use crate::topology_graph::Topic;
use keld_client::GroupOffset;
use keld_types::{Offset, TopicPartition};
use std::collections::BTreeMap;

impl Worker {
    /// Adds its metadata to each of the `offsets` that the open transaction commits.
    pub(super) fn with_metadata(
        &self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> BTreeMap<TopicPartition, GroupOffset> {
        let mut committed = BTreeMap::new();
        for (id, work) in &self.tasks {
            let Phase::Running(task, counted) = &work.phase else { continue };
            let subtopology = &self.process.layout.subtopologies[id.place];
            // The task's first partition in this commit takes all of its new counts.
            let mut late = task.counts().late - counted.late;
            let mut dead = task.counts().dead - counted.dead;

            for partition in work.inputs.partitions() {
                let Some(&offset) = offsets.get(partition) else { continue };
                let before = work.metadata.get(partition).cloned().unwrap_or_default();
                let input = subtopology.topics.iter().find(|(topic, name, _)| {
                    *name == partition.topic && matches!(topic, Topic::External(_))
                });
                let tracker = work.watermark.as_ref().map(|state| state.tracker());
                let metadata = OffsetMetadata {
                    endpoint: self.process.endpoint.get().cloned().unwrap_or_default(),
                    late: before.late + std::mem::take(&mut late),
                    dead: before.dead + std::mem::take(&mut dead),
                    first_partitions: before.first_partitions.or(input.map(|(.., count)| *count)),
                    time_limit: task.time_limit(&subtopology.part.stores),
                    watermarks: tracker.map(|it| it.values(&partition.topic)).unwrap_or_default(),
                };

                let leader_epoch = self.consumer.leader_epoch_before(partition, offset);
                let entry = GroupOffset { offset, leader_epoch, metadata: metadata.encode() };
                committed.insert(partition.clone(), entry);
            }
        }
        committed
    }

    /// Call once the transaction with `committed` has been committed.
    pub(super) fn note_committed(&mut self, committed: &BTreeMap<TopicPartition, GroupOffset>) {
        for (id, work) in &mut self.tasks {
            for partition in work.inputs.partitions() {
                if let Some(offset) = committed.get(partition) {
                    let metadata = OffsetMetadata::decode(&offset.metadata);
                    work.metadata.insert(partition.clone(), metadata);
                }
            }
            self.process.set_total_counts(*id, OffsetMetadata::total(work.metadata.values()));
        }
    }
}
