//! Sinks that choose topics and partitions, and repartition topics with their own partition count.

use crate::fixture::{StringNode, keyed, topic};
use keld_client::partition_for_key;
use keld_streams::{Topology, Windows};
use keld_types::TopicName;
use std::time::Duration;

fn routes(partitions: i32) -> Topology {
    let topology = Topology::new();
    let numbers = topology.stream::<String, String>("numbers");
    numbers.to_dynamic(|key, _| format!("for-{key}"));
    numbers.to_partitioned("placed", |_, number| number.parse().unwrap_or(0));

    let days = Windows::Tumbling { size: Duration::from_hours(24), grace: Duration::ZERO };
    let wide = numbers.repartition_into("wide", partitions).group_by_key();
    wide.windowed(days).count("days").to_stream().to_time_windowed("days");
    topology
}

#[test]
fn records_reach_the_chosen_topics_and_partitions() {
    let topics = [("numbers", 1), ("for-ann", 1), ("for-bob", 1), ("placed", 3), ("days", 7)];
    let node = StringNode::start(topics.map(|(name, count)| topic(name, count)).to_vec());
    let application = node.application("routes", routes(4)).expect("it starts");
    let numbers = [("ann", "1"), ("bob", "5"), ("not a name", "3")];
    node.produce(numbers.map(|(key, number)| keyed("numbers", key, number)));

    assert_eq!(node.read("for-ann", 1), ["1"]);
    assert_eq!(node.read("for-bob", 1), ["5"]);
    assert_eq!(node.read("routes-dead-letters", 1), ["3"]);
    for record in node.records("placed", 3) {
        let digit = i32::from(record.value.expect("a value")[0] - b'0');
        assert_eq!(record.partition.partition.get(), digit % 3);
    }
    for record in node.records("days", 3) {
        let bytes = record.key.expect("a key");
        let (key, start) = bytes.split_last_chunk::<8>().expect("a window");
        assert!(numbers.iter().any(|(known, _)| known.as_bytes() == key), "{bytes:?}");
        assert_eq!(i64::from_be_bytes(*start), record.timestamp / 86_400_000 * 86_400_000);
        assert_eq!(Some(record.partition.partition), partition_for_key(key, 7));
    }
    application.stop().expect("it stops");

    let wide = TopicName::new("routes-wide-repartition");
    let wide = node.run(|client| async move { client.topic(&wide, false).await });
    assert_eq!(wide.expect("metadata").partitions.len(), 4);
    let refused = node.application("routes", routes(5)).expect_err("a refusal").to_string();
    assert!(refused.contains("has 4 partitions, but `repartition_into` asks for 5"), "{refused}");
}

#[test]
fn a_missing_output_topic_stops_the_application() {
    let node = StringNode::start(vec![topic("numbers", 1)]);
    let mut settings = node.settings("missing").build().expect("valid settings");
    settings.client.retry_backoff = Duration::from_millis(2);
    let application = keld_streams::Application::start(routes(1), settings).expect("it starts");
    node.produce([keyed("numbers", "ann", "1")]);

    let error = node.failure(application).to_string();
    assert!(error.contains("output topic for-ann does not exist"), "{error}");
}
