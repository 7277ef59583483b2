//! Tests of brokers that reach only some of the other nodes, with default timeouts.

use super::replication::ALL;
use super::{BrokerId, CONTROLLER, Cluster, Duration, ErrorCode, formatted, host, wire};
use crate::tests::producer::{Acknowledged, produce};
use keld_types::TopicName;

impl Cluster {
    /// Produces to partition 0 through `brokers`, and asks the first of them for metadata.
    fn start_producer(&self, brokers: &[i32]) -> Acknowledged {
        let topic_id = self.node(1).image().topic(&TopicName::new("t")).unwrap().id;
        let acknowledged = produce(self.client.env(), (topic_id, 0), brokers);
        self.wait("records are acknowledged", |_| acknowledged.count() > 0);
        acknowledged
    }

    /// Cuts `node` off from `others`, and returns the time until writes resume.
    fn cut_under_load(&self, node: i32, others: &[i32]) -> Duration {
        let acknowledged = self.start_producer(&[1, 2, 3]);
        let began = self.now();
        for other in others {
            self.simulation.net().partition(&host(node), &host(*other));
        }

        self.run_for(100);
        let before = acknowledged.count();
        self.wait("writes resume", |_| acknowledged.count() > before);
        self.now() - began
    }
}

#[test]
fn leadership_moves_to_the_replica_that_both_ends_of_a_cut_reach() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    let stall = cluster.cut_under_load(1, &[2]);
    assert!(stall < Duration::from_secs(15), "{stall:?}");

    let partition = cluster.known(3, 0);
    assert_eq!((partition.leader, partition.isr.len()), (BrokerId::new(3), 3));
}

#[test]
fn a_follower_that_reaches_no_other_replica_leaves_the_isr() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    let stall = cluster.cut_under_load(2, &[1, 3]);
    assert!(stall < Duration::from_secs(15), "{stall:?}");

    let partition = cluster.known(1, 0);
    assert_eq!(partition.leader, BrokerId::new(1));
    assert_eq!(partition.isr, [1, 3].map(BrokerId::new));
}

#[test]
fn a_leader_that_no_follower_reaches_is_replaced_despite_its_heartbeats() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    let stall = cluster.cut_under_load(1, &[2, 3]);
    assert!(stall < Duration::from_secs(30), "{stall:?}");
    assert_eq!(cluster.known(2, 0).isr, [2, 3].map(BrokerId::new));
    assert_eq!(cluster.active(), [1, 2, 3]);
}

#[test]
fn a_slow_leader_keeps_its_partition_and_its_followers() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    let before = cluster.known(2, 0);

    for _ in 0..10 {
        cluster.brokers[&1].0.stop();
        cluster.run_for(6000);
        cluster.brokers[&1].0.go_on();
        cluster.run_for(50);
    }
    assert_eq!(cluster.known(2, 0), before);
    assert_eq!(cluster.node(1).not_ready(), None);
}

#[test]
fn a_broker_that_is_cut_off_from_the_controller_refers_clients_to_the_others() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    cluster.simulation.net().partition(&host(1), &host(CONTROLLER));
    cluster.run_for(11_000);
    assert_eq!(
        cluster.node(1).not_ready().unwrap(),
        "fenced, and cannot reach the active controller"
    );

    let metadata = cluster.ask(1, wire::MetadataRequest { topics: None, ..Default::default() }, 12);
    assert_eq!(metadata.brokers.iter().map(|it| it.node_id).collect::<Vec<_>>(), [2, 3]);
    assert_eq!(metadata.topics[0].partitions[0].leader_id, -1);
    assert_eq!(cluster.produce(2, "moved", ALL).0, ErrorCode::NONE);

    cluster.simulation.net().heal();
    cluster.wait_isr(2, &[1, 2, 3]);
    assert_eq!(cluster.node(1).not_ready(), None);
}

#[test]
fn a_broker_that_reaches_no_node_keeps_serving_but_lets_its_clients_go() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[3, 2, 1]]);
    let stall = cluster.cut_under_load(3, &[1, 2, CONTROLLER]);
    assert!(stall < Duration::from_secs(25), "{stall:?}");
    assert_eq!(cluster.produce(3, "unreplicated", 1).0, ErrorCode::NONE);
}

#[test]
fn a_starting_broker_waits_for_an_unreachable_controller() {
    let options = |_| vec![("initial.broker.registration.timeout.ms", "2000".to_owned())];
    let mut cluster = Cluster::with(1, options);
    cluster.simulation.net().partition(&host(2), &host(CONTROLLER));
    cluster.start(2, formatted(2));
    cluster.run_for(70_000);
    assert_eq!(*cluster.node(2).failure.watch().borrow(), None);

    cluster.simulation.net().heal();
    cluster.wait("it registers", |cluster| cluster.active() == [1, 2]);
}
