//! Cluster links: migration from Apache Kafka by the guide's commands, and failover and failback
//! between Keld clusters under load.

use crate::support::{content, numbered, produce, read, records, start, unique};
use keld_testkit::{
    Broker, Client, Driver, History, NodeOptions, Reader, TestNode, Workload, ask_at, eventually,
    setup,
};
use keld_types::ErrorCode;
use keld_wire::messages::FetchRequest;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Starts a single-node cluster with this cluster ID.
#[track_caller]
pub(crate) fn alone(id: &str) -> TestNode {
    alone_with(id, NodeOptions::default())
}

/// Starts a single-node cluster with the cluster ID `id` and with `options`.
#[track_caller]
pub(crate) fn alone_with(id: &str, options: NodeOptions) -> TestNode {
    let started = || {
        let mut node = TestNode::prepared(Broker::Keld, options)?;
        let (status, said) = node.format(&["-t", id])?;
        anyhow::ensure!(status.success(), "{said}");
        node.start()?;
        anyhow::Ok(node)
    };
    started().unwrap_or_else(|error| panic!("start: {error:#}"))
}

/// Runs the shell script `lines` with `keld` on the `PATH`, and returns its standard output.
/// `addresses` holds the names and values of environment variables to set.
#[track_caller]
pub(crate) fn shell(lines: &str, addresses: &[(&str, &str)]) -> String {
    let binary = setup::keld_binary().unwrap_or_else(|error| panic!("{error:#}"));
    let bin = binary.parent().expect("a folder").display().to_string();
    let path = format!("{bin}:{}", std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new("bash");
    command.args(["-ec", lines]).env("PATH", path).envs(addresses.iter().copied());
    let output = command.output().expect("bash runs");
    let [out, err] =
        [output.stdout, output.stderr].map(|said| String::from_utf8_lossy(&said).into_owned());
    assert!(output.status.success(), "{lines}\n{out}\n{err}");
    out
}

/// Runs `keld link …` against a node and returns the JSON output.
#[track_caller]
pub(crate) fn link(node: &TestNode, words: &str) -> Value {
    link_at(&node.bootstrap(), words)
}

/// Runs `keld link` with the arguments `words` against the broker at address `at`, and returns the
/// JSON output.
#[track_caller]
pub(crate) fn link_at(at: &str, words: &str) -> Value {
    let said = shell(&format!("keld link {words} -b $AT -o json"), &[("AT", at)]);
    serde_json::from_str(&said).unwrap_or_else(|error| panic!("{error}: {said}"))
}

/// Fetches the raw batches of a partition from offset `from`.
pub(crate) fn stored(
    address: &str,
    topic: &str,
    partition: i32,
    from: i64,
) -> Result<Vec<u8>, String> {
    let (mut bytes, mut next) = (Vec::new(), from);
    loop {
        let wanted = FetchPartition {
            partition,
            current_leader_epoch: -1,
            fetch_offset: next,
            partition_max_bytes: 8 << 20,
            ..FetchPartition::default()
        };
        let topics = vec![FetchTopic {
            topic: topic.into(),
            partitions: vec![wanted],
            ..FetchTopic::default()
        }];
        let request = FetchRequest {
            replica_id: -1,
            max_bytes: 8 << 20,
            session_epoch: -1,
            topics,
            ..FetchRequest::default()
        };
        let answer = ask_at(address, request, 11).map_err(|error| format!("{error:#}"))?;
        let data = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or("no partition")?;
        if data.error_code != ErrorCode::NONE {
            return Err(format!("{:?} at {next}", data.error_code));
        }
        let found = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        let before = next;
        for batch in keld_record::batches(found.clone()) {
            next = batch.map_err(|error| error.to_string())?.header().next_offset().get();
        }
        bytes.extend_from_slice(&found);
        if next == before {
            return Ok(bytes);
        }
    }
}

/// Waits until a topic is byte-identical on two clusters.
#[track_caller]
fn until_equal(one: &TestNode, other: &TestNode, topic: &str, partitions: i32) {
    until_same((one, topic), (other, topic), partitions);
}

/// Waits until each partition of `topic` on one cluster is byte-identical to the same partition of
/// `mirror` on the other.
#[track_caller]
pub(crate) fn until_same(
    (one, topic): (&TestNode, &str),
    (other, mirror): (&TestNode, &str),
    partitions: i32,
) {
    for partition in 0..partitions {
        eventually(&format!("{topic}-{partition} is the same in both clusters"), || {
            let (one, other) = (
                stored(&one.bootstrap(), topic, partition, 0)?,
                stored(&other.bootstrap(), mirror, partition, 0)?,
            );
            let at = one.iter().zip(&other).position(|(one, other)| one != other);
            let is_equal = at.is_none() && one.len() == other.len();
            is_equal.then_some(()).ok_or(format!("{} and {} bytes, {at:?}", one.len(), other.len()))
        });
    }
}

/// Returns the shell code blocks in the first section of the migration guide,
/// `docs/operations/migration-and-disaster-recovery.md`, in order.
fn manual() -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../../docs/operations/migration-and-disaster-recovery.md");
    let text = fs::read_to_string(path).expect("the manual");
    let section = text.split("\n## ").nth(1).expect("a section").to_owned();
    let blocks = section.split("```sh\n").skip(1);
    blocks.map(|rest| rest.split("```").next().unwrap_or_default().to_owned()).collect()
}

#[test]
fn the_documented_commands_migrate_from_kafka_to_keld() {
    let kafka = TestNode::kafka().unwrap_or_else(|error| panic!("start: {error:#}"));
    let keld = alone("bW92ZWRoZXJlLWtlbGQtMQ");
    let mut there = start(Client::Java, &kafka.bootstrap());
    let configs = json!({ "max.message.bytes": "2000000" });
    there.call("create_topic", json!({ "topic": "orders", "partitions": 2, "configs": configs }));
    let sent = records(Client::Java);
    let sent_at = produce(&mut there, "orders", 1, &sent);
    there.call("transactor", json!({ "producer": "p", "transactional_id": "moving" }));
    for commit in [true, false] {
        there.call("begin", json!({ "producer": "p" }));
        let records = numbered(3, if commit { "kept" } else { "aborted" });
        there.call(
            "write",
            json!({ "producer": "p", "topic": "orders", "partition": 0, "records": records }),
        );
        there.call("end", json!({ "producer": "p", "commit": commit }));
    }
    let at = json!({ "group": "billing", "topic": "orders", "partition": 1, "offset": 3 });
    there.call("alter_offset", at);

    let addresses = [("KAFKA", kafka.bootstrap()), ("KELD", keld.bootstrap())];
    let addresses: Vec<(&str, &str)> =
        addresses.iter().map(|(name, at)| (*name, at.as_str())).collect();
    let [begin, promote, end] = &manual()[..] else { panic!("three blocks: {:?}", manual()) };
    let said = shell(begin, &addresses);
    assert!(said.contains("orders") && said.contains("old is active"), "{said}");
    until_equal(&kafka, &keld, "orders", 2);

    // The mirror is byte-identical to the source, and clients cannot write to it.
    let mut here = start(Client::FranzGo, &keld.bootstrap());
    let found = read(&mut here, "orders", 1, json!({ "offset": 0 }), sent.len());
    assert_eq!(
        found.iter().map(content).collect::<Vec<_>>(),
        sent.iter().map(content).collect::<Vec<_>>()
    );
    let configs = here.call("describe_configs", json!({ "topic": "orders" }));
    assert_eq!(configs["max.message.bytes"], "2000000", "{configs}");
    let attempt = json!({ "topic": "orders", "partition": 0, "records": numbered(1, "refused") });
    for client in [Client::Java, Client::ConfluentPython, Client::FranzGo, Client::Sarama] {
        let mut driver = start(client, &keld.bootstrap());
        let refused = driver.call_err("produce", attempt.clone()).to_lowercase();
        assert!(refused.contains("policy") || refused.contains("mirror"), "{client:?}: {refused}");
    }

    // A consumer switches clusters and resumes from its group's offset.
    eventually("the group's offset is here", || {
        let at = json!({ "group": "billing", "topic": "orders", "partition": 1 });
        let found = here.call("committed", at);
        if found == json!(3) { Ok(()) } else { Err(found) }
    });
    let mut consumer = start(Client::Java, &keld.bootstrap());
    consumer.call("join", json!({ "consumer": "c", "group": "billing", "topics": ["orders"] }));
    let next = eventually("the group goes on", || {
        let found =
            consumer.call("poll", json!({ "consumer": "c", "count": 1, "timeout_ms": 1000 }));
        let all = found.as_array().cloned().unwrap_or_default();
        all.into_iter().find(|record| record["partition"] == 1).ok_or("nothing yet")
    });
    assert_eq!(next["offset"], json!(sent_at[3]), "{next}");
    consumer.call("close", json!({ "consumer": "c" }));

    // Producers switch clusters, and the link is no longer needed.
    let more = produce(&mut there, "orders", 1, &numbered(4, "last"));
    shell(promote, &addresses);
    let own = produce(&mut here, "orders", 1, &numbered(1, "own"));
    assert_eq!(own[0], more[3] + 1, "it goes on behind the last record of the source");
    there.call("create_topic", json!({ "topic": "late", "partitions": 1 }));
    eventually("a new topic is mirrored", || stored(&keld.bootstrap(), "late", 0, 0));
    shell(end, &addresses);
    assert_eq!(link(&keld, "list"), json!([]));
}

#[test]
fn a_linked_cluster_fails_over_under_load_and_fails_back() {
    let (mut west, east) = (alone("d2VzdC13ZXN0LXdlc3QtMQ"), alone("ZWFzdC1lYXN0LWVhc3QtMQ"));
    let topic = unique("orders");
    let mut at_west = start(Client::FranzGo, &west.bootstrap());
    at_west.call("create_topic", json!({ "topic": topic, "partitions": 3 }));
    let dry =
        link(&east, &format!("create west --from {} --topics {topic} --dry-run", west.bootstrap()));
    assert_eq!(dry, json!([{ "topic": topic, "partitions": 3, "mirror": topic }]));
    let made = link(&east, &format!("create west --from {} --topics {topic}", west.bootstrap()));
    assert_eq!(
        (&made["state"], &made["topics"][0]["state"]),
        (&json!("active"), &json!("mirrored"))
    );

    // The first cluster is killed while idempotent producers write and a transaction is open.
    let places = [0, 1];
    let mut load = Workload::start(Client::FranzGo, &west.bootstrap(), &topic, &places, 2000)
        .unwrap_or_else(|error| panic!("{error:#}"));
    load.await_progress(&places, 1000);
    at_west.call("transactor", json!({ "producer": "p", "transactional_id": "open" }));
    at_west.call("begin", json!({ "producer": "p" }));
    let open =
        json!({ "producer": "p", "topic": topic, "partition": 2, "records": numbered(2, "open") });
    at_west.call("write", open);
    eventually("the open transaction is mirrored", || {
        let found = stored(&east.bootstrap(), &topic, 2, 0)?;
        if found.is_empty() { Err("nothing yet".to_owned()) } else { Ok(()) }
    });
    load.await_progress(&places, 500);
    west.kill();
    let handed = link(&east, "failover west");
    assert_eq!(handed[0]["topic"], json!(topic), "{handed}");
    let took = link(&east, "describe west")["failovers"][0]["took_s"].clone();
    assert!(took.as_f64().is_some_and(|took| took > 0.0 && took < 60.0), "{took}");
    let mut at_east = start(Client::ConfluentPython, &east.bootstrap());
    let ends: Vec<i64> = (0..3).map(|partition| end(&mut at_east, &topic, partition)).collect();
    // The first cluster restarts, and its producers continue there, unaware of the failover.
    west.start().unwrap_or_else(|error| panic!("start: {error:#}"));
    let mut history = History::default();
    load.finish(&mut history).unwrap_or_else(|error| panic!("{error:#}"));

    // No record is duplicated or moved, and only a suffix is missing.
    let is_there = |it: &keld_testkit::Acknowledged| {
        let place = usize::try_from(it.sender.partition).expect("a partition");
        it.offset.is_some_and(|offset| offset < ends[place])
    };
    let missing = history.acknowledged.iter().filter(|it| !is_there(it)).count();
    history.acknowledged.retain(is_there);
    println!("{} records acknowledged and there, {missing} lost", history.acknowledged.len());
    assert!(history.acknowledged.len() > 2000);
    let reader =
        Reader::start(Client::ConfluentPython, &east.bootstrap(), "after", &topic, &places);
    let reader = reader.unwrap_or_else(|error| panic!("{error:#}"));
    reader.finish(&places, &mut history).unwrap_or_else(|error| panic!("{error:#}"));
    assert_eq!(history.violations(), []);

    // The open transaction is aborted, so `read_committed` consumers see later records.
    let own = produce(&mut at_east, &topic, 2, &numbered(1, "after"));
    let at = json!({ "consumer": "r", "topic": topic, "partition": 2, "from": { "offset": 0 }, "committed": true });
    at_east.call("open", at);
    let found = crate::support::poll(&mut at_east, "r", 1);
    assert_eq!(found[0]["offset"], json!(own[0]), "{found:?}");

    // The first cluster, which has diverged, now mirrors the second.
    let mut at_west = start(Client::FranzGo, &west.bootstrap());
    for partition in 0..3 {
        produce(&mut at_west, &topic, partition, &numbered(5, "lost"));
        produce(&mut at_east, &topic, partition, &numbered(3, "new"));
    }
    link(&west, &format!("create east --from {} --topics {topic}", east.bootstrap()));
    link(&west, &format!("failback east {topic}"));
    until_equal(&west, &east, &topic, 3);
    let described = link(&west, "describe east");
    let words = described["partitions"][0]["what"].as_str().unwrap_or_default().to_owned();
    assert!(words.contains("were truncated"), "{described}");

    let verified = link(&west, "verify east");
    assert!(verified.as_array().is_some_and(|rows| rows.len() == 3), "{verified}");

    // Fail back without losing records.
    produce(&mut at_east, &topic, 0, &numbered(2, "last"));
    link(&west, &format!("promote east {topic}"));
    until_equal(&west, &east, &topic, 3);
    produce(&mut at_west, &topic, 0, &numbered(1, "home"));
    troubles(&west, &east, &mut at_west);
}

fn end(driver: &mut Driver, topic: &str, partition: i32) -> i64 {
    let at = json!({ "topic": topic, "partition": partition, "at": "latest" });
    driver.call("offset", at).as_i64().expect("an offset")
}

/// Tests that a cluster link reports problems with the topics of its source cluster. Also tests
/// that the link never truncates a mirror topic when the source topic is replaced by an unrelated
/// one with the same name.
fn troubles(source: &TestNode, mirror: &TestNode, driver: &mut Driver) {
    let names = [unique("expired"), unique("anew"), unique("taken")];
    let [expired, anew, taken] = &names;
    for topic in &names {
        driver.call("create_topic", json!({ "topic": topic, "partitions": 1 }));
        produce(driver, topic, 0, &numbered(10, "old"));
    }
    start(Client::FranzGo, &mirror.bootstrap())
        .call("create_topic", json!({ "topic": taken, "partitions": 1 }));
    let from = source.bootstrap();
    let failed = shell(
        &format!("keld link create none --from {from} --topics nothing* -b $AT 2>&1 || true"),
        &[("AT", &mirror.bootstrap())],
    );
    assert!(failed.contains("the source has no topic nothing*"), "{failed}");
    link(mirror, &format!("create troubled --from {from} --topics {}", names.join(",")));
    until_equal(source, mirror, expired, 1);
    until_equal(source, mirror, anew, 1);
    link(mirror, "pause troubled");
    produce(driver, expired, 0, &numbered(10, "never read"));
    driver.call("delete_records", json!({ "topic": expired, "partition": 0, "offset": 15 }));
    driver.call("delete_topic", json!({ "topic": anew }));
    eventually("a topic is recreated", || {
        driver.try_call("create_topic", json!({ "topic": anew, "partitions": 1 }))
    });
    produce(driver, anew, 0, &numbered(1, "new"));
    link(mirror, "resume troubled");
    eventually("everything is reported", || {
        let described = link(mirror, "describe troubled");
        let what = |topic: &str| {
            let topics = described["topics"].as_array().into_iter().flatten();
            let mut rows = topics.filter(|row| row["topic"] == topic);
            rows.next().and_then(|row| row["what"].as_str()).unwrap_or_default().to_owned()
        };
        let is_told = what(expired).contains("before they were read")
            && what(anew).contains("recreated at the source")
            && what(taken).contains("a writable topic");
        if is_told { Ok(()) } else { Err(described.clone()) }
    });
    // Two links that claim the same topic, and a link to its own cluster.
    link(mirror, &format!("create second --from {from} --topics {expired}"));
    link(mirror, &format!("create circle --from {} --topics {taken}", mirror.bootstrap()));
    for (name, place, words) in [
        ("second", "/topics/0/what", "a mirror of link troubled"),
        ("circle", "/what", "the source is this cluster itself"),
    ] {
        let described = link(mirror, &format!("describe {name}"));
        let what = described.pointer(place).and_then(Value::as_str);
        assert_eq!(what, Some(words), "{described}");
    }
    eventually("the rest is mirrored", || {
        let rest = stored(&mirror.bootstrap(), expired, 0, 15)?;
        if rest == stored(&source.bootstrap(), expired, 0, 15)? {
            Ok(())
        } else {
            Err("not yet".to_owned())
        }
    });
    let old = stored(&mirror.bootstrap(), anew, 0, 0).expect("readable");
    assert!(!old.is_empty(), "what was mirrored stays");
}
