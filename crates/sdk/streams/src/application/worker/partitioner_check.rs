//! Warns if the input of a table or join was not written with Java's default partitioner.
//!
//! Repartition topics and queries use that partitioner, so they would look for a key in the wrong
//! task. librdkafka's default is another one.

use crate::application::Event;
use crate::application::events::Listener;
use crate::application::topic_layout::{Layout, TaskId};
use crate::topology_graph::Topic;
use keld_client::{ConsumerRecord, partition_for_key};

/// How many keys of a partition are checked after its task starts. Another hash agrees on at most
/// half of all keys.
const SAMPLE_KEYS: u32 = 1000;

/// The check of one input partition.
#[derive(Debug, Default)]
pub(super) struct PartitionerCheck {
    partitions: i32,
    keys_left: u32,
}

impl PartitionerCheck {
    pub(super) fn new(layout: &Layout, task: TaskId, topic: &Topic) -> Self {
        let subtopology = &layout.subtopologies[task.place];
        let has_table = subtopology.part.stores.iter().any(|store| layout.is_table(*store));
        let is_checked = (has_table || subtopology.topics.len() > 1)
            && matches!(topic, Topic::External(_))
            && layout.plan.is_keyed(topic);
        match is_checked {
            true => Self { partitions: subtopology.key_partitions, keys_left: SAMPLE_KEYS },
            false => Self::default(),
        }
    }

    pub(super) fn check(&mut self, record: &ConsumerRecord, listener: &Listener) {
        let Some(key) = record.key.as_ref().filter(|_| self.keys_left > 0) else { return };
        self.keys_left -= 1;
        if partition_for_key(key, self.partitions) == Some(record.partition.partition) {
            return;
        }

        self.keys_left = 0;
        let partition = record.partition.clone();
        tracing::warn!(
            %partition,
            offset = %record.offset,
            "a key is not where Java's default partitioner puts it, so joins and queries can miss \
             it: set `partitioner=murmur2_random` in librdkafka, or repartition the input"
        );
        listener.notify(&Event::UnexpectedPartitioner { partition });
    }
}
