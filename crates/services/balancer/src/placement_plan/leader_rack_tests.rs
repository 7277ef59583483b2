//! Plans for a topic with `keld.leader.rack`. Brokers 1 and 4 are in its rack `r1`.

use super::tests::{applied, ids, layout};
use super::*;

fn with_leader_rack(brokers: i32, replicas: &[&[i32]]) -> Layout {
    let partitions: Vec<_> = replicas.iter().map(|replicas| (replicas.to_vec(), 10)).collect();
    let mut cluster = layout(brokers, 3, &partitions);
    let topics = cluster.partitions.keys().map(|name| (name.topic.clone(), "r1".to_owned()));
    cluster.leader_racks = topics.collect();
    cluster
}

fn first_replicas(cluster: &Layout) -> Vec<i32> {
    let mut firsts: Vec<i32> = cluster.partitions.values().map(|it| it.replicas[0].get()).collect();
    firsts.sort_unstable();
    firsts
}

#[test]
fn leaders_stay_in_their_rack_and_that_is_no_obstacle() {
    let cluster = with_leader_rack(3, &[&[1, 2, 3][..]; 9]);
    let plan = rebalance(&cluster, &Policy::default());
    assert_eq!((plan.moves, plan.obstacles), (Vec::new(), Vec::new()));
}

#[test]
fn leaders_move_into_the_rack_and_are_balanced_within_it() {
    let lists: [&[i32]; 6] = [&[2, 3], &[3, 5], &[5, 1], &[6, 1], &[1, 2], &[1, 6]];
    let cluster = with_leader_rack(6, &lists);
    let moves = rebalance(&cluster, &Policy::default()).moves;
    assert!(moves.iter().any(|change| change.goal() == Goal::LeaderRack), "{moves:#?}");

    let after = applied(&cluster, &moves);
    assert_eq!(first_replicas(&after), [1, 1, 1, 4, 4, 4], "{moves:#?}");
    assert!(after.partitions.values().all(|it| after.spread(&it.replicas) == 2));
    assert_eq!(rebalance(&after, &Policy::default()).moves, []);
}

#[test]
fn a_rack_without_brokers_binds_no_leader() {
    let mut cluster = with_leader_rack(3, &[&[1, 2, 3][..]; 3]);
    cluster.leader_racks.values_mut().for_each(|rack| "other".clone_into(rack));
    let moves = rebalance(&cluster, &Policy::default()).moves;
    assert_eq!(first_replicas(&applied(&cluster, &moves)), [1, 2, 3]);
}

#[test]
fn a_dead_or_drained_leader_is_replaced_in_its_rack() {
    let mut cluster = with_leader_rack(6, &[&[1, 2], &[4, 2], &[4, 5]]);
    cluster.eligible.remove(&BrokerId::new(1));
    let dead = ids(&[1]).into_iter().collect();
    let policy = Policy { dead, repairs_only: true, ..Policy::default() };

    assert_eq!(rebalance(&cluster, &policy).moves[0].to, ids(&[4, 2]));
    assert_eq!(drain(&cluster, BrokerId::new(1)).unwrap()[0].to, ids(&[4, 2]));
}
