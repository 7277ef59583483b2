//! Tests of brokers that belong to another cluster, were unregistered or were replaced.

use super::{BrokerId, CONTROLLER, Cluster, Duration, ErrorCode, formatted, host, properties};
use crate::node::Node;
use crate::tests::support::formatted_in;
use keld_controller::{Command, Reply};
use keld_env::sim::{Process, SimDisk};
use std::sync::Arc;

impl Cluster {
    /// Starts an additional node on its own host.
    fn stranger(&mut self, id: i32, at: &str, disk: SimDisk) -> (Process, Arc<Node>) {
        let process = self.simulation.process_on(at, disk);
        let mut properties = properties(id);
        properties.set("listeners", &*format!("PLAINTEXT://{at}:9092"));
        properties.set("initial.broker.registration.timeout.ms", "5000");
        let starting = Node::start(properties, process.env().clone());
        let node = self.simulation.run(&process, starting).unwrap().unwrap();
        (process, node)
    }

    /// Waits for the node's fatal error.
    fn why(&self, process: &Process, node: &Arc<Node>) -> String {
        let node = Arc::clone(node);
        self.simulation.run(process, async move { node.failed().await }).unwrap()
    }
}

#[test]
fn a_broker_with_another_cluster_id_is_rejected_and_changes_no_registration() {
    let mut cluster = Cluster::new(2);
    let before = cluster.controller.1.image().brokers.clone();
    let disk = formatted_in("AAAAAAAAAAAAAAAAAAAAAg", 3);
    let (process, node) = cluster.stranger(3, &host(3), disk);
    let why = cluster.why(&process, &node);
    assert!(why.contains("INCONSISTENT_CLUSTER_ID"), "{why}");
    assert!(why.contains(&host(CONTROLLER)), "it says who refused: {why}");
    assert_eq!(cluster.controller.1.image().brokers, before);
}

#[test]
fn a_duplicate_broker_id_is_rejected_and_the_first_broker_stays_registered() {
    let mut cluster = Cluster::new(2);
    let before = cluster.epoch(1);
    let (process, node) = cluster.stranger(1, "elsewhere", formatted_in(CLUSTER, 1));
    let why = cluster.why(&process, &node);
    assert!(why.contains("DUPLICATE_BROKER_REGISTRATION"), "{why}");
    assert_eq!((cluster.active(), cluster.epoch(1)), (vec![1, 2], before));
}

/// The cluster id of the brokers.
const CLUSTER: &str = "qJ8oL0l0RkCkKmSvbSjSZQ";

#[test]
fn a_broker_whose_id_was_taken_over_while_it_was_paused_fails() {
    let mut cluster = Cluster::new(2);
    cluster.create(2, &[&[2, 1]]);
    assert_eq!(cluster.produce(2, "before", -1).0, ErrorCode::NONE);
    let before = cluster.epoch(1);
    cluster.brokers[&1].0.stop();
    cluster.wait("it is fenced", |cluster| cluster.active() == [2]);
    let (_process, _node) = cluster.stranger(1, "elsewhere", formatted(1));
    cluster.wait("another is in its place", |cluster| cluster.active() == [1, 2]);
    let after = cluster.epoch(1);
    assert!(after > before);
    cluster.brokers[&1].0.go_on();
    let (process, replaced) = &cluster.brokers[&1];
    let why = cluster.why(process, replaced);
    assert!(why.contains("another process has registered as broker 1"), "{why}");
    // It keeps fetching with its own, stale broker epoch.
    assert_eq!(replaced.node_context.broker_epoch(), before);
    cluster.simulation.run_for(Duration::from_secs(1)).unwrap();
    let leader = cluster.replica(2).unwrap();
    let known = leader.remote_replicas();
    let epochs: Vec<_> = known.iter().map(|known| known.broker_epoch).collect();
    assert_eq!(epochs, [Some(after)]);
}

#[test]
fn a_running_broker_that_is_unregistered_registers_again() {
    let cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    let before = cluster.epoch(3);
    let controller = Arc::clone(&cluster.controller.1);
    let forget = async move {
        let command = Command::UnregisterBroker(BrokerId::new(3));
        controller.quorum.submit(command).await
    };
    let reply = cluster.simulation.run(&cluster.controller.0, forget).unwrap();
    assert!(matches!(reply, Reply::Done), "{reply:?}");
    assert_eq!(cluster.active(), [1, 2]);
    cluster.wait("it is back", |cluster| cluster.active() == [1, 2, 3]);
    assert!(cluster.epoch(3) > before);
    assert_eq!(cluster.brokers[&3].1.node_context.broker_epoch(), cluster.epoch(3));
    cluster.wait_isr(1, &[1, 2, 3]);
    assert_eq!(cluster.produce(1, "on", -1).0, ErrorCode::NONE);
}

#[test]
fn without_controlled_shutdown_leadership_moves_only_after_the_broker_stops() {
    let mut cluster =
        Cluster::with(2, |_| vec![("controlled.shutdown.enable", "false".to_owned())]);
    cluster.create(1, &[&[1, 2]]);
    cluster.stop(1);
    let known = cluster.known(2, 0);
    assert_eq!((known.leader, known.isr.len()), (BrokerId::new(1), 2), "nobody was told");
    cluster
        .wait("it is found to be gone", |cluster| cluster.known(2, 0).leader == BrokerId::new(2));
}

/// A broker must itself reject an unauthorized change to a cluster link. The controller in this
/// test has no authorizer, so it would store the link, as Apache Kafka's controller does.
#[test]
fn a_broker_does_not_forward_an_unauthorized_link_change() {
    let authorizer = |_| {
        let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        vec![("authorizer.class.name", class.to_owned())]
    };
    let cluster = Cluster::with(1, authorizer);
    let link = [("keld.link.w.bootstrap.servers", Some("source:9092"))];
    let answer = cluster.ask(1, crate::tests::audit::alter(4, "", &link), 1);
    assert_eq!(answer.responses[0].error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
}
