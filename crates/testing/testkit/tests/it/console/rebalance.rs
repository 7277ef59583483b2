//! The reassignments page: self-balancing on Keld, and the manual plan on Apache Kafka.

use keld_testkit::{Broker, ClusterPlan, NodePlan, Roles, TestCluster};
use serde_json::json;

use super::fixture::{ConsoleProcess, Target};
use super::{Visitor, keld};

/// Checks the web console's reassignments page on a single-broker cluster, which has nothing to
/// balance.
pub(super) fn check(visitor: &mut Visitor, target: &Target<'_>) {
    visitor.go("moves");
    visitor.see("The cluster is balanced");
    if !target.is_keld {
        return visitor.see("Self-balancing needs Keld brokers");
    }
    visitor.see("A single broker has nothing to balance");
    for mode in ["off", "advise"] {
        set_mode(visitor, mode);
    }
}

fn set_mode(visitor: &mut Visitor, mode: &str) {
    visitor.press("Change mode");
    visitor.choose("Mode", mode);
    visitor.answer("Set mode");
    visitor.act("see", json!({ "text": format!("mode {mode}"), "within": ".balancer" }));
}

/// Creates a topic whose six partitions are all on broker 1.
fn create_lopsided(cluster: &TestCluster, topic: &str) {
    let bootstrap = cluster.bootstrap();
    let create = ["kafka-topics", "--bootstrap-server", &bootstrap, "--create", "--topic", topic];
    keld(&bootstrap, &[&create[..], &["--replica-assignment", "1,1,1,1,1,1"]].concat(), "");
    cluster.await_in_sync(topic);
    for partition in 0..6 {
        let records = format!("{}\n", "x".repeat(1_000)).repeat(300);
        keld(&bootstrap, &["produce", topic, "-p", &partition.to_string()], &records);
    }
}

/// Waits until at least one partition of `topic` has been reassigned away from broker 1.
fn await_spread(cluster: &TestCluster, topic: &str) {
    keld_testkit::eventually("the topic is spread", || {
        let states = cluster.partitions(topic).map_err(|error| error.to_string())?;
        let is_moved = states.iter().any(|state| !state.replicas.contains(&1));
        if is_moved { Ok(()) } else { Err(format!("{states:?}")) }
    });
}

/// Opens the reassignments page of `cluster` through `keld console`.
fn open(cluster: &TestCluster, home: &std::path::Path) -> (ConsoleProcess, Visitor) {
    super::fixture::write_profile(
        home,
        "shop",
        &format!("bootstrap.servers={}\n", cluster.bootstrap()),
    );
    let console = ConsoleProcess::start(home, &[]);
    let mut visitor = Visitor::at(&console.url("shop"));
    visitor.go("moves");
    (console, visitor)
}

#[test]
fn the_advised_plan_is_shown_and_executed() {
    let plan = ClusterPlan::keld(3)
        .with("min.insync.replicas", "1")
        .with("broker.session.timeout.ms", "60000")
        .with("keld.balancer.interval.ms", "500")
        .with("keld.balancer.settle.ms", "500")
        .with("keld.balancer.min.bytes", "0");
    let cluster = TestCluster::start(plan).expect("a cluster");
    let home = tempfile::tempdir().expect("a directory");
    create_lopsided(&cluster, "orders");
    let (_console, mut visitor) = open(&cluster, home.path());
    visitor.see("4 moves would balance the cluster");
    visitor.see("narrows the gap in disk use between brokers 1 and");
    visitor.picture("self-balancing-advice");
    visitor.press("Rebalance");
    visitor.answer("Start rebalance");
    visitor.see("4 partitions reassigned");
    await_spread(&cluster, "orders");

    set_mode(&mut visitor, "on");
    create_lopsided(&cluster, "payments");
    visitor.see("Recent moves");
    visitor.act("see", json!({ "text": "The cluster is balanced", "within": ".balancer" }));
    visitor.picture("self-balancing-on");
    visitor.is_content();
}

#[test]
fn a_kafka_cluster_is_rebalanced_manually() {
    let nodes = [Roles::Both, Roles::Broker].map(|roles| NodePlan::new(Broker::Kafka, roles));
    let plan = ClusterPlan::new(nodes.to_vec())
        .with("min.insync.replicas", "1")
        .with("broker.session.timeout.ms", "60000");
    let cluster = TestCluster::start(plan).expect("a cluster");
    let home = tempfile::tempdir().expect("a directory");
    create_lopsided(&cluster, "orders");
    let (_console, mut visitor) = open(&cluster, home.path());
    visitor.see("Self-balancing needs Keld brokers");
    visitor.see("narrows the gap in disk use between brokers 1 and 2");
    visitor.picture("rebalance-kafka");
    visitor.press("Rebalance");
    visitor.answer("Start rebalance");
    visitor.see("3 partitions reassigned");
    await_spread(&cluster, "orders");
    visitor.is_content();

    // A drain leaves no mark that Kafka would not understand.
    let bootstrap = cluster.bootstrap();
    assert!(keld(&bootstrap, &["cluster", "drain", "2"], "").contains("holds no replicas"));
    assert!(!keld(&bootstrap, &["config", "get", "brokers"], "").contains("keld.balancer"));
}
