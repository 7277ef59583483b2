//! Nodes that are killed, stopped, paused and restarted.

use super::{Stage, create, hold, ok};
use crate::support::{Member, numbered, produce, start, unique, until_assigned};
use keld_testkit::{Broker, Client, ClusterPlan, NodePlan, Roles, eventually};
use keld_wire::messages::FindCoordinatorRequest;
use serde_json::json;
use std::time::Duration;

/// Maximum unavailability that clients see during a clean shutdown.
const STOP_SILENCE_MS: u64 = 3000;
/// The longest time in milliseconds that a producer may go without an acknowledgement after a
/// broker is killed, given a broker session timeout of 3 s.
const KILL_SILENCE_MS: u64 = 15_000;
/// The longest time in milliseconds that a producer may go without an acknowledgement when its
/// request is never answered. The request times out after 30 s.
const HELD_SILENCE_MS: u64 = 35_000;
/// How long a test pauses a node. It exceeds both the broker session timeout and the maximum
/// replica lag of the test clusters.
const LONG_PAUSE: Duration = Duration::from_secs(5);

#[test]
fn the_leader_is_killed() {
    let mut stage = Stage::start(ClusterPlan::keld(3)).with(Client::Java);
    let leader = stage.leader(0);
    stage.cluster.kill(leader);
    stage.await_other_leader(0, leader);
    stage.flows();
    stage.cluster.restart(leader);
    let silence = stage.finish();
    assert!(silence.length_ms < KILL_SILENCE_MS, "{silence:?}");
}

/// Tests a leader failover for a topic with many partitions, which go idle in the followers' fetch
/// sessions. A new record or a leader change must make the followers fetch them again.
#[test]
fn the_leader_of_many_idle_partitions_is_killed() {
    let mut stage = Stage::start(ClusterPlan::keld(3));
    let (idle, brokers) = (unique("idle"), stage.cluster.brokers());
    let leader = brokers[0];
    create(&stage.cluster, &idle, &vec![brokers; 80], &[]);
    stage.cluster.await_in_sync(&idle);
    let write = |stage: &mut Stage, partition| {
        let mut driver = start(Client::ConfluentPython, &stage.cluster.bootstrap());
        stage.flows();
        produce(&mut driver, &idle, partition, &numbered(2, "rare"))
    };
    assert_eq!(write(&mut stage, 70), [0, 1]);
    let states = ok(stage.cluster.partitions(&idle));
    assert!(states[70].is_in_sync(), "acknowledged without a follower: {:?}", states[70]);
    stage.cluster.kill(leader);
    stage.cluster.await_leader(&idle, 70, Some(leader));
    assert_eq!(write(&mut stage, 70), [2, 3]);
    assert_eq!(write(&mut stage, 71), [0, 1]);
    stage.cluster.restart(leader);
    stage.cluster.await_in_sync(&idle);
    stage.finish();
}

#[test]
fn the_leader_is_stopped() {
    let mut stage = Stage::start(ClusterPlan::keld(3)).with(Client::Java);
    let leader = stage.leader(0);
    stage.cluster.stop(leader);
    assert_ne!(stage.leader(0), leader);
    stage.flows();
    stage.cluster.restart(leader);
    let silence = stage.finish();
    assert!(silence.length_ms < STOP_SILENCE_MS, "{silence:?}");
}

#[test]
fn the_leader_is_paused_for_longer_than_the_session_timeout() {
    let mut stage = Stage::start(ClusterPlan::keld(3));
    let leader = stage.leader(0);
    stage.cluster.pause(leader);
    stage.await_other_leader(0, leader);
    hold("it stands still", Duration::from_secs(1), || true);
    stage.cluster.resume(leader);
    stage.await_in_sync(leader, true);
    let silence = stage.finish();
    assert!(silence.length_ms < HELD_SILENCE_MS, "{silence:?}");
}

#[test]
fn the_active_controller_is_killed() {
    let mut nodes = vec![NodePlan::new(Broker::Keld, Roles::Controller); 3];
    nodes.extend(vec![NodePlan::new(Broker::Keld, Roles::Broker); 3]);
    let mut stage = Stage::start(ClusterPlan::new(nodes)).with(Client::FranzGo);
    for _ in 0..2 {
        let controller = stage.cluster.await_controller(None);
        stage.cluster.kill(controller);
        stage.cluster.await_controller(Some(controller));
        stage.flows();
        stage.cluster.restart(controller);
    }
    // The new controller works: it elects a new leader when a broker stops.
    let leader = stage.leader(0);
    stage.cluster.stop(leader);
    assert_ne!(stage.leader(0), leader);
    stage.cluster.restart(leader);
    let silence = stage.finish();
    assert!(silence.length_ms < STOP_SILENCE_MS, "{silence:?}");
}

#[test]
fn the_active_controller_that_is_also_a_partition_leader_is_killed() {
    let mut stage = Stage::start(ClusterPlan::keld(3));
    let controller = stage.cluster.await_controller(None);
    let led = stage.cluster.await_in_sync(&stage.topic);
    let led = led.iter().find(|state| state.leader == controller).expect("each leads one").index;
    stage.cluster.kill(controller);
    stage.await_other_leader(led, controller);
    stage.flows();
    stage.cluster.restart(controller);
    stage.finish();
}

#[test]
fn all_nodes_are_killed_at_once() {
    let mut stage = Stage::start(ClusterPlan::keld(3)).with(Client::Java);
    for _ in 0..2 {
        let ids = stage.cluster.ids();
        ids.iter().for_each(|id| stage.cluster.kill(*id));
        stage.cluster.restart_all(&ids);
        stage.flows();
    }
    stage.finish();
}

#[test]
fn all_nodes_are_killed_at_once_and_one_stays_down() {
    let mut stage = Stage::start(ClusterPlan::keld(3));
    let ids = stage.cluster.ids();
    ids.iter().for_each(|id| stage.cluster.kill(*id));
    stage.cluster.restart_all(&ids[..2]);
    stage
        .cluster
        .await_partitions("two replicas are in sync", &stage.topic, |state| state.isr == ids[..2]);
    stage.flows();
    stage.cluster.restart(ids[2]);
    stage.finish();
}

#[test]
fn all_nodes_are_stopped_one_after_the_other() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    let brokers = stage.cluster.brokers();
    brokers.iter().for_each(|id| stage.cluster.stop(*id));
    stage.cluster.restart_all(&brokers);
    stage.flows();
    stage.finish();
}

#[test]
fn a_wiped_node_comes_back() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    let leader = stage.leader(0);
    stage.cluster.kill(leader);
    stage.cluster.wipe(leader);
    stage.cluster.restart(leader);
    stage.await_in_sync(leader, true);
    stage.flows();
    stage.finish();
}

#[test]
fn each_node_is_restarted_in_turn() {
    let mut stage = Stage::start(ClusterPlan::keld(3)).with(Client::FranzGo);
    for id in stage.cluster.ids() {
        stage.cluster.stop(id);
        stage.flows();
        stage.cluster.restart(id);
        stage.cluster.await_in_sync(&stage.topic);
    }
    let silence = stage.finish();
    assert!(silence.length_ms < STOP_SILENCE_MS, "{silence:?}");
}

#[test]
fn one_leader_after_the_other_is_killed() {
    let mut stage = Stage::start(ClusterPlan::keld(3)).with(Client::FranzGo);
    for _ in 0..3 {
        let leader = stage.leader(0);
        stage.cluster.kill(leader);
        stage.await_other_leader(0, leader);
        stage.flows();
        stage.cluster.restart(leader);
        stage.cluster.await_in_sync(&stage.topic);
    }
    stage.finish();
}

#[test]
fn a_follower_is_killed_again_and_again() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    let follower = stage.follower(0);
    for _ in 0..4 {
        stage.cluster.kill(follower);
        stage.cluster.restart(follower);
        stage.flows_to(&[0]);
    }
    stage.finish();
}

/// Tests failover to a replica that has only just joined the ISR, and whose high watermark may
/// therefore be stale.
#[test]
fn the_leader_is_killed_right_after_a_follower_rejoins_the_isr() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    for _ in 0..3 {
        let (leader, follower) = (stage.leader(0), stage.follower(0));
        stage.cluster.kill(follower);
        stage.flows_to(&[0]);
        stage.cluster.restart(follower);
        stage.await_in_sync(follower, true);
        stage.cluster.kill(leader);
        stage.await_other_leader(0, leader);
        stage.cluster.restart(leader);
        stage.cluster.await_in_sync(&stage.topic);
    }
    stage.finish();
}

#[test]
fn a_paused_follower_leaves_the_isr_and_rejoins() {
    let mut stage = Stage::start(ClusterPlan::keld(3));
    let controller = stage.cluster.await_controller(None);
    let brokers = stage.cluster.brokers();
    let follower = brokers.into_iter().find(|id| *id != controller).expect("three brokers");
    // Requests for the partitions that the paused node leads block until it resumes.
    let states = stage.cluster.await_in_sync(&stage.topic);
    let others = states.iter().filter(|state| state.leader != follower).map(|state| state.index);
    stage.cluster.pause(follower);
    stage.await_in_sync(follower, false);
    stage.flows_to(&others.collect::<Vec<i32>>());
    stage.cluster.resume(follower);
    stage.await_in_sync(follower, true);
    stage.finish();
}

#[test]
fn all_brokers_are_paused_and_resumed() {
    let mut stage = Stage::start(ClusterPlan::keld(3));
    let ids = stage.cluster.ids();
    ids.iter().for_each(|id| stage.cluster.pause(*id));
    hold("nothing runs", LONG_PAUSE, || true);
    ids.iter().for_each(|id| stage.cluster.resume(*id));
    stage.flows();
    stage.finish();
}

#[test]
fn two_of_five_nodes_are_killed() {
    let mut stage = Stage::start(ClusterPlan::keld(5));
    let leader = stage.leader(0);
    let controller = stage.cluster.await_controller(None);
    let other = stage.cluster.ids().into_iter().find(|id| ![leader, controller].contains(id));
    let other = if leader == controller { other.expect("five nodes") } else { controller };
    stage.cluster.kill(leader);
    stage.cluster.kill(other);
    // A partition with one replica left rejects writes. With two it accepts them.
    let states = stage.cluster.await_partitions("who is left leads", &stage.topic, |state| {
        ![leader, other].contains(&state.leader) && state.leader >= 0
    });
    let has_two =
        |replicas: &[i32]| replicas.iter().filter(|id| ![leader, other].contains(id)).count() >= 2;
    let writable: Vec<i32> =
        states.iter().filter(|state| has_two(&state.replicas)).map(|state| state.index).collect();
    stage.flows_to(&writable);
    stage.cluster.restart_all(&[leader, other]);
    stage.finish();
}

/// Tests that committed offsets survive when the group coordinator is killed, and that the consumer
/// continues with the new coordinator.
#[test]
fn the_coordinator_of_a_group_is_killed() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    let group = unique("staged-group");
    let mut driver = start(Client::Java, &stage.cluster.bootstrap());
    driver.call("join", json!({ "consumer": "c", "group": group, "topics": [stage.topic] }));
    let member = Member { driver: &mut driver, consumer: "c".to_owned() };
    until_assigned(&mut [member], |held| held[0].len() == 3);
    let place = json!({ "consumer": "c", "group": group, "topic": stage.topic, "partition": 0 });
    let at = |offset: i64| {
        let mut command = place.clone();
        command["offset"] = json!(offset);
        command
    };
    driver.call("commit", at(7));
    let request = FindCoordinatorRequest {
        coordinator_keys: vec![group.as_str().into()],
        ..FindCoordinatorRequest::default()
    };
    let coordinator = ok(stage.cluster.ask(request)).coordinators[0].node_id;
    stage.cluster.kill(coordinator);
    let committed =
        eventually("another coordinator", || driver.try_call("committed", place.clone()));
    assert_eq!(committed, 7);
    eventually("the member commits again", || {
        driver.call("poll", json!({ "consumer": "c", "count": 1, "timeout_ms": 200 }));
        driver.try_call("commit", at(9))
    });
    assert_eq!(driver.call("committed", place.clone()), 9);
    stage.cluster.restart(coordinator);
    stage.finish();
}
