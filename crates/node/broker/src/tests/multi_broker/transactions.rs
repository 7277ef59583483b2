//! Tests of transactions across brokers: leaders verify with the coordinator, which sends them
//! markers.

mod cut_links;
mod mirrors;

use super::{Cluster, ErrorCode};
use crate::tests::transactions::{
    JOINING, Producer, Seen, describe, find, initialize, read_committed, seen,
};

fn options(_: i32) -> Vec<(&'static str, String)> {
    [
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.state.log.num.partitions", "4"),
    ]
    .map(|(name, value)| (name, value.to_owned()))
    .to_vec()
}

impl Cluster {
    /// Initializes a transactional producer whose transaction coordinator is `broker`.
    pub(super) fn producer_at(&self, broker: i32) -> Producer {
        for index in 0..1_000 {
            let name = format!("p{}", index % 20);
            let found = self.ask(broker, find(1, &name), 6);
            let coordinator = &found.coordinators[0];
            if coordinator.error_code != ErrorCode::NONE || coordinator.node_id != broker {
                continue;
            }
            let answer = self.ask(broker, initialize(&name, 60_000), 5);
            if answer.error_code == ErrorCode::NONE {
                return Producer { name, id: answer.producer_id, epoch: answer.producer_epoch };
            }
            assert!(answer.error_code.is_retriable(), "{:?}", answer.error_code);
        }
        panic!("no coordinator at {broker}");
    }

    /// Writes one record to the partition that this broker leads.
    pub(super) fn write_at(&self, broker: i32, producer: &Producer, value: &str) {
        let answer = self.ask(broker, producer.write(broker - 1, 0, value), JOINING);
        assert_eq!(answer.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    }

    pub(super) fn seen_at(&self, broker: i32) -> Seen {
        let answer = self.ask(broker, read_committed(broker - 1), 12);
        seen(&answer.responses[0].partitions[0])
    }

    pub(super) fn state_at(&self, broker: i32, name: &str) -> String {
        let answer = self.ask(broker, describe(name), 0);
        answer.transaction_states[0].transaction_state.to_string()
    }
}

fn one(value: &str) -> Seen {
    Seen { values: vec![value.to_owned()], last_stable: 2 }
}

#[test]
fn a_transaction_commits_in_partitions_on_different_brokers() {
    let cluster = Cluster::with(2, options);
    cluster.create(1, &[&[1], &[2]]);
    let mut producer = cluster.producer_at(1);
    cluster.write_at(1, &producer, "one");
    cluster.write_at(2, &producer, "two");
    assert_eq!(cluster.seen_at(2), Seen { values: Vec::new(), last_stable: 0 });
    producer.take(&cluster.ask(1, producer.end(true), 5));
    cluster.wait("the transaction is complete", |cluster| {
        cluster.state_at(1, &producer.name) == "CompleteCommit"
    });
    assert_eq!((cluster.seen_at(1), cluster.seen_at(2)), (one("one"), one("two")));
}

#[test]
fn a_prepared_commit_completes_after_the_coordinator_and_a_leader_restart() {
    let mut cluster = Cluster::with(2, options);
    cluster.create(1, &[&[1], &[2]]);
    let mut producer = cluster.producer_at(1);
    cluster.write_at(1, &producer, "one");
    cluster.write_at(2, &producer, "two");
    let other = cluster.kill(2);
    producer.take(&cluster.ask(1, producer.end(true), 5));
    assert_eq!(cluster.state_at(1, &producer.name), "PrepareCommit");
    let disk = cluster.stop(1);
    cluster.start(1, disk);
    cluster.wait("the coordinator is back", |cluster| {
        cluster.active() == [1] && cluster.state_at(1, &producer.name) == "PrepareCommit"
    });
    cluster.start(2, other);
    cluster.wait("the transaction is complete", |cluster| {
        cluster.state_at(1, &producer.name) == "CompleteCommit"
    });
    assert_eq!(cluster.seen_at(2), one("two"));
}

#[test]
fn an_open_transaction_survives_a_coordinator_failover() {
    let mut cluster =
        Cluster::with(3, |_| vec![("transaction.state.log.num.partitions", "4".to_owned())]);
    cluster.create(1, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
    let mut producer = cluster.producer_at(1);
    cluster.write_at(2, &producer, "two");
    cluster.write_at(3, &producer, "three");
    drop(cluster.kill(1));
    let coordinator =
        |cluster: &Cluster| cluster.ask(2, find(1, &producer.name), 6).coordinators[0].node_id;
    cluster.wait("another coordinates it", |cluster| {
        let node = coordinator(cluster);
        [2, 3].contains(&node) && cluster.state_at(node, &producer.name) == "Ongoing"
    });
    let node = coordinator(&cluster);
    producer.take(&cluster.ask(node, producer.end(true), 5));
    cluster.wait("the transaction is complete", |cluster| {
        cluster.state_at(node, &producer.name) == "CompleteCommit"
    });
    assert_eq!((cluster.seen_at(2), cluster.seen_at(3)), (one("two"), one("three")));
}
