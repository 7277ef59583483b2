//! Examples of the goals of a rebalance, and of changes of the replication factor.

use keld_types::TopicName;

use super::tests::{applied, ids, layout};
use super::*;

fn copies(moves: &[Move]) -> usize {
    moves.iter().map(|change| change.added().count()).sum()
}

#[test]
fn moves_are_ordered_by_goal_with_leader_changes_first() {
    // Racks by remainder: 1 and 4 in r1, 2 and 5 in r2, 3 and 6 in r0. Broker 5 is dead.
    let mut partitions = vec![(vec![1, 4], 10), (vec![3, 5], 10)];
    partitions.extend(vec![(vec![1, 2], 10); 12]);
    let mut cluster = layout(6, 3, &partitions);
    cluster.eligible.remove(&BrokerId::new(5));
    let policy = Policy { dead: ids(&[5]).into_iter().collect(), ..Policy::default() };
    let moves = rebalance(&cluster, &policy).moves;
    let first_copy = moves.iter().position(|change| change.bytes_copied() > 0).expect("a copy");
    let mut goals: Vec<Goal> = moves[first_copy..].iter().map(Move::goal).collect();
    goals.dedup();
    assert_eq!(goals[..3], [Goal::Racks, Goal::LostReplica, Goal::Disk], "{moves:#?}");
    assert!(moves[first_copy..].iter().all(|change| change.bytes_copied() > 0));
    let explanation = moves[first_copy].reasons[0].to_string();
    assert!(
        explanation.starts_with("broker 4 shares its rack with another replica"),
        "{explanation}"
    );
}

#[test]
fn leadership_passes_along_a_chain_before_anything_is_copied() {
    // Brokers 1 and 3 share no partition.
    let lists = [[1, 2], [1, 2], [1, 2], [2, 3], [2, 3], [3, 4], [4, 3], [4, 1]];
    let cluster = layout(4, 0, &lists.map(|replicas| (replicas.to_vec(), 10)));
    let moves = rebalance(&cluster, &Policy { tolerance_percent: 30, ..Policy::default() }).moves;
    let loads = Loads::of(&applied(&cluster, &moves));
    assert!(ids(&[1, 2, 3, 4]).into_iter().all(|id| loads.leaders(id) == 2), "{moves:#?}");
    assert_eq!(copies(&moves), 0);
}

#[test]
fn a_move_must_gain_more_than_it_costs() {
    let plan = |sizes: [u64; 2], bytes_min| {
        let cluster = layout(2, 0, &[(vec![1], sizes[0]), (vec![1], 100), (vec![2], sizes[1])]);
        copies(&rebalance(&cluster, &Policy { bytes_min, ..Policy::default() }).moves)
    };
    assert_eq!(plan([100, 40], 0), 1, "the gap of 160 shrinks by 120");
    assert_eq!(plan([100, 60], 0), 0, "the gap of 140 would shrink by only 80");
    assert_eq!(plan([100, 40], 100), 0, "the deviation of 80 is below the minimum");
}

#[test]
fn larger_volumes_get_more_data_and_full_ones_get_none() {
    let mut cluster = layout(3, 0, &vec![(vec![1], 10); 40]);
    let volumes = [(1_000, 600), (3_000, 3_000), (1_000, 105)];
    let spaces = volumes.map(|(total, usable)| Space { total, usable });
    cluster.space = ids(&[1, 2, 3]).into_iter().zip(spaces).collect();
    let loads = Loads::of(&applied(&cluster, &rebalance(&cluster, &Policy::default()).moves));
    let bytes: Vec<u64> = ids(&[1, 2, 3]).into_iter().map(|id| loads.bytes(id)).collect();
    assert!(bytes[1] >= 2 * bytes[0] && bytes[2] == 0, "{bytes:?}");
}

#[test]
fn unequal_racks_and_too_few_brokers_are_obstacles() {
    // Broker 2 is alone in its rack, so it has a replica of every partition.
    let lists = [[1, 2], [2, 1], [3, 2], [3, 2], [1, 2], [2, 3]];
    let cluster = layout(3, 2, &lists.map(|replicas| (replicas.to_vec(), 1_024)));
    let plan = rebalance(&cluster, &Policy::default());
    assert_eq!(plan.moves, []);
    assert_eq!(
        plan.obstacles[0].message,
        "cannot even out disk use: broker 2 has 6.00 KiB and broker 1 has 3.00 KiB, but a move between them would put two replicas in one rack"
    );

    let cluster = layout(3, 0, &[(vec![1, 2, 3], 1)]);
    let plan =
        rebalance(&cluster, &Policy { dead: ids(&[3]).into_iter().collect(), ..Policy::default() });
    assert_eq!((plan.moves.len(), plan.obstacles[0].goal), (0, Goal::LostReplica));
    assert!(plan.obstacles[0].message.starts_with("1 replica of dead broker 3, such as t-0,"));
}

#[test]
fn a_large_cluster_is_balanced_with_few_bytes() {
    let partition = |index: i32| {
        let replicas = [0, 1, 2].map(|step| (index + step) % 12 + 1);
        (replicas.to_vec(), 1_000 + u64::from(index.unsigned_abs()) * 7_919 % 100_000)
    };
    let cluster = layout(21, 3, &(0..3_000).map(partition).collect::<Vec<_>>());
    let moves = rebalance(&cluster, &Policy::default()).moves;
    let loads = Loads::of(&applied(&cluster, &moves));
    let total: u64 = cluster.partitions.values().map(|placed| placed.bytes * 3).sum();
    for id in &cluster.eligible {
        assert!(loads.bytes(*id).abs_diff(total / 21) <= total / 210, "{loads:?}");
        assert!(loads.leaders(*id).abs_diff(3_000 / 21) <= 14, "{loads:?}");
    }
    assert!(moves.iter().map(Move::bytes_copied).sum::<u64>() <= total * 9 / 21 * 11 / 10);
}

#[test]
fn the_replication_factor_changes_with_regard_to_racks_and_the_isr() {
    let topic = TopicName::new("t");
    let to = |cluster: &Layout, factor| {
        let moves = resize(cluster, &topic, factor).map_err(|error| error.to_string())?;
        Ok::<_, String>(moves.into_iter().map(|change| change.to).collect::<Vec<_>>())
    };
    // Racks by remainder: 1 and 4 in r1, 2 and 5 in r2, 3 in r0.
    let cluster = layout(5, 3, &[(vec![1, 2], 10), (vec![4, 5], 10)]);
    assert_eq!(to(&cluster, 3), Ok(vec![ids(&[1, 2, 3]), ids(&[4, 5, 3])]));
    assert_eq!(to(&cluster, 2), Ok(vec![]));
    assert_eq!(to(&cluster, 6), Err("only 5 of the brokers can hold a replica of t-0".to_owned()));

    let mut cluster = layout(5, 3, &[(vec![1, 4, 2], 10)]);
    assert_eq!(to(&cluster, 2), Ok(vec![ids(&[1, 2])]));
    cluster.partitions.values_mut().for_each(|placed| placed.in_sync = ids(&[1, 4]));
    assert_eq!(to(&cluster, 2), Ok(vec![ids(&[1, 4])]));
    cluster.partitions.values_mut().for_each(|placed| placed.in_sync = ids(&[1]));
    assert_eq!(to(&cluster, 2), Err("only 1 of the replicas of t-0 are in sync".to_owned()));
}
