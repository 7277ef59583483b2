//! `keld link promote` while a broker of either cluster is down or cut off.

use super::{create, ok, share};
use crate::links::{alone, link_at, shell};
use crate::support::{numbered, produce, read, start, unique};
use keld_testkit::{Client, ClusterPlan, TestCluster, eventually, in_own_network};
use serde_json::json;

/// Returns a plan for a cluster with one controller (node 1) and two brokers (nodes 2 and 3).
fn two_brokers() -> ClusterPlan {
    let single =
        ["default.replication.factor", "offsets.topic.replication.factor", "min.insync.replicas"];
    single
        .into_iter()
        .fold(ClusterPlan::keld_with_dedicated_controller(2), |plan, name| plan.with(name, "1"))
}

fn write(at: &str, topic: &str, partition: i32, count: usize) {
    produce(&mut start(Client::FranzGo, at), topic, partition, &numbered(count, "record"));
}

#[track_caller]
fn assert_has(at: &str, topic: &str, partition: i32, count: usize) {
    let found =
        read(&mut start(Client::FranzGo, at), topic, partition, json!({ "offset": 0 }), count);
    assert_eq!(found.len(), count);
}

#[track_caller]
fn await_no_lag(at: &str) {
    eventually("the mirrors have no lag", || {
        let described = link_at(at, "describe west");
        if described["behind_records"] == 0 { Ok(()) } else { Err(described) }
    });
}

/// Asserts that `keld link promote`, which makes mirror topics writable, is blocked on the cluster
/// at address `at`. Repeats the command until it fails with `reason` in its output. It must never
/// succeed.
#[track_caller]
fn assert_promotion_waits(at: &str, reason: &str) {
    eventually(&format!("promote waits because {reason}"), || {
        let line = "if keld link promote west --timeout 1 -b $AT 2>&1; then exit 1; fi";
        let output = shell(line, &[("AT", at)]);
        if output.contains(reason) { Ok(()) } else { Err(output) }
    });
    assert!(link_at(at, "describe west")["behind_records"].is_null());
}

#[test]
fn promote_waits_for_a_source_partition_without_a_leader() {
    let _share = share();
    let mut source = ok(TestCluster::start(two_brokers()));
    let (mirror, topic) = (alone("ZWFzdC1lYXN0LWVhc3QtNA"), unique("orders"));
    let (from, at) = (source.node(2).bootstrap(), mirror.bootstrap());
    create(&source, &topic, &[vec![2], vec![3]], &[]);
    link_at(&at, &format!("create west --from {from} --topics {topic}"));
    await_no_lag(&at);
    link_at(&at, "pause west");
    write(&from, &topic, 1, 30);
    source.stop(3);
    link_at(&at, "resume west");

    assert_promotion_waits(&at, &format!("{topic}-1: the source partition has no leader"));
    source.restart(3);
    link_at(&at, "promote west");
    assert_has(&at, &topic, 1, 30);
}

#[test]
fn promote_waits_for_a_mirror_partition_without_a_leader() {
    let _share = share();
    let mut mirror = ok(TestCluster::start(two_brokers()));
    let (source, topic) = (alone("d2VzdC13ZXN0LXdlc3QtNA"), unique("orders"));
    let (from, at) = (source.bootstrap(), mirror.node(2).bootstrap());
    start(Client::FranzGo, &from).call("create_topic", json!({ "topic": topic, "partitions": 2 }));
    link_at(&at, &format!("create west --from {from} --topics {topic}"));
    await_no_lag(&at);
    mirror.stop(3);
    (0..2).for_each(|partition| write(&from, &topic, partition, 30));

    assert_promotion_waits(&at, "it has no leader in this cluster");
    mirror.restart(3);
    link_at(&at, "promote west");
    (0..2).for_each(|partition| assert_has(&at, &topic, partition, 30));
}

#[test]
fn promote_does_not_trust_a_source_leader_that_was_replaced() {
    let _share = share();
    in_own_network(|| {
        let mut source = ok(TestCluster::start(two_brokers().on_switch()));
        let (mirror, topic) = (alone("ZWFzdC1lYXN0LWVhc3QtNQ"), unique("orders"));
        let (old, new, at) =
            (source.node(2).bootstrap(), source.node(3).bootstrap(), mirror.bootstrap());
        create(&source, &topic, &[vec![2, 3]], &[]);
        write(&old, &topic, 0, 100);
        link_at(&at, &format!("create west --from {old} --topics {topic} --groups ''"));
        await_no_lag(&at);
        link_at(&at, "pause west");

        // Broker 3 takes over and acknowledges more. Then only broker 2 answers, and still leads.
        source.lose(&[2], &[1, 3]);
        eventually("broker 3 leads", || match source.partitions_seen_by(3, &topic) {
            Ok(states) if states[0].leader == 3 => Ok(()),
            other => Err(format!("{other:?}")),
        });
        write(&new, &topic, 0, 60);
        source.unplug(3);
        link_at(&at, "resume west");

        assert_promotion_waits(&at, "source broker 3 does not respond");
        source.plug(3);
        source.stop_dropping_packets();
        link_at(&at, "promote west");
        assert_has(&at, &topic, 0, 160);
    });
}
