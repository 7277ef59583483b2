//! Tests that Keld and Apache Kafka with Aiven's tiered storage plugin can use the same remote
//! storage directory, both one after the other and as brokers of one cluster.

use super::fixture::{
    FAST, FIRST_PENDING_UPLOAD, LAST_TIERED, LOCAL_START, LOG_START, Ledger, base_offset, files,
    list_offset, reassign,
};
use crate::support::start;
use anyhow::ensure;
use keld_testkit::{
    Broker, Client, ClusterPlan, Driver, NodePlan, Roles, TestCluster, aiven_options, eventually,
    setup,
};

const ONE_REPLICA: [&str; 5] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "min.insync.replicas",
    "rlmm.config.remote.log.metadata.topic.replication.factor",
    "rlmm.config.remote.log.metadata.topic.min.isr",
];

#[test]
fn kafka_and_keld_serve_each_others_remote_segments() {
    let store = tempfile::tempdir().expect("a directory");
    let plugin = aiven_options(&setup::aiven_plugin().expect("the plugin"), store.path());
    let plan = ClusterPlan::new(vec![NodePlan::new(Broker::Kafka, Roles::Both)]);
    let plan = plugin.iter().fold(plan, |plan, (name, value)| plan.with(name, value));
    let plan = FAST.iter().fold(plan, |plan, (name, value)| plan.with(name, value));
    let plan = ONE_REPLICA.iter().fold(plan, |plan, name| plan.with(name, "1"));
    // The JVM needs longer sessions on a busy machine.
    let plan = plan.with("broker.session.timeout.ms", "9000");
    // Keld has to read the plugin's compressed chunks.
    let plan = plan.with_node_option(1, "rsm.config.compression.enabled", "true");
    let mut cluster = TestCluster::start(plan).expect("Kafka");
    let mut ledger = Ledger::create(&cluster.bootstrap(), 1);
    let mut client = start(Client::ConfluentPython, &cluster.bootstrap());
    write_and_tier(&cluster, 1, &mut ledger, &mut client);

    for broker in [Broker::Keld, Broker::Kafka] {
        let before = tier_offsets(&cluster, &ledger);
        cluster.stop(1);
        cluster.hand_over(1, broker);
        cluster.restart(1);
        assert_eq!(tier_offsets(&cluster, &ledger), before, "{broker:?}");
        client = start(Client::ConfluentPython, &cluster.bootstrap());
        write_and_tier(&cluster, 1, &mut ledger, &mut client);
        ledger.verify(&mut client);
    }

    // Each program starts a replica from the other's segments, and then leads.
    let keld = cluster.add_node(&NodePlan::new(Broker::Keld, Roles::Broker));
    cluster.await_brokers(&[1, keld]);
    reassign(&cluster, &ledger.topic, &[keld]);
    assert_has_only_the_tail(&cluster, keld, &ledger);
    write_and_tier(&cluster, keld, &mut ledger, &mut client);
    reassign(&cluster, &ledger.topic, &[keld, 1]);
    assert_has_only_the_tail(&cluster, 1, &ledger);
    cluster.kill(keld);
    cluster.await_partitions("Kafka leads", &ledger.topic, |state| state.leader == 1);
    write_and_tier(&cluster, 1, &mut ledger, &mut client);
    ledger.verify(&mut client);
}

fn write_and_tier(cluster: &TestCluster, leader: i32, ledger: &mut Ledger, client: &mut Driver) {
    ledger.write(client);
    ledger.await_tiered(&cluster.node(leader).bootstrap());
}

/// Waits until all closed segments of the test topic's partition 1 exist only in remote storage.
/// Returns four offsets from ListOffsets: the log start, the local log start, the last tiered
/// offset and the first offset that is not uploaded yet.
fn tier_offsets(cluster: &TestCluster, ledger: &Ledger) -> [i64; 4] {
    eventually("the tiers meet", || {
        let list = |spec| list_offset(&cluster.node(1).bootstrap(), &ledger.topic, 1, spec);
        let offsets =
            [list(LOG_START)?, list(LOCAL_START)?, list(LAST_TIERED)?, list(FIRST_PENDING_UPLOAD)?];
        let directory = cluster.log_directory(1, &ledger.topic, 1)?;
        let active = files(&directory, ".log").last().map_or(-1, |path| base_offset(path));
        ensure!(offsets == [0, active, active - 1, active], "{offsets:?} with {active} active");
        Ok(offsets)
    })
}

fn assert_has_only_the_tail(cluster: &TestCluster, id: i32, ledger: &Ledger) {
    let directory = cluster.log_directory(id, &ledger.topic, 1).expect("a directory");
    let first = base_offset(&files(&directory, ".log")[0]);
    assert!(first >= ledger.end(1) - 20, "node {id} starts at {first}");
}
