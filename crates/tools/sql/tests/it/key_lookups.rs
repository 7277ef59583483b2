//! Lookups by key, through SQL, `keld get` and HTTP.

use keld_testkit::{Broker, NodeOptions, TestNode, free_port};

use crate::run;

#[test]
fn lookups_equal_scans_and_apply_the_callers_acls() {
    let http = format!("127.0.0.1:{}", free_port().expect("a port"));
    let secured = format!("127.0.0.1:{}", free_port().expect("a port"));
    let mut node = TestNode::formatted(Broker::Keld, NodeOptions::default()).expect("a node");
    let clients = format!("PLAINTEXT://{},USERS://{secured}", node.bootstrap());
    let listeners = format!("{clients},CONTROLLER://{}", node.controller());
    let protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT";
    for (name, value) in [
        ("listeners", listeners.as_str()),
        ("advertised.listeners", &clients),
        ("listener.security.protocol.map", protocols),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("keld.http.listeners", &http),
        ("keld.http.access.control", "none"),
        ("log.cleaner.backoff.ms", "50"),
    ] {
        node.set_property(name, value).expect("written");
    }
    node.start().expect("started");

    let variables = [("SASL_BOOTSTRAP", secured), ("METRICS", format!("http://{http}/metrics"))];
    run(&node, &["test_key_lookups"], &variables);
}
