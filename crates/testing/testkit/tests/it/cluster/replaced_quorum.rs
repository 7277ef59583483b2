//! Follows "Controllers have different metadata" of the troubleshooting guide.

use super::{MORE, RATE, create, ok, share};
use keld_testkit::{Client, ClusterPlan, History, Reader, TestCluster, Workload};

#[test]
fn the_documented_recovery_brings_back_every_record() {
    let _share = share();
    let client = Client::ConfluentPython;
    let mut cluster = ok(TestCluster::start(ClusterPlan::keld(3)));
    create(&cluster, "orders", &[vec![3, 1, 2]], &[]);
    let mut history = History::default();
    let mut producer = ok(Workload::start(client, &cluster.bootstrap(), "orders", &[0], RATE));
    producer.await_progress(&[0], MORE);
    ok(producer.finish(&mut history));

    // Only node 3 keeps its volume. Each start of the others raises their epoch, until it is ahead.
    cluster.stop(3);
    let elections = cluster.node(3).output().matches("metadata quorum has").count();
    wipe_majority(&mut cluster);
    cluster.restart_all(&[1, 2]);
    for _ in 0..elections {
        cluster.kill(1);
        cluster.kill(2);
        cluster.restart_all(&[1, 2]);
    }
    ok(cluster.spawn(3));
    assert!(!ok(cluster.node_mut(3).wait_for_exit()).success());
    let output = cluster.node(3).output();
    assert!(output.contains("Controllers have different metadata"), "{output}");

    wipe_majority(&mut cluster);
    cluster.restart_all(&[3, 1]);
    cluster.restart(2);
    elect_unclean(&cluster);
    cluster.await_in_sync("orders");

    let reader = ok(Reader::start(client, &cluster.bootstrap(), "recovered", "orders", &[0]));
    ok(reader.finish(&[0], &mut history));
    assert!(history.violations().is_empty(), "{:?}", history.violations());
}

fn wipe_majority(cluster: &mut TestCluster) {
    for id in [1, 2] {
        cluster.kill(id);
        cluster.wipe(id);
    }
}

/// Node 3 left the ISR when it stopped.
fn elect_unclean(cluster: &TestCluster) {
    let mut command = std::process::Command::new(ok(keld_testkit::setup::keld_binary()));
    command.args(["kafka-leader-election", "--bootstrap-server", &cluster.bootstrap()]);
    command.args(["--election-type", "unclean", "--topic", "orders", "--partition", "0"]);
    let output = command.output().expect("keld runs");
    assert!(output.status.success(), "{output:?}");
}
