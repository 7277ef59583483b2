//! Nodes that pause for 15 s, as in a VM migration or a disk stall. That is five session timeouts
//! in these clusters, and less than a client's request timeout.

use super::{Stage, hold};
use keld_testkit::{Broker, Client, ClusterPlan, NodePlan, Roles};
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(15);

/// The longest time in milliseconds that a producer may go without an acknowledgement while a
/// leader is paused. Its request is answered after the pause or times out after 30 s.
const SILENCE_MS: u64 = 35_000;

/// The longest time in milliseconds that a producer may go without an acknowledgement while
/// controllers are paused. It is short, because client requests do not wait for controllers.
const CONTROLLER_SILENCE_MS: u64 = 3000;

/// Pauses `node` until other nodes lead its partitions, and then resumes it. The node continues its
/// in-flight work, but must no longer act as the leader.
fn stands_still(stage: &mut Stage, node: i32) {
    stage.cluster.pause(node);
    stage.cluster.await_partitions("others lead", &stage.topic, |state| {
        state.leader >= 0 && state.leader != node
    });
    hold("it stands still", PAUSE, || true);
    stage.cluster.resume(node);
    stage.await_in_sync(node, true);
}

#[test]
fn the_leader_is_paused_for_15_seconds() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3)).with(Client::Java);
    let leader = stage.leader(0);
    stands_still(&mut stage, leader);
    let silence = stage.finish();
    assert!(silence.length_ms < SILENCE_MS, "{silence:?}");
}

#[test]
fn the_active_controller_that_is_also_a_partition_leader_is_paused_for_15_seconds() {
    let mut stage = Stage::start(ClusterPlan::keld(3)).with(Client::Java);
    let controller = stage.cluster.await_controller(None);
    stands_still(&mut stage, controller);
    assert_ne!(stage.cluster.await_controller(None), controller, "it is the controller again");
    let silence = stage.finish();
    assert!(silence.length_ms < SILENCE_MS, "{silence:?}");
}

#[test]
fn the_active_controller_is_paused_for_15_seconds() {
    let mut nodes = vec![NodePlan::new(Broker::Keld, Roles::Controller); 3];
    nodes.extend(vec![NodePlan::new(Broker::Keld, Roles::Broker); 3]);
    let mut stage = Stage::start(ClusterPlan::new(nodes)).with(Client::Java);
    let before = stage.cluster.await_in_sync(&stage.topic);
    let controller = stage.cluster.await_controller(None);
    stage.cluster.pause(controller);
    let next = stage.cluster.await_controller(Some(controller));
    hold("it stands still", PAUSE, || true);
    stage.cluster.resume(controller);
    // The resumed controller learns that it is no longer active, and no partition is affected.
    stage.flows();
    assert_eq!(stage.cluster.await_controller(Some(controller)), next);
    assert_eq!(stage.cluster.await_in_sync(&stage.topic), before);
    let silence = stage.finish();
    assert!(silence.length_ms < CONTROLLER_SILENCE_MS, "{silence:?}");
}

#[test]
fn a_follower_is_paused_for_15_seconds() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    let (leader, follower) = (stage.leader(0), stage.follower(0));
    stage.cluster.pause(follower);
    stage.await_in_sync(follower, false);
    stage.flows_to(&[0]);
    hold("it stands still", PAUSE, || true);
    assert_eq!(stage.leader(0), leader, "a follower's pause is nothing to its leader");
    stage.cluster.resume(follower);
    stage.await_in_sync(follower, true);
    let silence = stage.finish();
    assert!(silence.length_ms < SILENCE_MS, "{silence:?}");
}

/// Two of five brokers pause together and resume one at a time.
#[test]
fn two_of_five_brokers_are_paused_for_15_seconds() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(5));
    // Partition 0 keeps two replicas of its three, the others at least one.
    let states = stage.cluster.await_in_sync(&stage.topic);
    let first = states[0].leader;
    let is_elsewhere = |id: &i32| !states[0].replicas.contains(id);
    let second = stage.cluster.brokers().into_iter().find(is_elsewhere).expect("five brokers");
    stage.cluster.pause(first);
    stage.cluster.pause(second);
    stage.cluster.await_partitions("others lead", &stage.topic, |state| {
        state.leader >= 0 && ![first, second].contains(&state.leader)
    });
    hold("they stand still", PAUSE, || true);
    stage.cluster.resume(second);
    stage.cluster.resume(first);
    stage.flows();
    let silence = stage.finish();
    assert!(silence.length_ms < SILENCE_MS, "{silence:?}");
}

/// Tests that a partition leader is not fenced when its process is paused for three quarters of the
/// time, as on an overloaded host.
#[test]
fn a_leader_keeps_leadership_through_repeated_short_pauses() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    let before = stage.cluster.await_in_sync(&stage.topic);
    let leader = stage.leader(0);
    for _ in 0..20 {
        stage.cluster.pause(leader);
        hold("it stands still", Duration::from_millis(240), || true);
        stage.cluster.resume(leader);
        hold("it runs", Duration::from_millis(80), || true);
    }
    stage.flows();
    assert_eq!(stage.cluster.await_in_sync(&stage.topic), before);
    stage.finish();
}
