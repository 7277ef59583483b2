//! Views while their topics, their sources and the cluster change.

use keld_testkit::{Broker, ClusterPlan, NodeOptions, TestCluster, TestNode, free_port};

use crate::{psql, run, run_on};

#[test]
fn views_follow_pauses_erasures_and_renames() {
    let options = NodeOptions::default().with("keld.topic.delete.grace.ms", "3600000");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let directory = node.log_dir().display().to_string();
    run(&node, &["test_view_repairs.ViewRepairs"], &[("LOG_DIR", directory)]);
}

#[test]
fn views_continue_after_a_restore() {
    let store = tempfile::tempdir().expect("a directory");
    let options = NodeOptions::default()
        .with("keld.remote.location", &store.path().display().to_string())
        .with("remote.log.manager.task.interval.ms", "500")
        .with("rlmm.config.remote.log.metadata.topic.num.partitions", "1");
    for tests in ["test_view_repairs.BeforeRestore", "test_view_repairs.AfterRestore"] {
        let mut node = TestNode::started(Broker::Keld, options.clone()).expect("a node");
        run(&node, &[tests], &[]);
        node.kill();
    }
}

#[test]
fn views_say_why_they_differ_from_their_source() {
    let options = NodeOptions::default().with("keld.pipes.enable", "true");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let port = free_port().expect("a port").to_string();
    run(&node, &["test_view_caveats"], &[("POSTGRES_PORT", port), psql()]);
}

#[test]
fn forty_shop_reports_are_views_that_equal_postgresql() {
    let options = NodeOptions::default().with("keld.pipes.enable", "true");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let port = free_port().expect("a port").to_string();
    run(&node, &["test_shop_reports"], &[("POSTGRES_PORT", port), psql()]);
}

#[test]
fn a_lagging_view_raises_an_alert() {
    let http = format!("127.0.0.1:{}", free_port().expect("a port"));
    let options = NodeOptions::default()
        .with("keld.http.listeners", &http)
        .with("keld.metrics.health.interval.ms", "1000");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    run(&node, &["test_view_alerts"], &[("METRICS_ADDRESS", http)]);
}

#[test]
fn three_nodes_keep_views_equal_to_postgresql() {
    run_on_cluster("test_view_histories");
}

#[test]
fn three_nodes_with_a_frozen_one_make_no_record_late() {
    run_on_cluster("test_frozen_broker");
}

fn run_on_cluster(module: &str) {
    // Transactions must continue while the broker with their coordinator is frozen.
    let plan = ClusterPlan::keld(3)
        .with("keld.pipes.enable", "true")
        .with("transaction.state.log.replication.factor", "3")
        .with("transaction.state.log.min.isr", "2");
    let cluster = TestCluster::start(plan).expect("a cluster");
    let pid = |id| cluster.node(id).pid().expect("it runs").to_string();
    let variables = [
        ("BROKER_PIDS", [1, 2, 3].map(pid).join(" ")),
        ("POSTGRES_PORT", free_port().expect("a port").to_string()),
        psql(),
    ];
    run_on(&cluster.bootstrap(), &[module], &variables);
}
