//! Partitions as requests and answers name them.

use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};

/// What became of a marker in each partition.
pub(crate) type Written = Vec<(TopicPartition, ErrorCode)>;

/// Partitions of one topic each, in the order in which the topics come first.
pub(super) fn by_topic(partitions: &[TopicPartition]) -> Vec<(&TopicName, Vec<i32>)> {
    let mut topics: Vec<(&TopicName, Vec<i32>)> = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        match topics.last_mut() {
            Some((known, indexes)) if *known == topic => indexes.push(partition.get()),
            _another => topics.push((topic, vec![partition.get()])),
        }
    }
    topics
}

/// The partition of a topic in an answer.
pub(super) fn partition_of(topic: &str, index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index))
}
