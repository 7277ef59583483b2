//! Share groups with Kafka's share consumer: delivery and acknowledgement of records.

use crate::support::unique;
use keld_testkit::{Broker, Driver, NodeOptions, TestNode, eventually, setup, start_share_driver};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Starts a node that allows short record locks, so that tests do not wait long for expiry.
fn node() -> TestNode {
    let options = NodeOptions::default()
        .with("group.share.min.record.lock.duration.ms", "1000")
        .with("errors.deadletterqueue.auto.create.topics.enable", "true")
        .with("share.coordinator.state.topic.num.partitions", "3")
        .with("share.coordinator.state.topic.replication.factor", "1")
        .with("share.coordinator.state.topic.min.isr", "1");
    match TestNode::started(Broker::under_test(), options) {
        Ok(node) => node,
        Err(error) => panic!("start the node: {error:#}"),
    }
}

#[track_caller]
fn members_of(node: &TestNode) -> Driver {
    match start_share_driver(&node.bootstrap()) {
        Ok(driver) => driver,
        Err(error) => panic!("start share consumers: {error:#}"),
    }
}

/// Creates a single-partition topic with numbered records, and configures a share group to read it
/// from the start. Returns the names of the topic and the group.
fn queue(driver: &mut Driver, records: usize, configs: Value) -> (String, String) {
    let (topic, group) = (unique("queue"), unique("workers"));
    driver.call("create_topic", json!({ "topic": topic }));
    produce(driver, &topic, records);
    let mut all = json!({ "share.auto.offset.reset": "earliest" });
    for (name, value) in configs.as_object().into_iter().flatten() {
        all[name] = value.clone();
    }
    driver.call("configure", json!({ "group": group, "configs": all }));
    (topic, group)
}

fn produce(driver: &mut Driver, topic: &str, records: usize) {
    let records: Vec<Value> =
        (0..records).map(|number| json!({ "value": number.to_string() })).collect();
    driver.call("produce", json!({ "topic": topic, "records": records }));
}

/// Adds a share consumer named `consumer` to the share group. It acknowledges records explicitly.
fn join(driver: &mut Driver, consumer: &str, (topic, group): &(String, String)) {
    let settings = json!({ "share.acknowledgement.mode": "explicit" });
    driver.call(
        "join",
        json!({ "consumer": consumer, "group": group, "topics": [topic], "settings": settings }),
    );
}

/// Polls `count` records with a share consumer, and returns the offset and delivery count of each.
#[track_caller]
fn poll(driver: &mut Driver, consumer: &str, count: usize) -> Vec<(i64, i64)> {
    let found =
        driver.call("poll", json!({ "consumer": consumer, "count": count, "timeout_ms": 20_000 }));
    let one = |record: &Value| {
        (record["offset"].as_i64().unwrap_or(-1), record["deliveries"].as_i64().unwrap_or(-1))
    };
    found.as_array().expect("records").iter().map(one).collect()
}

fn say(driver: &mut Driver, consumer: &str, topic: &str, kind: &str, offsets: &[i64]) {
    driver.call(
        "acknowledge",
        json!({ "consumer": consumer, "topic": topic, "type": kind, "offsets": offsets }),
    );
}

/// Commits a share consumer's record acknowledgements, and returns the failures by partition.
fn commit(driver: &mut Driver, consumer: &str) -> Value {
    driver.call("commit", json!({ "consumer": consumer }))
}

#[test]
fn members_accept_release_reject_and_renew() {
    let node = node();
    let mut driver = members_of(&node);
    let queue = queue(&mut driver, 6, json!({ "share.delivery.count.limit": "2" }));
    let topic = queue.0.clone();
    join(&mut driver, "a", &queue);
    let all: Vec<(i64, i64)> = (0..6).map(|offset| (offset, 1)).collect();
    assert_eq!(poll(&mut driver, "a", 6), all);
    say(&mut driver, "a", &topic, "accept", &[0, 1]);
    say(&mut driver, "a", &topic, "release", &[2, 3]);
    say(&mut driver, "a", &topic, "reject", &[4]);
    say(&mut driver, "a", &topic, "renew", &[5]);
    assert_eq!(commit(&mut driver, "a"), json!({}));
    // A renewed record stays locked to the member and is returned first.
    assert_eq!(poll(&mut driver, "a", 1), [(5, 1)]);
    say(&mut driver, "a", &topic, "accept", &[5]);
    assert_eq!(commit(&mut driver, "a"), json!({}));
    assert_eq!(poll(&mut driver, "a", 2), [(2, 2), (3, 2)]);
    // These records have reached the delivery count limit.
    say(&mut driver, "a", &topic, "release", &[2, 3]);
    assert_eq!(commit(&mut driver, "a"), json!({}));
    produce(&mut driver, &topic, 1);
    assert_eq!(poll(&mut driver, "a", 1), [(6, 1)]);
    say(&mut driver, "a", &topic, "accept", &[6]);
    driver.call("close", json!({ "consumer": "a" }));
}

#[test]
fn unacknowledged_records_are_redelivered_to_another_member() {
    let mut node = node();
    let mut driver = members_of(&node);
    let configs = json!({
        "share.record.lock.duration.ms": "2000",
        "share.delivery.count.limit": "10",
    });
    let queue = queue(&mut driver, 4, configs);
    let topic = queue.0.clone();

    // A member is killed while it holds all records.
    let mut killed = members_of(&node);
    join(&mut killed, "killed", &queue);
    assert_eq!(poll(&mut killed, "killed", 4).len(), 4);
    join(&mut driver, "a", &queue);
    killed.kill();
    assert_eq!(poll(&mut driver, "a", 4), [(0, 2), (1, 2), (2, 2), (3, 2)]);

    // A member's locks expire.
    join(&mut driver, "b", &queue);
    let held = poll(&mut driver, "b", 1);
    assert!(held.iter().all(|(_, deliveries)| *deliveries > 2), "{held:?}");
    say(&mut driver, "a", &topic, "accept", &[0, 1, 2, 3]);
    let failed = commit(&mut driver, "a");
    assert_eq!(failed, json!({ format!("{topic}-0"): "InvalidRecordStateException" }));
    let accepted = held[0].0;
    say(&mut driver, "b", &topic, "accept", &[accepted]);
    for (offset, _) in &held[1..] {
        say(&mut driver, "b", &topic, "release", &[*offset]);
    }
    assert_eq!(commit(&mut driver, "b"), json!({}));

    // Acknowledgements survive a kill of the leader.
    node.kill();
    node.start().expect("the node starts again");
    let mut found = BTreeMap::new();
    eventually("the rest is delivered", || {
        for consumer in ["a", "b"] {
            let more =
                driver.call("poll", json!({ "consumer": consumer, "count": 1, "timeout_ms": 500 }));
            for record in more.as_array().into_iter().flatten() {
                let offset = record["offset"].as_i64().unwrap_or(-1);
                found.insert(offset, record["deliveries"].clone());
                say(&mut driver, consumer, &topic, "accept", &[offset]);
            }
        }
        if found.len() >= 3 { Ok(()) } else { Err(format!("{found:?}")) }
    });
    let others: Vec<i64> = (0..4).filter(|offset| *offset != accepted).collect();
    assert_eq!(found.keys().copied().collect::<Vec<_>>(), others);
}

/// Runs `keld` with the arguments `words`, and returns its output.
#[track_caller]
fn keld(words: &[&str]) -> String {
    let binary = setup::keld_binary().expect("the binary");
    let output = Command::new(binary).args(words).output().expect("the binary starts");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{words:?}: {told}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn keld_cli_tools_consume_from_and_reset_share_groups() {
    let node = node();
    let mut driver = members_of(&node);
    let (topic, group) = queue(&mut driver, 5, json!({}));
    let servers = node.bootstrap();
    let line = ["consume", "-b", &servers, "-t", &topic, "--share", &group, "-c", "2"];
    assert_eq!(keld(&line), "0\n1\n");
    let script = [
        "kafka-console-share-consumer",
        "--bootstrap-server",
        &servers,
        "--topic",
        &topic,
        "--group",
        &group,
        "--max-messages",
        "3",
        "--formatter-property",
        "print.delivery=true",
    ];
    assert_eq!(keld(&script), "Delivery:1\t2\nDelivery:1\t3\nDelivery:1\t4\n");
    let lag = || {
        let told = keld(&["group", "lag", &group, "-b", &servers, "-o", "json"]);
        let rows: Value = serde_json::from_str(&told).expect("JSON");
        rows[0]["lag"].clone()
    };
    assert_eq!(lag(), json!(0));
    let reset = ["group", "reset", &group, &topic, "--to", "1", "--execute", "-b", &servers];
    keld(&reset);
    assert_eq!(lag(), json!(4));
    assert_eq!(keld(&line), "1\n2\n");
}

#[test]
fn rejected_records_go_to_the_dead_letter_queue_and_can_be_redriven() {
    let node = node();
    let mut driver = members_of(&node);
    let letters = unique("dlq.jobs");
    let takes_letters = json!({ "errors.deadletterqueue.group.enable": "true" });
    driver.call("create_topic", json!({ "topic": letters, "configs": takes_letters }));
    let queue = queue(&mut driver, 3, json!({ "errors.deadletterqueue.topic.name": letters }));
    let (topic, group) = queue.clone();
    join(&mut driver, "a", &queue);
    assert_eq!(poll(&mut driver, "a", 3).len(), 3);
    say(&mut driver, "a", &topic, "accept", &[0, 2]);
    say(&mut driver, "a", &topic, "reject", &[1]);
    assert_eq!(commit(&mut driver, "a"), json!({}));
    let found = driver.call("read", json!({ "topic": letters, "count": 1 }));
    let about = json!({
        "__dlq.errors.topic": topic,
        "__dlq.errors.partition": "0",
        "__dlq.errors.offset": "1",
        "__dlq.errors.group": group,
        "__dlq.errors.delivery.count": "1",
        "__dlq.errors.message": "Offset rejected by client.",
        "__dlq.errors.topic.id": found[0]["headers"]["__dlq.errors.topic.id"].as_str().expect("ID"),
    });
    assert_eq!(found[0]["headers"], about);
    assert_eq!(found[0]["value"], Value::Null);
    let servers = node.bootstrap();
    let again = ["group", "redrive", &group, "--to-source", "-b", &servers];
    assert_eq!(keld(&again), format!("republished 1 record to {topic}\n"));
    assert_eq!(keld(&again), format!("no new dead-letter records in {letters}\n"));
    let found = driver.call("poll", json!({ "consumer": "a", "count": 1, "timeout_ms": 20_000 }));
    assert_eq!((&found[0]["offset"], &found[0]["value"]), (&json!(3), &json!("1")));

    // Copy full records to a topic that the first dead-letter record creates.
    let copies = unique("dlq.copies");
    let configs = json!({
        "errors.deadletterqueue.topic.name": copies,
        "errors.deadletterqueue.copy.record.enable": "true",
    });
    driver.call("configure", json!({ "group": group, "configs": configs }));
    say(&mut driver, "a", &topic, "reject", &[3]);
    assert_eq!(commit(&mut driver, "a"), json!({}));
    eventually("there is a topic for letters", || {
        let listed = keld(&["topic", "list", "-b", &servers]);
        if listed.contains(&copies) { Ok(()) } else { Err(listed) }
    });
    let found = driver.call("read", json!({ "topic": copies, "count": 1 }));
    assert_eq!(found[0]["value"], json!("1"));
    assert_eq!(found[0]["headers"]["__dlq.errors.offset"], json!("3"));
    assert_eq!(keld(&again), format!("republished 1 record to {topic}\n"));
    assert_eq!(poll(&mut driver, "a", 1), [(4, 1)]);
    driver.call("close", json!({ "consumer": "a" }));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "it is about the time of a real node")]
fn delivery_honours_key_ordering_deliver_at_and_retry_backoff() {
    let node = node();
    let mut driver = members_of(&node);
    let configs = json!({
        "share.ordering": "key",
        "share.deliver.at.enable": "true",
        "share.retry.backoff.ms": "1000",
    });
    let queue = queue(&mut driver, 0, configs);
    let topic = queue.0.clone();
    let records = json!([
        { "key": "k", "value": "first" },
        { "key": "k", "value": "second" },
        { "key": "l", "value": "other" },
    ]);
    driver.call("produce", json!({ "topic": topic, "records": records }));
    join(&mut driver, "a", &queue);
    assert_eq!(poll(&mut driver, "a", 2), [(0, 1), (2, 1)]);
    let soon = SystemTime::now() + Duration::from_secs(3);
    let soon_ms = soon.duration_since(UNIX_EPOCH).expect("after 1970").as_millis();
    let late = json!({ "value": "later", "headers": { "keld-deliver-at": soon_ms.to_string() } });
    driver.call("produce", json!({ "topic": topic, "records": [late] }));
    let released = Instant::now();
    say(&mut driver, "a", &topic, "release", &[0]);
    say(&mut driver, "a", &topic, "accept", &[2]);
    assert_eq!(commit(&mut driver, "a"), json!({}));
    assert_eq!(poll(&mut driver, "a", 1), [(0, 2)]);
    assert!(released.elapsed() >= Duration::from_secs(1), "the pause was {:?}", released.elapsed());
    say(&mut driver, "a", &topic, "accept", &[0]);
    assert_eq!(poll(&mut driver, "a", 1), [(1, 1)]);
    say(&mut driver, "a", &topic, "accept", &[1]);
    assert_eq!(poll(&mut driver, "a", 1), [(3, 1)]);
    assert!(SystemTime::now() >= soon, "delivered too soon");
    say(&mut driver, "a", &topic, "accept", &[3]);
    driver.call("close", json!({ "consumer": "a" }));
}

#[test]
fn eight_members_handle_every_record_once() {
    const RECORDS: usize = 20_000;
    let node = node();
    let mut driver = members_of(&node);
    let (topic, group) = queue(&mut driver, RECORDS / 2, json!({}));
    for member in 0..8 {
        let work = json!({ "consumer": format!("w{member}"), "group": group, "topics": [topic] });
        driver.call("work", work);
    }
    produce(&mut driver, &topic, RECORDS / 2);
    let count = |worked: &Value| -> usize {
        let members = worked.as_object().into_iter().flat_map(|members| members.values());
        members.map(|values| values.as_array().map_or(0, Vec::len)).sum()
    };
    let worked = eventually("everything is handled", || match driver.call("worked", json!({})) {
        worked if count(&worked) >= RECORDS => Ok(worked),
        worked => Err(count(&worked)),
    });
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    let members = worked.as_object().expect("members").values();
    for value in members.flat_map(|values| values.as_array().expect("values")) {
        *times.entry(value.as_str().expect("a text")).or_default() += 1;
    }
    assert_eq!(times.len(), RECORDS / 2);
    assert!(times.values().all(|times| *times == 2), "each number was written twice");
    driver.call("rest", json!({}));
}

#[test]
fn kafka_verifiable_share_consumer_acknowledges_every_record() {
    const RECORDS: usize = 500;
    let node = node();
    let mut driver = members_of(&node);
    let (topic, group) = queue(&mut driver, RECORDS, json!({}));
    let output = keld_testkit::java_with_kafka(256, &[])
        .expect("Kafka's jars")
        .arg("org.apache.kafka.tools.VerifiableShareConsumer")
        .args(["--bootstrap-server", &node.bootstrap(), "--topic", &topic, "--group-id", &group])
        .args(["--acknowledgement-mode", "sync", "--max-messages", &RECORDS.to_string()])
        .output()
        .expect("Java starts");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let events = stdout.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let acknowledged = events.filter(|event| event["name"] == "offsets_acknowledged");
    let acknowledged: Vec<Value> = acknowledged.collect();
    assert!(acknowledged.iter().all(|event| event["success"] == true), "{stdout}");
    let counts = acknowledged.iter().filter_map(|event| event["count"].as_u64());
    assert_eq!(counts.sum::<u64>(), RECORDS as u64, "{stdout}");
}
