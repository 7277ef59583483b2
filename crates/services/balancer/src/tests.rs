//! The control loop against a simulated cluster.

mod failed_disks;
mod simulated_cluster;

use std::time::Duration;

use keld_config::BalancerMode;
use keld_types::BrokerId;

use self::simulated_cluster::{GIB, MIB, SimulatedCluster, ids, name};
use super::{Balancer, BalancerState, Goal};

/// Asserts that the disk use and the leaders of `brokers` are within 10 % of even.
#[track_caller]
fn assert_even(cluster: &SimulatedCluster, brokers: &[i32]) {
    let loads: Vec<(u64, usize)> = brokers.iter().map(|id| cluster.load(*id)).collect();
    let disks = loads.iter().map(|load| load.0 as f64).collect::<Vec<_>>();
    for values in [disks, loads.iter().map(|load| load.1 as f64).collect()] {
        let mean = values.iter().sum::<f64>() / values.len() as f64;
        assert!(values.iter().all(|value| (value - mean).abs() <= mean / 10.0), "{loads:?}");
    }
}

/// Asserts that nothing is in flight, and that no throttle is left.
#[track_caller]
fn assert_idle(cluster: &SimulatedCluster) {
    assert!(cluster.view.partitions.values().all(|view| !view.is_reassigning()));
    assert_eq!((cluster.config.moves.len(), cluster.config.rate), (0, None));
}

fn copied(cluster: &SimulatedCluster) -> u64 {
    cluster.started.iter().map(|change| change.bytes).sum()
}

/// Three full brokers and a fourth, empty one.
fn with_new_broker() -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(3, 24);
    cluster.start(4);
    cluster
}

#[test]
fn a_day_of_steady_load_causes_no_move() {
    let mut cluster = SimulatedCluster::new(6, 24);
    for index in 0..24 {
        // Retention makes each log a sawtooth between 2 and 3 GiB, with its own phase and period.
        let log = cluster.log(index);
        let phase = u64::from(index.unsigned_abs()) * 7 % 24;
        (log.bytes, log.bytes_max) = (2 * GIB + phase * GIB / 24, Some(3 * GIB));
        log.rate = MIB + phase * MIB / 100;
    }
    cluster.run(24 * 60);
    assert!(cluster.started.is_empty(), "{:#?}", cluster.started);
    assert_eq!(cluster.status().state, BalancerState::Balanced);
    assert_eq!(cluster.status().problems, []);
}

#[test]
fn scaling_from_three_brokers_to_five_and_back_copies_few_bytes() {
    let mut cluster = SimulatedCluster::new(3, 60);
    for index in 0..60 {
        cluster.log(index).bytes = GIB + u64::from(index.unsigned_abs()) * 37 % 60 * 50 * MIB;
    }
    let total = cluster.load(1).0 * 3;
    cluster.start(4);
    cluster.run(2);
    cluster.start(5);
    cluster.run(4);
    assert!(cluster.started.is_empty() && cluster.has_said("broker 5 joined; nothing moves for"));
    cluster.run(40);
    assert_even(&cluster, &[1, 2, 3, 4, 5]);
    assert_idle(&cluster);
    assert!(copied(&cluster) <= total * 2 / 5 * 6 / 5, "{} of {total}", copied(&cluster));
    assert!(cluster.started.iter().all(|change| change.reason.contains("broker")));
    assert_eq!(cluster.status().finished_bytes, copied(&cluster));

    let held = cluster.load(4).0 + cluster.load(5).0;
    cluster.started.clear();
    cluster.config.drained.extend(ids(&[4, 5]));
    cluster.run(1);
    assert!(!cluster.started.is_empty(), "a drain does not wait for the settle period");
    cluster.run(120);
    assert_eq!((cluster.load(4), cluster.load(5)), ((0, 0), (0, 0)), "they are not filled again");
    assert_even(&cluster, &[1, 2, 3]);
    assert_eq!(copied(&cluster), held);

    // Brokers without replicas do not count as down.
    cluster.stop(4);
    cluster.stop(5);
    cluster.run(1);
    assert_eq!(cluster.status().state, BalancerState::Balanced);
}

#[test]
fn advise_explains_a_plan_and_changes_nothing() {
    let mut cluster = with_new_broker();
    cluster.config.mode = BalancerMode::Advise;
    cluster.run(30);
    let status = cluster.status();
    assert_eq!(status.state, BalancerState::Advising);
    assert_eq!((status.planned_bytes, status.plan.len()), (18 * GIB, status.planned_moves));
    let first = "narrows the gap in disk use between brokers 3 and 4 from 24.00 GiB to 22.00 GiB";
    assert!(
        status.plan.iter().any(|change| change.reason.starts_with(first)),
        "{:#?}",
        status.plan
    );
    assert!(cluster.started.is_empty());
    assert_idle(&cluster);
}

#[test]
fn moves_in_flight_finish_and_lose_their_throttle_after_the_mode_is_turned_off() {
    let mut cluster = with_new_broker();
    cluster.run_until_copying();
    let started = cluster.started.len();
    cluster.config.mode = BalancerMode::Off;
    cluster.run(20);
    assert_eq!((cluster.started.len(), cluster.status().state), (started, BalancerState::Off));
    assert_idle(&cluster);
}

#[test]
fn leaders_move_before_replicas() {
    let mut cluster = SimulatedCluster::new(3, 12);
    (0..12).for_each(|index| cluster.place(index, &[1, 2, 3]));
    cluster.run(15);
    assert_even(&cluster, &[1, 2, 3]);
    assert_eq!((cluster.started.len(), copied(&cluster)), (8, 0));
}

#[test]
fn a_rolling_restart_pauses_the_balancer() {
    let mut cluster = SimulatedCluster::new(5, 20);
    cluster.start(6);
    for id in 1..=5 {
        cluster.run(3);
        cluster.stop(id);
        // Broker 3 is away for longer than the settle period.
        cluster.run(if id == 3 { 12 } else { 1 });
        cluster.start(id);
    }
    cluster.run(4);
    // This restart falls between two observations.
    cluster.start(1);
    cluster.run(4);
    assert!(cluster.started.is_empty(), "{:#?}", cluster.started);
    assert!(cluster.has_said("broker 3 is down; it counts as dead in 15 min"));
    assert!(cluster.has_said("broker 2 restarted; nothing moves for"), "{:#?}", cluster.messages);
    cluster.run(30);
    assert!(cluster.load(6).0 >= 9 * GIB);
}

#[test]
fn the_replicas_of_a_dead_broker_are_rebuilt() {
    let mut cluster = SimulatedCluster::new(5, 20);
    cluster.stop(5);
    cluster.run(14);
    assert!(cluster.started.is_empty());
    cluster.run(20);
    assert!(cluster.view.partitions.values().all(|view| view.in_sync.len() == 3));
    assert_eq!((cluster.load(5), copied(&cluster)), ((0, 0), 12 * GIB));
    let mut copies = cluster.started.iter().filter(|change| change.bytes > 0);
    assert!(copies.all(|change| change.reason.contains("replica of dead broker 5")));
    assert_even(&cluster, &[1, 2, 3, 4]);
}

#[test]
fn nothing_moves_while_a_third_of_the_brokers_are_down() {
    let mut cluster = SimulatedCluster::new(6, 24);
    cluster.stop(2);
    cluster.stop(5);
    cluster.run(180);
    assert!(cluster.started.is_empty());
    let message = "2 of 6 brokers are down; nothing moves until fewer than a third are";
    assert_eq!(cluster.status().message, message);
    cluster.start(2);
    cluster.run(30);
    assert_eq!(cluster.load(5), (0, 0));
}

#[test]
fn a_flapping_broker_is_reported_and_causes_no_move() {
    let mut cluster = SimulatedCluster::new(7, 28);
    let flap = |cluster: &mut SimulatedCluster, times: usize| {
        for _ in 0..times {
            cluster.stop(3);
            cluster.run(2);
            cluster.start(3);
            cluster.run(2);
        }
    };
    flap(&mut cluster, 30);
    assert!(cluster.started.is_empty(), "{:#?}", cluster.started);
    assert!(cluster.status().problems[0].message.starts_with("broker 3 is flapping"));

    // It does not keep the replicas of a dead broker from being rebuilt, and gets none of them.
    cluster.stop(7);
    flap(&mut cluster, 10);
    assert_eq!((cluster.load(7).0, cluster.load(3).0), (0, 12 * GIB));
    cluster.run(90);
    assert!(cluster.status().flapping.is_empty());
}

#[test]
fn a_broker_that_keeps_dying_is_not_refilled_for_ever() {
    let mut cluster = SimulatedCluster::new(5, 20);
    let mut copied_after_cycle = Vec::new();
    for _ in 0..5 {
        cluster.stop(5);
        cluster.run(40);
        cluster.start(5);
        cluster.run(40);
        copied_after_cycle.push(copied(&cluster));
    }
    assert_eq!(copied_after_cycle[1], copied_after_cycle[4], "{copied_after_cycle:?}");
    assert_eq!((cluster.load(5).0, &cluster.status().flapping[..]), (0, &[5][..]));
}

#[test]
fn a_manual_reassignment_pauses_the_balancer() {
    let mut cluster = with_new_broker();
    cluster.reassign(&name(0), Some(ids(&[1, 2, 4])));
    cluster.run(16);
    assert_eq!(cluster.status().message, "a manual reassignment is in progress");
    assert_eq!(cluster.config.rate, None, "the operator's move is not throttled");
    cluster.run(5);
    assert!(cluster.has_said("partitions were reassigned manually"));
    assert!(cluster.started.is_empty());
    cluster.run(30);
    assert_even(&cluster, &[1, 2, 3, 4]);
}

#[test]
fn a_move_that_an_operator_cancels_is_not_started_again() {
    let mut cluster = with_new_broker();
    cluster.run_until_copying();
    cluster.step();
    let cancelled: Vec<_> = cluster.config.moves.iter().map(|it| it.partition.clone()).collect();
    cancelled.iter().for_each(|partition| cluster.reassign(partition, None));
    cluster.started.clear();
    cluster.run(4);
    assert!(cluster.started.is_empty());
    assert_idle(&cluster);
    cluster.run(30);
    assert!(!cluster.started.is_empty());
    assert!(cluster.started.iter().all(|change| !cancelled.contains(&name(change.partition))));
}

#[test]
fn a_newly_elected_broker_adopts_the_moves_in_flight() {
    let mut cluster = with_new_broker();
    cluster.run_until_copying();
    let (recorded, started) = (cluster.config.moves.clone(), cluster.started.len());
    cluster.balancer = Balancer::new(BrokerId::new(2));
    cluster.config.interval = Duration::from_secs(5);
    cluster.step();
    assert_eq!(cluster.config.moves, recorded);
    assert!(cluster.config.rate.is_some());
    assert_eq!(cluster.status().moving.len(), recorded.len());
    cluster.run(4);
    assert_eq!(cluster.started.len(), started, "it starts nothing before it knows the cluster");
    assert_idle(&cluster);
    assert!(!cluster.has_said("manual"), "{:#?}", cluster.messages);
    cluster.config.interval = Duration::from_secs(30);
    cluster.run(30);
    assert_even(&cluster, &[1, 2, 3, 4]);
    assert!(copied(&cluster) <= 18 * GIB, "nothing is copied twice");
}

#[test]
fn a_throttle_whose_move_never_started_is_removed() {
    let mut cluster = with_new_broker();
    cluster.run_until_copying();
    for replica in cluster.config.moves.clone() {
        cluster.reassign(&replica.partition, None);
    }
    cluster.balancer = Balancer::new(BrokerId::new(2));
    cluster.run(2);
    assert_idle(&cluster);
}

#[test]
fn moves_that_cannot_finish_are_cancelled() {
    let mut cluster = with_new_broker();
    cluster.config.dead_after = Duration::from_secs(600);
    cluster.run_until_copying();
    cluster.stop(4);
    cluster.run(12);
    assert!(cluster.abandoned.contains(&"its destination is dead"), "{:?}", cluster.abandoned);
    assert_idle(&cluster);

    let mut cluster = with_new_broker();
    cluster.is_stalled = true;
    cluster.run_until_copying();
    cluster.run(16);
    assert!(cluster.abandoned.contains(&"it made no progress"), "{:?}", cluster.abandoned);
    assert!(!cluster.has_said("manual"), "{:#?}", cluster.messages);
}

#[test]
fn a_cluster_that_cannot_be_balanced_is_reported_and_moves_stop() {
    let mut cluster = SimulatedCluster::new(5, 20);
    cluster.log(0).bytes = 200 * GIB;
    (0..20).for_each(|index| cluster.log(index).rate = 10_000);
    cluster.run(60);
    let started = cluster.started.len();
    cluster.run(6 * 60);
    assert_eq!(cluster.started.len(), started, "{:#?}", &cluster.started[started..]);
    assert!(cluster.started.iter().all(|change| change.partition != 0 || change.bytes == 0));
    assert_eq!(cluster.status().state, BalancerState::Obstructed);
    let obstacle = &cluster.status().obstacles[0];
    assert!(obstacle.message.contains("as large as t-0 would cost more"), "{obstacle:?}");
}

#[test]
fn a_hot_partition_is_reported_and_stays() {
    let mut cluster = SimulatedCluster::new(3, 12);
    (0..12).for_each(|index| cluster.log(index).rate = MIB);
    cluster.log(0).rate = 20 * MIB;
    cluster.run(180);
    let hot = &cluster.status().hot_partitions;
    assert_eq!(hot.iter().map(|it| it.partition).collect::<Vec<_>>(), [0]);
    assert!(hot[0].message().starts_with("partition t-0 is hot"));
    assert!(cluster.started.iter().all(|change| change.partition != 0), "{:#?}", cluster.started);
    assert!(cluster.started.len() < 12, "{:#?}", cluster.started);
}

#[test]
fn traffic_is_evened_out_by_exchanging_leaders() {
    let mut cluster = SimulatedCluster::new(3, 18);
    // Broker 1 leads all the busy partitions.
    (0..18).step_by(3).for_each(|index| cluster.log(index).rate = 5 * MIB);
    cluster.run(60);
    assert!(cluster.started.iter().all(|change| change.goal == Goal::Traffic && change.bytes == 0));
    assert_even(&cluster, &[1, 2, 3]);
    for load in &cluster.status().brokers {
        assert!((8 * MIB..12 * MIB).contains(&load.bytes_per_second.expect("known")), "{load:?}");
    }
}

#[test]
fn the_throttle_follows_the_latency_of_producers() {
    let rates = |latency: fn(u64) -> f64| {
        let mut cluster = with_new_broker();
        cluster.latency = latency;
        cluster.run_until_copying();
        let mut rates = Vec::new();
        for _ in 0..20 {
            cluster.step();
            rates.extend(cluster.config.rate.map(|rate| rate / MIB));
        }
        rates
    };
    assert_eq!(rates(|_| 3.0).last(), Some(&100));
    let limited = rates(|rate| if rate > 40 * MIB { 12.0 } else { 3.0 });
    assert!(limited.iter().all(|rate| (20..=50).contains(rate)), "{limited:?}");
    assert_eq!(rates(|rate| if rate > 0 { 12.0 } else { 3.0 }).last(), Some(&5));
}

#[test]
fn the_throttle_never_starves_a_move() {
    let mut cluster = with_new_broker();
    // Producers always suffer, and one partition alone outruns the highest throttle.
    cluster.latency = |rate| if rate > 0 { 100.0 } else { 3.0 };
    cluster.config.rate_max = MIB;
    for index in 0..24 {
        (cluster.log(index).rate, cluster.log(index).bytes_max) = (2 * MIB, Some(2 * GIB));
    }
    cluster.run(120);
    assert!(cluster.load(4).1 >= 5 && cluster.abandoned.is_empty(), "{:?}", cluster.abandoned);
    assert_idle(&cluster);
}
