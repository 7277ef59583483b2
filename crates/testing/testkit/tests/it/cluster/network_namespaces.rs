//! Nodes in separate network namespaces on a virtual switch. The kernel drops packets silently, so
//! connections stay open on both sides.

use super::{Stage, hold, share};
use keld_testkit::{ClusterPlan, PartitionState, TestCluster, eventually, in_own_network};
use std::time::Duration;

/// How long the network partition lasts after the other nodes have taken over.
const APART: Duration = Duration::from_secs(1);

/// Runs the test `scenario` in a subprocess with its own network namespace. Meanwhile it holds the
/// `MACHINE` lock, which keeps the test that overloads the CPUs from running.
#[track_caller]
fn on_switch(scenario: impl FnOnce()) {
    let _share = share();
    in_own_network(scenario);
}

fn stage(nodes: usize) -> Stage {
    Stage::start(ClusterPlan::keld(nodes).on_switch())
}

/// Waits until every partition of `topic` satisfies `wanted` in the metadata that `node` reports.
#[track_caller]
fn await_seen(
    cluster: &TestCluster,
    node: i32,
    topic: &str,
    wanted: impl Fn(&PartitionState) -> bool,
) {
    eventually(&format!("what node {node} sees"), || {
        let states = cluster.partitions_seen_by(node, topic);
        let states = states.map_err(|error| format!("{error:#}"))?;
        if states.iter().all(&wanted) { Ok(()) } else { Err(format!("{states:?}")) }
    });
}

/// Disconnects `node` from the network, and keeps it disconnected until the other nodes have taken
/// over the leadership of all partitions.
fn is_unplugged(mut stage: Stage, node: i32) {
    stage.cluster.unplug(node);
    stage.cluster.await_partitions("the others lead", &stage.topic, |state| {
        state.leader >= 0 && state.leader != node && !state.isr.contains(&node)
    });
    hold("they are apart", APART, || true);
    stage.cluster.plug(node);
    stage.await_in_sync(node, true);
    stage.finish();
}

/// Tests that followers report a partition as leaderless if its leader is killed while the
/// controller is paused and cannot elect a successor. If they still named the dead leader, clients
/// would go there and not refresh their metadata for a while.
#[test]
fn metadata_omits_a_killed_leader_while_the_controller_is_paused() {
    on_switch(|| {
        let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3).on_switch());
        let controller = stage.cluster.await_controller(None);
        let (leader, other) = (stage.leader(0), stage.leader(1));
        stage.cluster.pause(controller);
        stage.cluster.kill(leader);
        for node in stage.cluster.running_brokers() {
            await_seen(&stage.cluster, node, &stage.topic, |state| match state.index {
                0 => state.leader == -1,
                1 => state.leader == other,
                _ => state.leader >= 0,
            });
        }
        stage.cluster.resume(controller);
        stage.await_other_leader(0, leader);
        stage.cluster.restart(leader);
        stage.finish();
    });
}

#[test]
fn the_leader_is_unplugged() {
    on_switch(|| {
        let stage = stage(3);
        let leader = stage.leader(0);
        is_unplugged(stage, leader);
    });
}

#[test]
fn the_active_controller_is_unplugged() {
    on_switch(|| {
        let stage = stage(3);
        let controller = stage.cluster.await_controller(None);
        is_unplugged(stage, controller);
    });
}

/// Tests a one-way network partition between a partition leader and the other nodes. It drops the
/// leader's outgoing packets if `leader_sends` is set, and its incoming packets otherwise. Clients
/// can reach all nodes.
fn one_direction_is_lost(leader_sends: bool) {
    let mut stage = stage(3);
    let leader = stage.leader(0);
    let ids = stage.cluster.ids();
    let others: Vec<i32> = ids.iter().copied().filter(|id| *id != leader).collect();
    if leader_sends {
        stage.cluster.lose(&[leader], &others);
    } else {
        stage.cluster.lose(&others, &[leader]);
    }
    await_seen(&stage.cluster, others[0], &stage.topic, |state| {
        state.leader >= 0 && state.leader != leader
    });
    hold("they are apart", APART, || true);
    stage.cluster.stop_dropping_packets();
    stage.await_in_sync(leader, true);
    stage.finish();
}

#[test]
fn outbound_packets_of_the_leader_are_dropped() {
    on_switch(|| one_direction_is_lost(true));
}

#[test]
fn inbound_packets_of_the_leader_are_dropped() {
    on_switch(|| one_direction_is_lost(false));
}

#[test]
fn the_leaders_network_link_flaps() {
    on_switch(|| {
        let mut stage = stage(3);
        let node = stage.leader(0);
        for _ in 0..6 {
            stage.cluster.unplug(node);
            hold("out", Duration::from_millis(600), || true);
            stage.cluster.plug(node);
            hold("in", Duration::from_millis(600), || true);
        }
        stage.flows();
        stage.finish();
    });
}

/// All nodes are isolated for longer than the session timeout, and then recover.
#[test]
fn all_nodes_are_unplugged_at_once() {
    on_switch(|| {
        let mut stage = stage(3);
        let ids = stage.cluster.ids();
        ids.iter().for_each(|id| stage.cluster.unplug(*id));
        hold("nothing passes", Duration::from_secs(5), || true);
        ids.iter().for_each(|id| stage.cluster.plug(*id));
        stage.flows();
        stage.finish();
    });
}

/// Partitions two of five nodes, including the active controller, from the other three.
#[test]
fn a_network_partition_isolates_two_of_five_nodes_including_the_controller() {
    on_switch(|| {
        let mut stage = stage(5);
        let ids = stage.cluster.ids();
        let controller = stage.cluster.await_controller(None);
        let other = *ids.iter().find(|id| **id != controller).expect("five nodes");
        let few = [controller, other];
        let many: Vec<i32> = ids.into_iter().filter(|id| !few.contains(id)).collect();
        stage.cluster.lose(&few, &many);
        stage.cluster.lose(&many, &few);
        await_seen(&stage.cluster, many[0], &stage.topic, |state| many.contains(&state.leader));
        hold("they are apart", APART, || true);
        stage.cluster.stop_dropping_packets();
        few.iter().for_each(|id| stage.await_in_sync(*id, true));
        stage.finish();
    });
}
