//! Nodes that are killed during partition reassignments or while partitions are added.
//!
//! A scenario stalls a reassignment by isolating the new replica from the other brokers but not
//! from the controller. The reassignment then stays in progress for as long as needed.

use super::{Stage, add_partitions, reassign};
use keld_testkit::{Broker, ClusterPlan, NodePlan, PartitionState, Roles, eventually};

/// A stalled reassignment of partition 0 from its leader to another broker.
struct Move {
    leader: i32,
    newcomer: i32,
    wanted: Vec<i32>,
}

impl Move {
    /// Starts a reassignment of partition 0 that stalls. One broker must have no replica of that
    /// partition, to serve as the destination.
    #[track_caller]
    fn held_up(stage: &Stage) -> Self {
        let brokers = stage.cluster.brokers();
        let state = stage.cluster.await_in_sync(&stage.topic).swap_remove(0);
        let is_new = |id: &&i32| !state.replicas.contains(id);
        let newcomer = *brokers.iter().find(is_new).expect("more brokers than replicas");
        stage.cluster.network().isolate(newcomer, &brokers, true, true);
        let mut wanted = vec![newcomer];
        wanted.extend(state.replicas.iter().filter(|id| **id != state.leader));
        reassign(&stage.cluster, &stage.topic, 0, Some(wanted.clone()));
        let this = Self { leader: state.leader, newcomer, wanted };
        this.is_under_way(stage);
        this
    }

    /// Waits until the reassignment's destination broker is a replica of partition 0 but is not in
    /// the ISR.
    #[track_caller]
    fn is_under_way(&self, stage: &Stage) {
        stage.cluster.await_partitions("the reassignment has started", &stage.topic, |state| {
            state.index != 0 || self.is_between(state)
        });
    }

    fn is_between(&self, state: &PartitionState) -> bool {
        state.replicas.len() == 4 && !state.isr.contains(&self.newcomer)
    }

    /// Restores the network between the brokers, and waits until partition 0 has its target
    /// replicas and all of them are in sync.
    #[track_caller]
    fn ends(&self, stage: &Stage) {
        stage.cluster.network().heal();
        stage.cluster.await_partitions("it is complete", &stage.topic, |state| {
            state.index != 0 || state.replicas == self.wanted && state.is_in_sync()
        });
    }

    #[track_caller]
    fn has_left_the_disk(&self, stage: &Stage) {
        eventually("the replica that left is deleted", || {
            let folder = stage.cluster.log_directory(self.leader, &stage.topic, 0);
            let folder = folder.map_err(|error| format!("{error:#}"))?;
            if folder.exists() { Err(folder.display().to_string()) } else { Ok(()) }
        });
    }
}

#[test]
fn the_leader_is_killed_during_a_reassignment() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(4));
    let moving = Move::held_up(&stage);
    stage.flows();
    stage.cluster.kill(moving.leader);
    stage.await_other_leader(0, moving.leader);
    // The two remaining replicas are enough for the reassignment to continue.
    stage.flows_to(&[0]);
    moving.ends(&stage);
    stage.cluster.restart(moving.leader);
    moving.has_left_the_disk(&stage);
    stage.finish();
}

#[test]
fn the_destination_broker_is_killed_during_a_reassignment() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(4));
    let moving = Move::held_up(&stage);
    stage.cluster.kill(moving.newcomer);
    stage.flows_to(&[0]);
    moving.is_under_way(&stage);
    stage.cluster.network().heal();
    stage.cluster.restart(moving.newcomer);
    moving.ends(&stage);
    moving.has_left_the_disk(&stage);
    stage.finish();
}

/// A reassignment completes although its destination broker loses its partial copy and must start
/// again.
#[test]
fn the_destination_broker_is_wiped_during_a_reassignment() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(4));
    let moving = Move::held_up(&stage);
    stage.cluster.kill(moving.newcomer);
    stage.cluster.wipe(moving.newcomer);
    stage.cluster.network().heal();
    stage.cluster.restart(moving.newcomer);
    moving.ends(&stage);
    stage.flows();
    stage.finish();
}

/// If the active controller is killed during a partition reassignment, the next one completes it.
#[test]
fn the_controller_is_killed_during_a_reassignment() {
    let mut nodes = vec![NodePlan::new(Broker::Keld, Roles::Controller); 3];
    nodes.extend(vec![NodePlan::new(Broker::Keld, Roles::Broker); 4]);
    let mut stage = Stage::start(ClusterPlan::new(nodes));
    let moving = Move::held_up(&stage);
    let controller = stage.cluster.await_controller(None);
    stage.cluster.kill(controller);
    stage.cluster.await_controller(Some(controller));
    // The new replica is isolated from the other brokers, so partitions that it leads make no
    // progress.
    stage.flows_to(&[0]);
    moving.is_under_way(&stage);
    moving.ends(&stage);
    moving.has_left_the_disk(&stage);
    stage.cluster.restart(controller);
    stage.finish();
}

/// A node that was down while partitions were assigned to it hosts them after it restarts.
#[test]
fn partitions_are_added_while_a_replica_is_offline() {
    let mut stage = Stage::start(ClusterPlan::keld_with_dedicated_controller(3));
    let away = stage.leader(0);
    stage.cluster.kill(away);
    stage.await_other_leader(0, away);
    add_partitions(&stage.cluster, &stage.topic, 6);
    let states = stage.cluster.await_partitions("all are led", &stage.topic, |state| {
        state.leader >= 0 && state.leader != away
    });
    assert_eq!(states.len(), 6, "{states:?}");
    assert!(states.iter().all(|state| state.replicas.contains(&away)), "{states:?}");
    stage.write_and_read(&[3, 4, 5]);
    stage.flows();
    stage.cluster.restart(away);
    stage.await_in_sync(away, true);
    stage.finish();
}
