//! Stops a join of topics whose producers have put equal keys into different partitions.
//!
//! Repartition topics and queries use Java's default partitioner, and librdkafka's default is another
//! one. Two topics with the same partitioner join correctly, whichever it is, so a key in an
//! unexpected partition alone causes only a warning.

use super::{Worker, WorkerError};
use crate::application::events::Listener;
use crate::application::topic_layout::{Layout, TaskId};
use crate::application::{ApplicationError, Event};
use crate::topology_graph::Topic;
use bytes::Bytes;
use keld_client::{Client, ClientError, ConsumerRecord, SharedLog, partition_for_key};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// How many keys of a partition are checked after its task starts. Another hash agrees on at most
/// half of all keys.
const CHECKED_KEYS: u32 = 1000;

/// With this many keys in the expected partitions, a topic has Java's partitioner, except once in a
/// million.
const CONCLUSIVE_KEYS: usize = 20;

/// A sample has the keys of each partition's newest offsets, from one fetch.
const SAMPLE_OFFSETS: i64 = 100;
const SAMPLE_BYTES: i32 = 256 << 10;

/// The partition of each of a topic's sampled keys.
pub(super) type KeySample = BTreeMap<Bytes, PartitionIndex>;

/// The check of one input partition.
#[derive(Debug, Default)]
pub(super) struct PartitionerCheck {
    partitions: i32,
    keys_left: u32,
    /// The first key, or the first unexpected one, until it has been compared with the other inputs.
    uncompared: Option<Bytes>,
}

impl PartitionerCheck {
    pub(super) fn new(layout: &Layout, task: TaskId, topic: &Topic) -> Self {
        let subtopology = &layout.subtopologies[task.place];
        let has_table = subtopology.part.stores.iter().any(|store| layout.is_table(*store));
        let partitions = subtopology.key_partitions;
        let is_checked = (has_table || subtopology.topics.len() > 1)
            && partitions > 1
            && matches!(topic, Topic::External(_))
            && layout.plan.is_keyed(topic);
        Self { partitions, keys_left: if is_checked { CHECKED_KEYS } else { 0 }, uncompared: None }
    }

    pub(super) fn check(&mut self, record: &ConsumerRecord, listener: &Listener) {
        let Some(key) = record.key.as_ref().filter(|_| self.keys_left > 0) else { return };
        let is_expected =
            partition_for_key(key, self.partitions) == Some(record.partition.partition);
        if self.keys_left == CHECKED_KEYS || !is_expected {
            self.uncompared = Some(Bytes::copy_from_slice(key));
        }
        self.keys_left -= 1;
        if is_expected {
            return;
        }

        self.keys_left = 0;
        let partition = record.partition.clone();
        tracing::warn!(
            %partition,
            offset = %record.offset,
            "a key is not where Java's default partitioner puts it, so interactive queries can miss \
             it: set `partitioner=murmur2_random` in librdkafka, or repartition the input"
        );
        listener.notify(&Event::UnexpectedPartitioner { partition });
    }
}

impl Worker {
    /// Fails if the records that were just queued show that a join would miss their partners.
    pub(super) async fn compare_partitioners(&mut self) -> Result<(), WorkerError> {
        let mut keys = Vec::new();
        for (id, work) in &mut self.tasks {
            for input in work.inputs.iter_mut() {
                let key = input.partitioner.uncompared.take();
                keys.extend(key.map(|key| (id.place, input.partition.clone(), key)));
            }
        }
        if keys.is_empty() {
            return Ok(());
        }

        let (layout, samples) = (&self.process.layout, &mut self.key_samples);
        samples.retain(|_, sample| sample.len() >= CONCLUSIVE_KEYS);
        for (place, partition, key) in keys {
            let subtopology = &layout.subtopologies[place];
            let (own, count) = (&partition.topic, subtopology.key_partitions);
            let topic = Topic::External(own.to_string());
            for (other, name, _) in &subtopology.topics {
                if !layout.plan.are_joined(&topic, other) {
                    continue;
                }
                let is_external = matches!(other, Topic::External(_));
                for sampled in std::iter::once(own).chain(is_external.then_some(name)) {
                    if !samples.contains_key(sampled) {
                        samples
                            .insert(sampled.clone(), sample(&self.client, sampled, count).await?);
                    }
                }

                samples.entry(own.clone()).or_default().insert(key.clone(), partition.partition);
                let (ours, theirs) = (samples.get(own), samples.get(name));
                if differs(ours, theirs, count) {
                    return Err(mismatch(own, name, &layout.reset_advice));
                }
                if differs(theirs, ours, count) {
                    return Err(mismatch(name, own, &layout.reset_advice));
                }
            }
        }
        Ok(())
    }
}

/// Whether `one` topic lacks Java's partitioner and does not have that of the `other`. `None` is a
/// repartition topic.
fn differs(one: Option<&KeySample>, other: Option<&KeySample>, count: i32) -> bool {
    let is_expected = |(key, partition): (&Bytes, &PartitionIndex)| {
        partition_for_key(key, count) == Some(*partition)
    };
    let Some(one) = one else { return false };
    let mut unexpected = one.iter().filter(|entry| !is_expected(*entry)).peekable();
    let Some(other) = other else { return unexpected.peek().is_some() };

    let is_default = other.len() >= CONCLUSIVE_KEYS && other.iter().all(is_expected);
    unexpected
        .any(|(key, partition)| is_default || other.get(key).is_some_and(|it| it != partition))
}

fn mismatch(unexpected: &TopicName, other: &TopicName, reset_advice: &str) -> WorkerError {
    WorkerError::Fatal(ApplicationError::Topics(format!(
        "topics {unexpected} and {other} are joined by key, but have different partitioners: read \
         {unexpected} as a stream with `.repartition(..)`, or write it with Java's default \
         partitioner (`partitioner=murmur2_random` in librdkafka). To start over, {reset_advice}"
    )))
}

async fn sample(client: &Client, topic: &TopicName, count: i32) -> Result<KeySample, ClientError> {
    let mut sample = KeySample::new();
    for index in (0..count).map(PartitionIndex::new) {
        let partition = TopicPartition::new(topic.clone(), index);
        let log = SharedLog::sharing(client, partition, SAMPLE_BYTES);
        let end = log.end().await?;
        let start = log.start().await?.max(Offset::new(end.get() - SAMPLE_OFFSETS));
        if start < end {
            let records = log.read(start, Duration::ZERO).await?.records;
            let keys = records.iter().filter_map(|record| record.key.as_deref());
            sample.extend(keys.map(|key| (Bytes::copy_from_slice(key), index)));
        }
    }
    Ok(sample)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(numbers: std::ops::Range<u8>, shift: i32) -> KeySample {
        let placed = numbers.map(|number| {
            let usual = partition_for_key(&[number], 3).expect("a partition").get();
            (Bytes::from(vec![number]), PartitionIndex::new((usual + shift) % 3))
        });
        placed.collect()
    }

    #[test]
    fn only_proof_of_two_partitioners_stops_a_join() {
        let shifted = keys(0..5, 1);
        let differs_from = |other: Option<KeySample>| differs(Some(&shifted), other.as_ref(), 3);
        assert!(differs_from(None));
        assert!(differs_from(Some(keys(4..5, 0))), "one key in two partitions");
        assert!(differs_from(Some(keys(4..5, 2))), "two other partitioners");
        assert!(differs_from(Some(keys(10..30, 0))), "enough other keys");

        assert!(!differs_from(Some(keys(10..12, 0))), "these can agree by chance");
        assert!(!differs_from(Some(keys(0..30, 1))), "the same partitioner");
        assert!(!differs(Some(&keys(0..30, 0)), None, 3));
    }
}
