//! Test helpers: a node, and clients that produce input and read output.

use bytes::Bytes;
use keld_client::{
    Admin, Client, ClientConfig, Consumer, ConsumerConfig, ConsumerRecord, NewTopic, OffsetReset,
    Producer, ProducerConfig, ProducerRecord, parse_addresses,
};
use keld_env::Env;
use keld_streams::Updates;
use keld_testkit::{Broker, NodeOptions, TestNode, now_ms};
use keld_types::{GroupId, IsolationLevel, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a test waits for the expected records to arrive.
pub(crate) const RECORD_TIMEOUT: Duration = Duration::from_secs(90);

/// The random seed. `KELD_TEST_SEED` repeats a run.
pub(crate) fn seed() -> u64 {
    let seed = std::env::var("KELD_TEST_SEED")
        .map_or_else(|_| now_ms(), |seed| seed.parse().expect("a number"));
    println!("KELD_TEST_SEED={seed}");
    seed.cast_unsigned()
}

pub(crate) async fn connect(env: Env, bootstrap: String) -> Client {
    let config = ClientConfig::new(parse_addresses(&bootstrap).expect("an address"));
    Client::connect(env, config).await.expect("the node answers")
}

/// Broker settings for tests, with which the cluster detects a failed application instance quickly.
pub(crate) const FAST_FAILURE_DETECTION: [(&str, &str); 9] = [
    ("group.min.session.timeout.ms", "500"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "200"),
    ("group.streams.min.session.timeout.ms", "500"),
    ("group.streams.session.timeout.ms", "1000"),
    ("group.streams.min.heartbeat.interval.ms", "100"),
    ("group.streams.heartbeat.interval.ms", "200"),
    ("group.streams.assignment.interval.ms", "100"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.num.standby.replicas", "1"),
];

pub(crate) fn start_node() -> TestNode {
    start_node_of(Broker::under_test())
}

pub(crate) fn start_node_of(broker: Broker) -> TestNode {
    let options = FAST_FAILURE_DETECTION
        .iter()
        .fold(NodeOptions::default(), |options, (name, value)| options.with(name, value));
    TestNode::started(broker, options).unwrap_or_else(|error| panic!("{error:#}"))
}

pub(crate) async fn topics(client: &Client, wanted: &[(&str, i32)]) {
    let new =
        |(name, count): &(&str, i32)| NewTopic::new(TopicName::new(*name)).with_partitions(*count);
    let wanted: Vec<NewTopic> = wanted.iter().map(new).collect();
    let made = Admin::new(client.clone()).create_topics(&wanted, false).await;
    assert!(made.expect("an answer").values().all(Result::is_ok));
}

pub(crate) fn reader(client: &Client, topic: &str) -> Consumer {
    let config = ConsumerConfig {
        group: Some(GroupId::new(format!("readers-of-{topic}-{}", now_ms()))),
        isolation: IsolationLevel::ReadCommitted,
        offset_reset: OffsetReset::Earliest,
        ..ConsumerConfig::default()
    };
    let mut consumer = Consumer::new(client, config).expect("good settings");
    consumer.subscribe([TopicName::new(topic)]).expect("it has a group");
    consumer
}

/// Waits for the next records.
async fn next(consumer: &mut Consumer) -> Vec<ConsumerRecord> {
    let records = consumer.poll(RECORD_TIMEOUT).await.expect("readable");
    assert!(!records.is_empty(), "no record has come for {RECORD_TIMEOUT:?}");
    records
}

/// Reads `count` values from a topic and returns them sorted.
pub(crate) async fn read_all(client: &Client, topic: &str, count: usize) -> Vec<String> {
    let mut consumer = reader(client, topic);
    let mut values = Vec::new();
    while values.len() < count {
        let records = next(&mut consumer).await.into_iter();
        let value = |value: Bytes| String::from_utf8(value.to_vec()).expect("text");
        values.extend(records.map(|record| record.value.map(value).unwrap_or_default()));
    }
    consumer.close(RECORD_TIMEOUT).await.expect("leaves");
    values.sort_unstable();
    values
}

pub(crate) async fn write(client: &Client, topic: &str, records: &[(&str, &[u8])]) {
    let producer = Producer::new(client, ProducerConfig::default()).expect("good settings");
    for (key, value) in records {
        let record = ProducerRecord::new(TopicName::new(topic), value.to_vec());
        producer.send(record.with_key(key.to_string())).await.expect("taken");
    }
    producer.close(Duration::from_secs(30)).await.expect("written");
}

/// Produces `count` lines of two words each to `topic`, as input for the word count application.
/// Adds each word to the expected counts in `written`.
pub(crate) async fn write_lines(
    client: &Client,
    topic: &str,
    (round, count): (u64, u64),
    written: &mut BTreeMap<String, u64>,
) {
    let producer = Producer::new(client, ProducerConfig::default()).expect("good settings");
    for number in 0..count {
        let words = [number % 17, (number + round) % 5].map(|number| format!("word-{number}"));
        let record = ProducerRecord::new(TopicName::new(topic), words.join(" "));
        producer.send(record).await.expect("taken");
        for word in words {
            *written.entry(word).or_default() += 1;
        }
    }
    producer.close(RECORD_TIMEOUT).await.expect("written");
}

/// Consumes the output of the word count application into `counted`, until the counts of all words
/// sum to `total`. Asserts that each update increases its word's count by exactly one.
pub(crate) async fn read_on(
    consumer: &mut Consumer,
    counted: &mut BTreeMap<String, u64>,
    total: u64,
) {
    read_updates(consumer, counted, total, Updates::Each).await;
}

/// Consumes the word count's output like `read_on`, and returns the number of records read. With
/// [`Updates::Last`], an update may increase a count by more than one.
pub(crate) async fn read_updates(
    consumer: &mut Consumer,
    counted: &mut BTreeMap<String, u64>,
    total: u64,
    updates: Updates,
) -> u64 {
    let mut records = 0;
    while counted.values().sum::<u64>() < total {
        for record in next(consumer).await {
            let word = String::from_utf8(record.key.expect("a key").to_vec()).expect("text");
            let count = record.value.expect("a value")[..].try_into().map(u64::from_be_bytes);
            let count = count.expect("eight bytes");
            let before = counted.insert(word.clone(), count).unwrap_or_default();
            match updates {
                Updates::Each => assert_eq!(count, before + 1, "{word}"),
                Updates::Last => assert!(count > before, "{word}: {count} after {before}"),
            }
            records += 1;
        }
    }
    records
}
