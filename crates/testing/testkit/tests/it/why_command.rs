//! `keld why` on real nodes: each cause is provoked and must be diagnosed.

use crate::console::keld;
use crate::support::unique;
use keld_testkit::{Broker, ClusterPlan, NodeOptions, TestCluster, TestNode, eventually, setup};
use serde_json::Value;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};

/// A background `keld produce` process that keeps writing records with the same key. Dropping it
/// stops the process.
struct Writer([Child; 2]);

impl Writer {
    fn start(bootstrap: &str, topic: &str) -> Self {
        let mut records = Command::new("yes")
            .arg("eu:a record")
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("yes runs");
        let input = records.stdout.take().expect("a pipe");
        let producer = Command::new(setup::keld_binary().expect("the binary"))
            .args(["produce", topic, "-K", ":", "-X", "client.id=loader", "-b", bootstrap])
            .stdin(input)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("keld runs");
        Self([producer, records])
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // The process may have exited already.
            child.kill().ok();
            child.wait().ok();
        }
    }
}

fn why(bootstrap: &str, words: &[&str]) -> Value {
    let answer = keld(bootstrap, &[&["why", "-o", "json"], words].concat(), "");
    serde_json::from_str(&answer).expect("JSON")
}

/// Repeats `keld why` until it reports the cause `kind`, and returns its description.
#[track_caller]
fn named(bootstrap: &str, words: &[&str], kind: &str) -> String {
    eventually(&format!("{words:?} is held up by: {kind}"), || {
        let answer = why(bootstrap, words);
        let causes = answer["causes"].as_array().expect("causes");
        let found = causes.iter().find(|cause| cause["kind"] == kind);
        found.and_then(|cause| cause["what"].as_str()).map(str::to_owned).ok_or(answer.to_string())
    })
}

#[test]
fn the_causes_of_a_topics_delay_are_reported() {
    let node = TestNode::started(Broker::Keld, NodeOptions::default()).expect("a node");
    let bootstrap = node.bootstrap();
    keld(&bootstrap, &["topic", "create", "orders", "-p", "4"], "");
    let writer = Writer::start(&bootstrap, "orders");
    let disk = named(&bootstrap, &["orders"], "disk");
    assert!(disk.contains("the disk of broker 1"), "{disk}");
    let key = named(&bootstrap, &["orders"], "key");
    assert!(key.contains("have the key “eu”"), "{key}");

    let quota = ["kafka-configs", "--bootstrap-server", &bootstrap, "--alter"];
    let loader = ["--entity-type", "clients", "--entity-name", "loader"];
    let rate = ["--add-config", "producer_byte_rate=1000"];
    keld(&bootstrap, &[&quota[..], &loader, &rate].concat(), "");
    for words in [&["orders"][..], &["loader"]] {
        let quota = named(&bootstrap, words, "quota");
        assert!(quota.contains("client loader") && quota.contains("=1000"), "{quota}");
    }
    drop(writer);

    // A producer that writes in a transaction and then goes idle.
    keld(&bootstrap, &["topic", "create", "payments"], "");
    let id = unique("silent");
    let mut open = Command::new(setup::keld_binary().expect("the binary"))
        .args(["produce", "payments", "-b", &bootstrap, "--transactional-id", &id])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("keld runs");
    let mut input = open.stdin.take().expect("a pipe");
    input.write_all("a record\n".repeat(5_000).as_bytes()).expect("written");
    let transaction = named(&bootstrap, &["payments"], "transaction");
    assert!(transaction.contains(&id), "{transaction}");
    open.kill().expect("killed");
    open.wait().expect("ended");
    drop(input);

    // Groups are explained as `keld group explain` does, with their last 24 hours.
    keld(&bootstrap, &["consume", "orders", "-g", "billing", "-o", "beginning", "-c", "10"], "");
    named(&bootstrap, &["billing"], "nobody");
    let lag = eventually("the lag of the group is kept", || {
        let answer = why(&bootstrap, &["billing", "--watch", "0"]);
        let days = answer["day"].as_array().expect("days").clone();
        let lag = days.into_iter().find(|day| day["figure"] == "lag");
        lag.ok_or("not yet")
    });
    assert!(lag["values"].as_array().expect("values").last().and_then(Value::as_u64) > Some(0));
    let cluster = why(&bootstrap, &[]);
    let written =
        cluster["day"].as_array().expect("days").iter().any(|day| day["figure"] == "written");
    assert!(written, "{cluster}");

    let unsampled = why(&bootstrap, &["--watch", "0"]);
    let summary = unsampled["summary"].as_str().expect("a summary");
    assert!(summary.ends_with("were not checked"), "{summary}");
}

#[test]
fn rejected_writes_are_reported_for_the_topic_the_client_and_the_cluster() {
    let mut cluster = TestCluster::start(ClusterPlan::keld(3)).expect("a cluster");
    let bootstrap = cluster.bootstrap();
    keld(&bootstrap, &["topic", "create", "orders", "-r", "3"], "");
    keld(&bootstrap, &["config", "set", "topic:orders", "min.insync.replicas=3"], "");
    cluster.await_in_sync("orders");
    let leader = cluster.await_leader("orders", 0, None);
    let follower = cluster.ids().into_iter().find(|id| *id != leader).expect("a follower");
    cluster.stop(follower);

    let _writer = Writer::start(&bootstrap, "orders");
    for words in [&["orders"][..], &["loader"], &[]] {
        let what = named(&bootstrap, words, "rejected");
        assert!(what.contains("topic orders are rejected with NOT_ENOUGH_REPLICAS"), "{what}");
    }
}

#[test]
fn a_stalled_follower_is_reported() {
    // Long timeouts keep the paused follower in the ISR during the test.
    let plan = ClusterPlan::keld(3)
        .with("broker.session.timeout.ms", "300000")
        .with("replica.lag.time.max.ms", "300000");
    let mut cluster = TestCluster::start(plan).expect("a cluster");
    let bootstrap = cluster.bootstrap();
    keld(&bootstrap, &["topic", "create", "orders", "-r", "3"], "");
    cluster.await_in_sync("orders");
    let leader = cluster.await_leader("orders", 0, None);
    let controller = cluster.await_controller(None);
    let still = cluster.ids().into_iter().find(|id| *id != leader && *id != controller);
    let still = still.expect("a third node");
    let _writer = Writer::start(&bootstrap, "orders");
    // A producer that is still starting may be waiting for a response from the paused node.
    eventually("the producer writes", || {
        let log = cluster.log_bytes(leader, "orders", 0).map_err(|error| error.to_string())?;
        if log.is_empty() { Err("the log is empty".to_owned()) } else { Ok(()) }
    });
    cluster.pause(still);
    let bootstrap = cluster.node(leader).bootstrap();
    let follower = named(&bootstrap, &["orders", "--is", "topic"], "follower");
    assert!(follower.contains(&format!("wait for broker {still}")), "{follower}");
    cluster.resume(still);
    // The delayed request is reported once it completes.
    eventually("the slowest request has waited for replicas", || {
        let slow = keld(&bootstrap, &["cluster", "slow", "-o", "json"], "");
        let slow: Value = serde_json::from_str(&slow).expect("JSON");
        let requests = slow.as_array().expect("requests");
        let written = requests.iter().find(|request| request["api"] == "Produce");
        let spent = |name: &str| written.and_then(|it| it["spent_ms"][name].as_f64());
        let is_so = spent("replicas") > Some(1_000.0) && spent("replicas") > spent("disk");
        if is_so { Ok(()) } else { Err(slow.to_string()) }
    });
    let why = why(&bootstrap, &["orders", "--is", "topic", "--watch", "0"]);
    assert_eq!(why["slow"][0]["client"], "loader", "{why}");
}
