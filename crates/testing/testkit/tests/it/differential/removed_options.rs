//! A topic from Kafka 3.x that still has options which Kafka 4.0 removed.

use super::configs::{SET, TOPIC, change, describe};
use super::topics::{create, topic};
use keld_record::{BatchBuilder, Compression, batches};
use keld_testkit::{Broker, NodeOptions, TestNode, ask, eventually, now_ms};
use keld_types::ErrorCode;
use std::fs;

const REMOVED: [(&str, &str); 2] =
    [("message.format.version", "2.8"), ("message.timestamp.difference.max.ms", "60000")];

/// The operation of IncrementalAlterConfigs that deletes a value.
const DELETE: i8 = 1;

/// Encodes the `ConfigRecord` that sets an option of `topic`.
fn config_record(topic: &str, name: &str, value: &str) -> Vec<u8> {
    // The frame version, the record type, its version and the resource type.
    let mut bytes = vec![1, 4, 0, 2];
    for text in [topic, name, value] {
        bytes.push(u8::try_from(text.len() + 1).expect("a short string"));
        bytes.extend(text.as_bytes());
    }
    // No tagged fields.
    bytes.push(0);
    bytes
}

/// Appends records to a stopped node's metadata log that give `topics` the configs that Kafka 4.0
/// removed. They cannot be set with a request, because only Kafka 3.x accepts them.
fn store_removed_options(node: &TestNode, topics: &[&str]) {
    let path = node.log_dir().join("__cluster_metadata-0/00000000000000000000.log");
    let stored = fs::read(&path).expect("the metadata log");
    let stored: Vec<_> = batches(stored.into()).map_while(Result::ok).collect();
    let last = stored.last().expect("a batch").header();
    let mut batch = BatchBuilder::new(Compression::None)
        .base_offset(last.next_offset())
        .leader_epoch(last.partition_leader_epoch);
    // Kafka refuses a metadata batch whose records have different timestamps.
    let timestamp = now_ms();
    for topic in topics {
        for (name, value) in REMOVED {
            let record = config_record(topic, name, value);
            batch.append(timestamp, None, Some(&record), &[]).expect("it fits");
        }
    }
    let mut log: Vec<u8> = stored.iter().flat_map(|batch| batch.bytes().to_vec()).collect();
    log.extend(batch.finish().expect("a batch"));
    fs::write(path, log).expect("written");
}

/// Sends three different config changes for `topic`, and returns the error code of each.
fn alter(node: &TestNode, topic: &str) -> [ErrorCode; 3] {
    let await_retention = |expected: &str| {
        eventually("the topic has its retention", || {
            let request = describe(TOPIC, topic, Some(&["retention.ms"]));
            let found = ask(&node.bootstrap(), request).map_err(|error| error.to_string())?;
            let value = found.results[0].configs.first().and_then(|it| it.value.as_deref());
            if value == Some(expected) { Ok(()) } else { Err(format!("{found:?}")) }
        });
    };
    await_retention("-1");
    let [(first, _), (second, _)] = REMOVED;
    let codes =
        [("retention.ms", SET, Some("5000")), (first, SET, Some("3.0")), (second, DELETE, None)]
            .map(|one| {
                let response = ask(&node.bootstrap(), change(TOPIC, topic, &[one]));
                response.expect("a response").responses[0].error_code
            });
    await_retention("5000");
    codes
}

#[test]
fn a_topic_with_removed_options_is_altered_as_in_kafka() {
    let mut node = TestNode::started(Broker::Keld, NodeOptions::default()).expect("a node");
    let topics = ["for-keld", "for-kafka"];
    let created = ask(&node.bootstrap(), create(topics.map(|name| topic(name, 1)).into()));
    assert!(created.expect("a response").topics.iter().all(|topic| topic.error_code.is_none()));
    node.kill();
    store_removed_options(&node, &topics);

    node.start().expect("started");
    let ours = alter(&node, "for-keld");
    assert_eq!(ours, [ErrorCode::NONE, ErrorCode::INVALID_CONFIG, ErrorCode::NONE]);
    node.stop().expect("a clean stop");
    let node = node.taken_over_by(Broker::Kafka).expect("taken over");
    assert_eq!(alter(&node, "for-kafka"), ours);
}
