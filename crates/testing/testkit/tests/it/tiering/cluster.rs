//! Stock consumers read across the tier boundary of three nodes, while leaders are killed during
//! uploads and a new replica is added.
//!
//! `KELD_TEST_ROUNDS` multiplies the kills. `cargo xtask scenarios` sets it.

use super::fixture::{
    FAST, LOG_START, Ledger, await_finding, await_no_problem, await_remote_only, base_offset,
    create_topic, files, keld, list_offset, reassign, start_s3_server,
};
use crate::support::{numbered, produce, start};
use anyhow::ensure;
use keld_testkit::{
    Broker, Client, ClusterPlan, History, NodeOptions, NodePlan, Outcome, Reader, Roles, SeaweedFs,
    TestCluster, TestNode, Workload, eventually,
};

/// The name of a tiered topic that the test writes to continuously, so that a segment upload is in
/// progress at most times.
const LOADED: &str = "loaded";

fn rounds() -> usize {
    std::env::var("KELD_TEST_ROUNDS").map_or(1, |rounds| rounds.parse().expect("a number"))
}

#[test]
fn consumers_read_across_the_tiers_of_a_directory_under_kills() {
    let store = tempfile::tempdir().expect("a directory");
    let location = store.path().display().to_string();
    read_under_kills(&[("keld.remote.location", location)], 2 * rounds());
}

#[test]
fn consumers_read_across_the_tiers_of_an_s3_server_under_kills() {
    let Some(store) = start_s3_server() else { return };
    a_wrong_secret_is_rejected(&store);
    read_under_kills(&store.options("tiered/a b"), rounds());
}

/// Tests that the S3 server rejects a wrong secret key. This shows that the server verifies
/// signatures, so the other tests prove that Keld signs its requests correctly.
fn a_wrong_secret_is_rejected(store: &SeaweedFs) {
    let options = store.options("denied").into_iter();
    let options = options.fold(NodeOptions::default(), |all, (name, value)| all.with(name, &value));
    let options = options.with("keld.remote.secret.access.key", "wrong-secret");
    let options = FAST.iter().fold(options, |all, (name, value)| all.with(name, value));
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let address = node.bootstrap();
    keld(&address, "topic create denied -c remote.storage.enable=true -c keld.remote.roll.ms=1");
    produce(&mut start(Client::ConfluentPython, &address), "denied", 0, &numbered(1, "v"));
    let finding = await_finding(&address, &["rejects the credentials", "SignatureDoesNotMatch"]);
    assert!(!format!("{finding}{}", node.output()).contains("wrong-secret"));
}

fn read_under_kills(store: &[(&str, String)], kills: usize) {
    let plan = ClusterPlan::keld(3)
        .with("transaction.state.log.replication.factor", "3")
        .with("keld.remote.upload.part.bytes", "5242880");
    let plan = FAST.iter().fold(plan, |plan, (name, value)| plan.with(name, value));
    let plan = store.iter().fold(plan, |plan, (name, value)| plan.with(name, value));
    let mut cluster = TestCluster::start(plan).expect("a cluster");
    let bootstrap = cluster.bootstrap();
    let mut ledger = Ledger::create(&bootstrap, 3);
    let topic = ledger.topic.clone();
    let tiered = "-c remote.storage.enable=true -c local.retention.bytes=1";
    create_topic(&bootstrap, &format!("{LOADED} -p 2 {tiered} -c keld.remote.roll.ms=500"));
    create_topic(&bootstrap, &format!("large {tiered} -c segment.bytes=6000000"));
    for name in [&topic, LOADED, "large"] {
        cluster.await_in_sync(name);
    }
    let mut librdkafka = start(Client::ConfluentPython, &bootstrap);
    let mut java = start(Client::Java, &bootstrap);
    ledger.write(&mut librdkafka);
    a_multipart_upload_is_read_back(&cluster);
    let mut load = Workload::start(Client::ConfluentPython, &bootstrap, LOADED, &[0, 1], 200)
        .expect("a producer");
    load.await_progress(&[0, 1], 25);

    for kill in 0..kills {
        let leader = cluster.await_leader([LOADED, &topic][kill % 2], 0, None);
        cluster.kill(leader);
        cluster.await_partitions("others lead", &topic, |it| ![-1, leader].contains(&it.leader));
        ledger.write(&mut librdkafka);
        load.await_progress(&[0, 1], 25);
        // The restarted node then lacks records that only the store has.
        ledger.await_tiered(&bootstrap);
        if kill + 1 == kills {
            ledger.verify(&mut librdkafka);
        }
        cluster.restart(leader);
        for name in [&topic, LOADED, "__remote_log_metadata", "__transaction_state"] {
            cluster.await_in_sync(name);
        }
    }
    let mut history = History::default();
    assert_eq!(load.finish(&mut history).expect("the producer ends"), Outcome::default());
    a_new_replica_copies_only_the_tail(&mut cluster, &ledger);
    ledger.verify(&mut java);

    await_remote_only(&bootstrap, LOADED, 0, 25);
    let reader = Reader::start(Client::ConfluentPython, &bootstrap, "cold", LOADED, &[0, 1]);
    reader.and_then(|it| it.finish(&[0, 1], &mut history)).expect("the consumer ends");
    let violations = history.violations();
    assert!(violations.is_empty(), "{:#?}", &violations[..violations.len().min(20)]);
    await_no_problem(&bootstrap);
}

/// Tests that a tiered segment can be read back when it is large enough to need two upload parts
/// and two read cache chunks.
fn a_multipart_upload_is_read_back(cluster: &TestCluster) {
    let directory = tempfile::tempdir().expect("a directory");
    let input = directory.path().join("records.txt");
    let lines: String = (0..130).map(|number| format!("{number:0>50000}\n")).collect();
    std::fs::write(&input, &lines).expect("written");
    let bootstrap = cluster.bootstrap();
    keld(&bootstrap, &format!("produce large --file {}", input.display()));
    await_remote_only(&bootstrap, "large", 0, 100);
    assert!(keld(&bootstrap, "consume large -o beginning -c 130") == lines, "other records");
}

/// Tests reassigning a tiered topic to a new broker. The broker must copy only the newest local
/// segments, and still serve all records.
fn a_new_replica_copies_only_the_tail(cluster: &mut TestCluster, ledger: &Ledger) {
    let new = cluster.add_node(&NodePlan::new(Broker::Keld, Roles::Broker));
    cluster.await_brokers(&cluster.brokers());
    // A broker that had copied old segments would keep them.
    let topic = &ledger.topic;
    keld(&cluster.bootstrap(), &format!("config set topic:{topic} local.retention.bytes=-2"));
    reassign(cluster, topic, &[new]);
    for index in 0..2 {
        let directory = cluster.log_directory(new, topic, index).expect("a directory");
        let first = base_offset(&files(&directory, ".log")[0]);
        assert!(first >= ledger.end(index as usize) - 42, "the replica starts at {first}");
        eventually("the new leader has the log start", || {
            let log_start = list_offset(&cluster.node(new).bootstrap(), topic, index, LOG_START)?;
            ensure!(log_start == 0, "{log_start}");
            Ok(())
        });
    }
}
