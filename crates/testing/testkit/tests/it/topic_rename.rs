//! `keld topic rename` on several brokers, of which some are down when the name changes.

use crate::console::keld;
use keld_testkit::{ClusterPlan, TestCluster, eventually};
use keld_wire::messages::CreateTopicsRequest;
use keld_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use serde_json::Value;
use std::fs;

fn run(cluster: &TestCluster, line: &str, input: &str) -> String {
    keld(&cluster.node(2).bootstrap(), &line.split(' ').collect::<Vec<_>>(), input)
}

fn rows(cluster: &TestCluster, line: &str) -> Vec<Value> {
    serde_json::from_str(&run(cluster, &format!("{line} --json"), "")).expect("JSON")
}

fn records(cluster: &TestCluster, topic: &str) -> String {
    run(cluster, &format!("consume {topic} -o beginning -e -f %o=%s,"), "")
}

/// Waits until the group `billing` has exactly these offsets.
#[track_caller]
fn await_offsets(cluster: &TestCluster, expected: &[&str]) {
    eventually("the offsets have moved", || {
        let rows = rows(cluster, "group lag billing");
        let offset = |row: &Value| {
            format!("{}={}", row["topic"].as_str().unwrap_or_default(), row["committed"])
        };
        let found: Vec<String> = rows.iter().map(offset).collect();
        if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[test]
fn brokers_that_were_down_find_their_replicas_under_the_new_name() {
    let store = tempfile::tempdir().expect("temporary directory");
    let plan = ClusterPlan::keld_with_dedicated_controller(2)
        .with("keld.remote.location", store.path().to_str().expect("a UTF-8 path"))
        .with("keld.topic.delete.grace.ms", "0")
        .with("offsets.topic.replication.factor", "2")
        .with("min.insync.replicas", "1")
        .with("log.initial.task.delay.ms", "0")
        .with("log.retention.check.interval.ms", "500")
        .with("remote.log.manager.task.interval.ms", "500");
    let mut cluster = TestCluster::start(plan).expect("a cluster");
    let create = |options: &str| {
        let address = cluster.node(2).bootstrap();
        run(&cluster, &format!("kafka-topics --bootstrap-server {address} --create {options}"), "");
    };
    create("--topic orders --replica-assignment 2:3");
    create("--topic single --replica-assignment 3");
    cluster.await_in_sync("orders");
    cluster.await_in_sync("single");
    for topic in ["orders", "single"] {
        run(&cluster, &format!("produce {topic}"), "a\nb\nc\n");
        run(&cluster, &format!("topic trim {topic} --to 1 --execute"), "");
        run(&cluster, &format!("group reset billing {topic} --to 2 --execute"), "");
    }

    // The first records are only in the object store.
    let tiering = "remote.storage.enable=true local.retention.ms=1 keld.remote.roll.ms=100";
    run(&cluster, &format!("config set topic:orders {tiering}"), "");
    let directory = cluster.log_directory(2, "orders", 0).expect("a directory");
    eventually("the first segment is only remote", || {
        if directory.join("00000000000000000000.log").exists() { Err("local") } else { Ok(()) }
    });
    run(&cluster, "config set topic:orders keld.remote.roll.ms=3600000", "");
    run(&cluster, "produce orders", "d\n");

    run(&cluster, "topic rename orders first --in-place", "");
    cluster.await_in_sync("first");
    assert_eq!(records(&cluster, "first"), "1=b,2=c,3=d,");

    // The only replica of `single` misses the moment of its rename, as after a crash.
    run(&cluster, "config set topic:single keld.write.fence=test", "");
    let topics = rows(&cluster, "topic list");
    let id = topics.iter().find(|row| row["topic"] == "single").expect("a topic")["id"].as_str();
    cluster.kill(3);
    cluster.await_brokers(&[2]);
    let option = CreatableTopicConfig {
        name: "keld.rename".into(),
        value: id.map(Into::into),
        ..CreatableTopicConfig::default()
    };
    let topic =
        CreatableTopic { name: "alone".into(), configs: vec![option], ..Default::default() };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let response = cluster.ask_node(2, request).expect("a response");
    assert!(response.topics[0].error_code.is_none(), "{response:?}");

    // Its other replica misses two renames, of which one takes a name that it has on disk.
    run(&cluster, "topic rename first second --in-place", "");
    run(&cluster, "topic rename second single --in-place", "");
    cluster.restart(3);
    cluster.await_in_sync("single");
    cluster.await_in_sync("alone");

    assert_eq!(records(&cluster, "alone"), "1=b,2=c,");
    assert_eq!(records(&cluster, "single"), "1=b,2=c,3=d,");
    await_offsets(&cluster, &["alone=2", "single=2"]);
    let entries = fs::read_dir(cluster.node(3).log_dir()).expect("a directory").flatten();
    let names: Vec<_> = entries.map(|it| it.file_name().to_string_lossy().into_owned()).collect();
    assert!(!names.iter().any(|name| name == "first-0" || name.ends_with("-stray")), "{names:?}");
}
