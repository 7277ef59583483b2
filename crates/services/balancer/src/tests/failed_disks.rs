//! Tests that lost replicas are rebuilt, whatever else is going on.

use keld_types::BrokerId;

use super::simulated_cluster::{SimulatedCluster, ids, name};
use crate::{BalancerState, Goal};

fn rebuilt(cluster: &SimulatedCluster) -> Vec<i32> {
    let rebuilds = cluster.started.iter().filter(|change| change.goal == Goal::LostReplica);
    let mut indexes: Vec<i32> = rebuilds.map(|change| change.partition).collect();
    indexes.sort_unstable();
    indexes
}

#[test]
fn only_the_replicas_on_a_failed_disk_are_rebuilt_after_the_timeout() {
    let mut cluster = SimulatedCluster::new(4, 8);
    cluster.fail_disk(1, &[0, 2]);
    cluster.run(14);
    assert!(cluster.started.is_empty());
    assert_eq!(cluster.status().state, BalancerState::Holding);
    assert!(cluster.has_said("broker 1 has 2 offline replicas on a failed, hung or full disk"));

    cluster.run(5);
    assert_eq!(rebuilt(&cluster), [0, 2]);
    assert!(cluster.view.partitions.values().all(|view| view.in_sync.len() == 3));
}

#[test]
fn a_replica_that_returns_in_time_stays() {
    let mut cluster = SimulatedCluster::new(4, 8);
    cluster.fail_disk(1, &[0]);
    cluster.run(10);
    cluster.place(0, &[1, 2, 3]);
    cluster.run(30);
    assert!(cluster.started.is_empty());
    assert_eq!(cluster.status().state, BalancerState::Balanced);
}

#[test]
fn a_lost_replica_without_a_destination_is_a_problem() {
    let mut cluster = SimulatedCluster::new(3, 6);
    cluster.fail_disk(1, &[0]);
    cluster.run(20);
    assert_eq!(cluster.status().state, BalancerState::Obstructed);
    let [problem] = &cluster.status().problems[..] else { panic!("{:?}", cluster.status()) };
    assert!(problem.endangers_data && problem.message.contains("on a failed disk of broker 1"));
}

#[test]
fn a_broker_that_cannot_be_measured_does_not_block_a_rebuild() {
    let mut cluster = SimulatedCluster::new(5, 10);
    cluster.unmeasured = Some(BrokerId::new(5));
    cluster.fail_disk(1, &[0]);
    cluster.run(20);
    assert_eq!(rebuilt(&cluster), [0]);
    assert_eq!(cluster.view.partitions[&name(0)].replicas, ids(&[4, 2, 3]));
    assert_eq!(cluster.started.len(), 1);
}

#[test]
fn a_manual_reassignment_that_never_ends_does_not_block_a_rebuild() {
    let mut cluster = SimulatedCluster::new(5, 5);
    cluster.stop(1);
    cluster.reassign(&name(1), Some(ids(&[2, 3, 1])));
    cluster.run(25);
    assert_eq!(rebuilt(&cluster), [0, 3, 4]);
    assert!(cluster.view.partitions[&name(1)].is_reassigning());
}
