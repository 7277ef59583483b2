//! Three nodes that authenticate each other with mTLS, and clients with passwords.

use super::fixture::{PASSWORD, certify, listen};
use crate::raw_requests::ask;
use crate::support::{numbered, offsets, read, unique};
use crate::tiering::object_topics::await_covered;
use keld_testkit::{
    Broker, CLUSTER_ID, Client, Driver, NodeOptions, TestNode, eventually, free_port,
};
use keld_wire::Response;
use keld_wire::messages::MetadataRequest;
use serde_json::{Value, json};

/// The login module that Apache Kafka requires for each SCRAM mechanism.
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// Waits until a node reports the wanted leader and ISR size for each partition.
fn await_leaders(node: &TestNode, topic: &str, wanted: [(i32, usize); 2]) {
    eventually("the leaders are known", || {
        let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let Response::Metadata(known) = ask(&node.bootstrap(), &all.into(), 9) else {
            panic!("no answer to Metadata");
        };
        let own = known.topics.iter().filter(|known| known.name.as_deref() == Some(topic));
        let mut partitions: Vec<_> = own.flat_map(|known| &known.partitions).collect();
        partitions.sort_by_key(|partition| partition.partition_index);
        let found: Vec<(i32, usize)> =
            partitions.iter().map(|it| (it.leader_id, it.isr_nodes.len())).collect();
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

/// Starts the nodes in three racks, and a client that has logged in as anna.
fn start(kinds: [Broker; 3], options: &NodeOptions) -> (Vec<TestNode>, Driver) {
    let mut nodes: Vec<TestNode> =
        kinds.map(|kind| TestNode::prepared(kind, options.clone()).expect("a node")).into();
    let certs = nodes[0].directory().join("certs").display().to_string();
    certify(&certs, &["--host", "localhost", "--host", "127.0.0.1"]);
    let voters: Vec<String> = (1..)
        .zip(&nodes)
        .map(|(id, node)| format!("{id}@127.0.0.1:{}", node.controller_port()))
        .collect();
    let voters = voters.join(",");
    let mut entries = Vec::new();
    for (id, node) in (1..).zip(&mut nodes) {
        let (port, controller) = (node.port(), node.controller_port());
        let (inner, login) = (free_port().expect("a port"), free_port().expect("a port"));
        entries.push(format!("localhost:{login}"));
        listen(
            node,
            &format!(
                "PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller},\
                 INNER://127.0.0.1:{inner},LOGIN://localhost:{login}"
            ),
        );
        for (name, value) in [
            ("node.id", id.to_string()),
            ("broker.rack", format!("zone-{id}")),
            ("controller.quorum.voters", voters.clone()),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,INNER:SSL,LOGIN:SASL_SSL".to_owned(),
            ),
            ("inter.broker.listener.name", "INNER".to_owned()),
            ("ssl.client.auth", "required".to_owned()),
            ("ssl.keystore.type", "PEM".to_owned()),
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.keystore.location", format!("{certs}/node.pem")),
            ("ssl.truststore.location", format!("{certs}/ca.pem")),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512".to_owned()),
            ("listener.name.login.scram-sha-512.sasl.jaas.config", format!("{SCRAM} required;")),
            ("default.replication.factor", "3".to_owned()),
            ("min.insync.replicas", "2".to_owned()),
            ("offsets.topic.replication.factor", "3".to_owned()),
        ] {
            node.set_property(name, &value).expect("written");
        }
        let user = format!("SCRAM-SHA-512=[name=anna,password={PASSWORD}]");
        let formatted = node.format(&["-t", CLUSTER_ID, "--add-scram", &user]);
        let (status, output) = formatted.expect("formatted");
        assert!(status.success(), "{output}");
    }
    for node in &mut nodes {
        node.spawn().expect("spawned");
    }
    for node in &mut nodes {
        assert!(node.has_started().expect("started"), "a port was taken meanwhile");
    }
    let mut driver = Client::ConfluentPython.start_unconnected().expect("a driver");
    let protection = json!({ "protocol": "SASL_SSL", "ca": format!("{certs}/ca.pem"),
                             "mechanism": "SCRAM-SHA-512", "user": "anna", "password": PASSWORD });
    driver.call("connect", json!({ "bootstrap": entries[2], "protection": protection }));
    eventually("all brokers are there", || {
        let found = driver.call("cluster", json!({}))["brokers"].clone();
        if found == json!([1, 2, 3]) { Ok(()) } else { Err(found) }
    });
    (nodes, driver)
}

#[test]
fn keld_and_kafka_replicate_over_mtls_and_survive_a_node_failure() {
    let kinds = [Broker::Keld, Broker::Keld, Broker::Kafka];
    let (mut nodes, mut driver) = start(kinds, &NodeOptions::default());
    let topic = unique("replicated");
    // Node 1 leads both partitions; Keld is next for one and Kafka for the other.
    let create = ["kafka-topics", "--create", "--replica-assignment", "1:2:3,1:3:2", "--topic"];
    let (is_good, output) = super::keld(
        &[&create[..], &[&topic, "--bootstrap-server", &nodes[2].bootstrap()]].concat(),
    );
    assert!(is_good, "{output}");
    await_leaders(&nodes[2], &topic, [(1, 3), (1, 3)]);
    let (before, after) = (numbered(5, "before"), numbered(5, "after"));
    for partition in 0..2 {
        let write = json!({ "topic": topic, "partition": partition, "records": before });
        assert_eq!(offsets(&driver.call("produce", write)), [0, 1, 2, 3, 4]);
    }
    await_leaders(&nodes[2], &topic, [(1, 3), (1, 3)]);
    nodes[0].kill();
    for node in &nodes[1..] {
        await_leaders(node, &topic, [(2, 2), (3, 2)]);
    }
    for partition in 0..2 {
        let write = json!({ "topic": topic, "partition": partition, "records": after });
        assert_eq!(offsets(&driver.call("produce", write)), [5, 6, 7, 8, 9]);
        let found = read(&mut driver, &topic, partition, json!({ "offset": 0 }), 10);
        for (found, written) in found.iter().zip(before.iter().chain(&after)) {
            assert_eq!(found["value"], written["value"], "partition {partition}");
        }
    }
}

#[test]
fn a_tenants_object_topic_survives_the_loss_of_a_secured_cluster() {
    let store = tempfile::tempdir().expect("a directory");
    let options = NodeOptions::default()
        .with("keld.remote.location", store.path().to_str().expect("UTF-8"))
        .with("rlmm.config.remote.log.metadata.topic.num.partitions", "1")
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("ssl.principal.mapping.rules", "RULE:^.*$/broker/")
        .with("super.users", "User:broker;User:ANONYMOUS");
    let run = |node: &TestNode, line: &str| {
        let broker = node.bootstrap();
        let (is_good, output) =
            super::keld(&Vec::from_iter(line.split(' ').chain(["-b", &broker])));
        assert!(is_good, "{line}: {output}");
    };

    let (mut nodes, mut driver) = start([Broker::Keld; 3], &options);
    run(&nodes[0], "acl add anna read -t orders -g *");
    run(&nodes[0], "acl add anna write -t orders");
    run(
        &nodes[0],
        "topic create orders -p 3 -c remote.storage.enable=true -c keld.durability=object",
    );
    await_covered(&nodes[0].bootstrap(), "orders");
    let records = numbered(5, "order");
    for partition in 0..3 {
        let write = json!({ "topic": "orders", "partition": partition, "records": records });
        assert_eq!(offsets(&driver.call("produce", write)), [0, 1, 2, 3, 4]);
    }
    for node in &mut nodes {
        node.kill();
    }

    // Anna needs the restored ACLs to read.
    let (nodes, mut driver) = start([Broker::Keld; 3], &options);
    run(&nodes[0], "restore --take-over");
    await_covered(&nodes[0].bootstrap(), "orders");
    for partition in 0..3 {
        let found = read(&mut driver, "orders", partition, json!({ "offset": 0 }), 5);
        let values =
            |records: &[Value]| Vec::from_iter(records.iter().map(|it| it["value"].clone()));
        assert_eq!(values(&found), values(&records), "partition {partition}");
    }
}
