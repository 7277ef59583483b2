//! Three nodes that know each other by certificates, and clients by passwords: controllers and brokers
//! speak TLS on both sides. One of the nodes is Apache Kafka.

use super::place::{PASSWORD, certify, listen};
use crate::support::{numbered, offsets, unique};
use keld_testkit::{Broker, CLUSTER_ID, Client, NodeOptions, TestNode, eventually, free_port};
use serde_json::json;

/// What Apache Kafka wants to be named for each mechanism.
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

#[test]
fn keld_and_kafka_replicate_by_mutual_tls_and_survive_a_loss() {
    let mut nodes: Vec<TestNode> = [Broker::Keld, Broker::Keld, Broker::Kafka]
        .map(|kind| TestNode::prepared(kind, NodeOptions::default()).expect("a node"))
        .into();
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
    let topic = unique("replicated");
    eventually("all brokers are there", || {
        let found = driver.call("cluster", json!({}))["brokers"].clone();
        if found == json!([1, 2, 3]) { Ok(()) } else { Err(found) }
    });
    let (is_good, output) =
        super::keld(&["topic", "create", &topic, "-r", "3", "-b", &nodes[2].bootstrap()]);
    assert!(is_good, "{output}");
    let write = json!({ "topic": topic, "records": numbered(5, "kept") });
    assert_eq!(offsets(&driver.call("produce", write.clone())), [0, 1, 2, 3, 4]);
    nodes[0].kill();
    eventually("the others take records", || driver.try_call("produce", write.clone()));
}
