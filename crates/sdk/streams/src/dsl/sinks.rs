//! Sinks that choose the topic, the partition or the key bytes of each record.

use super::stream::Stream;
use crate::record_forwarding::{Record, catch_panic};
use crate::serdes::{Data, Field, encode};
use crate::task_state::{Destination, Failure, Partitioning};
use crate::topology_graph::Topic;
use crate::window::Windowed;
use bytes::Bytes;
use keld_types::TopicName;

impl<K: Field, V: Field> Stream<'_, K, V> {
    /// Writes each record to the topic that `topic_of` returns. The application stops if that topic
    /// does not exist, and the record fails if the name is invalid.
    pub fn to_dynamic(&self, topic_of: impl Fn(&K, &V) -> String + Send + Sync + 'static) {
        let node = self.topology.step("to a topic per record", &[self.node]);
        self.topology.plan().has_dynamic_sinks = true;
        self.attach(move |state, Record { key, value, timestamp }| {
            let topic = catch_panic(|| topic_of(key, value))?.parse::<TopicName>();
            let topic = topic.map_err(|error| Failure::Record(format!("output topic: {error}")))?;

            let route = (Destination::Named(topic), Partitioning::ByKey);
            state.write(route, key, value, timestamp)?;
            state.count_step(node.0);
            Ok(())
        });
    }

    /// Like [`to`](Self::to), with a partitioner. A record goes to the partition that `partition_of`
    /// returns, modulo the partition count, so it can return a hash.
    pub fn to_partitioned(
        &self,
        topic: &str,
        partition_of: impl Fn(&K, &V) -> u32 + Send + Sync + 'static,
    ) {
        let sink = self.topology.sink(Topic::External(topic.to_owned()), self.node);
        let node = self.topology.plan().sinks[sink.0].1;
        self.attach(move |state, Record { key, value, timestamp }| {
            let partitioning = Partitioning::Modulo(catch_panic(|| partition_of(key, value))?);

            let route = (Destination::Sink(sink), partitioning);
            state.write(route, key, value, timestamp)?;
            state.count_step(node.0);
            Ok(())
        });
    }
}

impl<K: Data, V: Field> Stream<'_, Windowed<K>, V> {
    /// Like [`to`](Self::to), in the format of Kafka Streams' `TimeWindowedSerializer`: the key,
    /// then the window's start. The key without its window chooses the partition.
    pub fn to_time_windowed(&self, topic: &str) {
        let sink = self.topology.sink(Topic::External(topic.to_owned()), self.node);
        let node = self.topology.plan().sinks[sink.0].1;
        self.attach(move |state, Record { key, value, timestamp }| {
            let mut bytes = encode(&key.key)?;
            bytes.extend_from_slice(&key.window.start.to_be_bytes());

            let route = (Destination::Sink(sink), Partitioning::WithoutWindowStart);
            state.write(route, &Bytes::from(bytes), value, timestamp)?;
            state.count_step(node.0);
            Ok(())
        });
    }
}
