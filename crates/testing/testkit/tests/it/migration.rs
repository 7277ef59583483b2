//! In-place migration: Keld starts on Apache Kafka's data directory and vice versa, after a clean
//! shutdown and after `kill -9`.

mod journal_recovery;
pub(crate) mod simulated_streams_member;

use crate::support::{content, numbered, offsets, produce, read, records, start, unique};
use keld_testkit::{Broker, Client, Driver, NodeOptions, TestNode, ask, eventually, now_ms, setup};
use keld_wire::messages::ApiVersionsRequest;
use serde_json::{Value, json};
use simulated_streams_member::Worker;
use std::fs;
use std::io::Write as _;
use std::process::Command;

/// How a node is stopped before the other implementation, Kafka or Keld, takes over its data
/// directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    Stopped,
    Killed,
}

#[test]
fn data_migrates_from_kafka_to_keld_and_back_after_a_clean_shutdown() {
    move_from(Broker::Kafka, End::Stopped);
}

#[test]
fn keld_takes_over_from_a_killed_older_kafka_under_load() {
    move_from(Broker::OlderKafka, End::Killed);
}

#[test]
fn data_migrates_from_keld_to_kafka_and_back_after_a_clean_shutdown() {
    move_from(Broker::Keld, End::Stopped);
}

#[test]
fn kafka_takes_over_from_a_killed_keld_under_load() {
    move_from(Broker::Keld, End::Killed);
}

/// The cluster state that must survive each migration between Kafka and Keld.
struct World {
    topic: String,
    configured: String,
    group: String,
    written: Vec<Value>,
    ids: Vec<Value>,
    was_killed: bool,
}

/// Tests migrating a node from the implementation `first` (Kafka or Keld) to the other one and
/// back.
fn move_from(first: Broker, end: End) {
    let (first, second) = match first {
        Broker::Keld => (Broker::under_test(), Broker::Kafka),
        kafka => (kafka, Broker::under_test()),
    };
    let options = NodeOptions::default()
        .with("log.segment.bytes", "1048576")
        .with("group.streams.initial.rebalance.delay.ms", "0");
    let mut node = TestNode::started(first, options).unwrap_or_else(|e| panic!("start: {e:#}"));
    let mut driver = start(Client::Java, &node.bootstrap());
    let mut world = fill(&mut driver);
    world.was_killed = end == End::Killed;
    // The older Kafka does not support the protocol version that `Worker` uses.
    let worker = (first != Broker::OlderKafka)
        .then(|| Worker::joined(&node, &unique("moved-application"), &world.topic));
    let acknowledged = match end {
        End::Stopped => {
            node.stop().expect("a clean stop");
            None
        }
        End::Killed => Some(kill_under_load(&mut node, &mut driver)),
    };
    drop(driver);
    if let Some((topic, _)) = acknowledged.as_ref().filter(|_| first == Broker::Keld) {
        end_in_zeros(&node, topic);
    }

    let mut node = node.taken_over_by(second).unwrap_or_else(|e| panic!("take over: {e:#}"));
    let mut driver = start(Client::Java, &node.bootstrap());
    check(&mut driver, &world);
    worker.iter().for_each(|worker| worker.goes_on(&node));
    if let Some((topic, sent)) = &acknowledged {
        let end = driver.call("offset", json!({ "topic": topic, "partition": 0, "at": "latest" }));
        let end = usize::try_from(end.as_i64().unwrap_or(0)).expect("an offset");
        assert!(end >= sent.len(), "{} acknowledged, {end} found", sent.len());
        let found = read(&mut driver, topic, 0, json!({ "at": "earliest" }), end);
        for (found, sent) in found.iter().zip(sent) {
            assert_eq!(found["value"], sent["value"]);
        }
    }
    change(&mut driver, &mut world);
    node.stop().expect("a clean stop");
    drop(driver);

    let mut node = node.taken_over_by(first).unwrap_or_else(|e| panic!("take back: {e:#}"));
    let mut driver = start(Client::Java, &node.bootstrap());
    check(&mut driver, &world);
    worker.iter().for_each(|worker| worker.goes_on(&node));
    node.stop().expect("a clean stop");
}

/// Creates the data that must survive the migration: topics, topic configs, records in every
/// compression codec, and committed offsets.
fn fill(driver: &mut Driver) -> World {
    let (topic, configured, group) = (unique("moved"), unique("configured"), unique("moved-group"));
    driver.call("create_topic", json!({ "topic": topic, "partitions": 3 }));
    let configs = json!({ "retention.ms": "987654321", "cleanup.policy": "compact" });
    driver
        .call("create_topic", json!({ "topic": configured, "partitions": 1, "configs": configs }));
    let deleted = unique("deleted");
    driver.call("create_topic", json!({ "topic": deleted, "partitions": 1 }));
    driver.call("delete_topic", json!({ "topic": deleted }));
    let mut written = Vec::new();
    for codec in keld_testkit::CODECS {
        let records = records(Client::Java);
        driver.call(
            "produce",
            json!({ "topic": topic, "partition": 1, "codec": codec, "idempotent": true, "records": records }),
        );
        written.extend(records.iter().map(content));
    }
    // More than a segment, so that several files move.
    let large: Vec<Value> = (0..400)
        .map(|index| json!({ "key": "6b", "value": format!("{index:04x}").repeat(2000), "headers": [] }))
        .collect();
    produce(driver, &topic, 0, &large);
    produce(driver, &configured, 0, &numbered(20, "compacted"));
    driver.call("delete_records", json!({ "topic": topic, "partition": 0, "offset": 100 }));
    let mut world = World { topic, configured, group, written, ids: Vec::new(), was_killed: false };
    let alter = json!({ "group": world.group, "topic": world.topic, "partition": 1, "offset": 4 });
    driver.call("alter_offset", alter);
    world.ids = ids(driver, &world);
    world
}

fn ids(driver: &mut Driver, world: &World) -> Vec<Value> {
    [&world.topic, &world.configured]
        .iter()
        .map(|topic| driver.call("describe_topic", json!({ "topic": topic })))
        .collect()
}

/// Kills the node while a producer is writing. Returns the topic and the records that were
/// acknowledged before the kill.
#[expect(clippy::disallowed_methods, reason = "the load runs beside the test, on real nodes")]
fn kill_under_load(node: &mut TestNode, driver: &mut Driver) -> (String, Vec<Value>) {
    let topic = unique("load");
    driver.call("create_topic", json!({ "topic": topic, "partitions": 1 }));
    let mut loader = start(Client::FranzGo, &node.bootstrap());
    let loaded = topic.clone();
    let load = std::thread::spawn(move || {
        let mut sent = Vec::new();
        for round in 0.. {
            let records = numbered(50, &format!("round-{round}"));
            let request = json!({ "topic": loaded, "idempotent": true, "records": records });
            match loader.try_call("produce", request) {
                Ok(_) => sent.extend(records),
                Err(_) => break,
            }
        }
        sent
    });
    eventually("the load has run", || {
        let end = driver.call("offset", json!({ "topic": topic, "partition": 0, "at": "latest" }));
        if end.as_i64() >= Some(300) { Ok(()) } else { Err(end) }
    });
    node.kill();
    let sent = load.join().expect("the load ends");
    assert!(sent.len() >= 250, "only {} acknowledged", sent.len());
    (topic, sent)
}

/// Appends zeros to the topic's active log segment. A busy Keld node that used on-disk format
/// version 2 could leave its segments in this state.
fn end_in_zeros(node: &TestNode, topic: &str) {
    let files = fs::read_dir(node.log_dir().join(format!("{topic}-0"))).expect("the partition");
    let paths = files.map(|file| file.expect("a file").path());
    let active = paths.filter(|path| path.extension().is_some_and(|it| it == "log")).max();
    let mut file =
        fs::File::options().append(true).open(active.expect("a segment")).expect("opens");
    file.write_all(&vec![0; 256 << 10]).expect("writes");
}

/// Asserts that the topics, configs, records and committed offsets in `world` have survived the
/// migration.
fn check(driver: &mut Driver, world: &World) {
    let cluster = driver.call("cluster", json!({}));
    assert_eq!(cluster["cluster_id"], keld_testkit::CLUSTER_ID);
    assert_eq!(ids(driver, world), world.ids, "topic ids");
    let topics = driver.call("topics", json!({}));
    let names: Vec<&str> =
        topics.as_array().expect("names").iter().filter_map(Value::as_str).collect();
    assert!(!names.iter().any(|name| name.starts_with("deleted")), "{names:?}");
    let configs = driver.call("describe_configs", json!({ "topic": world.configured }));
    assert_eq!(configs["retention.ms"], "987654321");
    assert_eq!(configs["cleanup.policy"], "compact");

    let found = read(driver, &world.topic, 1, json!({ "at": "earliest" }), world.written.len());
    let found: Vec<Value> = found.iter().map(content).collect();
    assert_eq!(found, world.written, "records with timestamps and headers");
    let at = |driver: &mut Driver, partition: i32, at: Value| {
        driver.call("offset", json!({ "topic": world.topic, "partition": partition, "at": at }))
    };
    let earliest = at(driver, 0, json!("earliest"));
    // The start of a log is checkpointed once a minute and at a clean stop.
    assert!(earliest == 100 || world.was_killed && earliest == 0, "{earliest}");
    assert_eq!(at(driver, 0, json!("latest")), 400);
    assert_eq!(at(driver, 1, json!(crate::support::TIMESTAMP + 1500)), 1);
    assert_eq!(at(driver, 0, json!(now_ms() + 3_600_000)), -1);
    let large = read(driver, &world.topic, 0, json!({ "offset": 399 }), 1);
    assert_eq!(large[0]["value"], format!("{:04x}", 399).repeat(2000));

    let place = json!({ "group": world.group, "topic": world.topic, "partition": 1 });
    let committed =
        eventually("the group's offset is loaded", || driver.try_call("committed", place.clone()));
    assert_eq!(committed, 4);
    let groups = driver.call("groups", json!({}));
    assert!(groups.as_array().expect("groups").contains(&json!(world.group)), "{groups}");
}

/// Checks that a migrated node appends new records at the previous end offset, and that other
/// operations still work.
fn change(driver: &mut Driver, world: &mut World) {
    let more = records(Client::Java);
    let done = driver.call(
        "produce",
        json!({ "topic": world.topic, "partition": 1, "idempotent": true, "codec": "zstd", "records": more }),
    );
    let base = i64::try_from(world.written.len()).expect("few records");
    assert_eq!(offsets(&done)[0], base);
    world.written.extend(more.iter().map(content));
    let added = unique("added");
    driver.call("create_topic", json!({ "topic": added, "partitions": 1 }));
    assert_eq!(produce(driver, &added, 0, &numbered(3, "added")), [0, 1, 2]);
}

/// Idempotent producer state survives the migration, so a resent batch is detected as a duplicate.
#[test]
fn idempotent_producer_state_survives_the_migration() {
    for (first, second) in
        [(Broker::Kafka, Broker::under_test()), (Broker::under_test(), Broker::Kafka)]
    {
        let mut node = TestNode::started(first, NodeOptions::default())
            .unwrap_or_else(|e| panic!("start: {e:#}"));
        let mut driver = start(Client::Java, &node.bootstrap());
        let topic = unique("sequenced");
        driver.call("create_topic", json!({ "topic": topic, "partitions": 1 }));
        let batch = |sequence: i32| crate::raw_requests::idempotent_batch(77, sequence);
        let send = |node: &TestNode, sequence: i32| {
            crate::raw_requests::produce_first(&node.bootstrap(), &topic, &batch(sequence))
        };
        assert_eq!(send(&node, 0), (0, 0));
        assert_eq!(send(&node, 1), (0, 1));
        node.stop().expect("a clean stop");
        drop(driver);
        let node = node.taken_over_by(second).unwrap_or_else(|e| panic!("take over: {e:#}"));
        assert_eq!(send(&node, 1), (0, 1), "a batch sent again has its old offset");
        assert_eq!(send(&node, 2), (0, 2));
        let (out_of_order, _) = send(&node, 9);
        assert_eq!(out_of_order, 45, "a gap is out of order");
    }
}

/// Kafka and Keld each start on a directory that the other formatted.
#[test]
fn keld_and_kafka_start_on_a_directory_formatted_by_the_other() {
    for (first, second) in
        [(Broker::Kafka, Broker::under_test()), (Broker::under_test(), Broker::Kafka)]
    {
        let node = TestNode::formatted(first, NodeOptions::default())
            .unwrap_or_else(|e| panic!("format: {e:#}"));
        let mut node = node.taken_over_by(second).unwrap_or_else(|e| panic!("take over: {e:#}"));
        let meta = fs::read_to_string(node.log_dir().join("meta.properties")).expect("a file");
        assert!(meta.contains(keld_testkit::CLUSTER_ID), "{meta}");
        let mut driver = start(Client::ConfluentPython, &node.bootstrap());
        let topic = unique("formatted");
        driver.call("create_topic", json!({ "topic": topic, "partitions": 1 }));
        assert_eq!(produce(&mut driver, &topic, 0, &numbered(1, "x")), [0]);
        node.stop().expect("a clean stop");
    }
}

/// The finalized level of a feature in the node's cluster.
fn finalized(node: &TestNode, name: &str) -> i16 {
    let hello = ApiVersionsRequest {
        client_software_name: "keld-test".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let told = ask(&node.bootstrap(), hello).unwrap_or_else(|e| panic!("ApiVersions: {e:#}"));
    let found = told.finalized_features.iter().find(|feature| &*feature.name == name);
    found.map_or(0, |feature| feature.max_version_level)
}

/// Tests that a data directory from an older Kafka release keeps its metadata version until the
/// operator upgrades it.
#[test]
fn a_directory_of_an_older_kafka_stays_at_its_metadata_version_until_it_is_raised() {
    let node = TestNode::formatted(Broker::OlderKafka, NodeOptions::default())
        .unwrap_or_else(|e| panic!("format: {e:#}"));
    let mut node = node.taken_over_by(Broker::Keld).unwrap_or_else(|e| panic!("take over: {e:#}"));
    assert_eq!(finalized(&node, "metadata.version"), 30);
    assert_eq!(finalized(&node, "share.version"), 1);
    let binary = setup::keld_binary().expect("a binary");
    let output = Command::new(binary)
        .args(["kafka-features", "--bootstrap-server", &node.bootstrap()])
        .args(["upgrade", "--release-version", "4.4"])
        .output()
        .expect("the tool runs");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(finalized(&node, "metadata.version"), 33);
    node.stop().expect("a clean stop");
    let node = node.taken_over_by(Broker::Kafka).unwrap_or_else(|e| panic!("take over: {e:#}"));
    assert_eq!(finalized(&node, "metadata.version"), 33);
}
