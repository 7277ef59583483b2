//! Tests that the internal topics of the Schema Registry, pipes and SQL gain replicas when a broker
//! joins the cluster.

use super::fixture::keld;
use super::misconfiguration::join;
use keld_testkit::{Broker, NodeOptions, TestNode, eventually};

#[test]
fn a_joining_broker_replicates_the_topics_of_schemas_and_pipes() {
    let first = TestNode::started(Broker::Keld, NodeOptions::default()).expect("a node");
    let run = |line: &str| {
        let line = format!("{line} --bootstrap-server {}", first.bootstrap());
        let (is_good, output) = keld(&line.split(' ').collect::<Vec<_>>());
        assert!(is_good, "{line}: {output}");
        output
    };
    let schema = first.directory().join("order.avsc");
    std::fs::write(&schema, "\"string\"").expect("written");
    run(&format!("schema register orders-value {}", schema.display()));
    run("pipe create web -c source=http -c source.listen=127.0.0.1:0");
    run("topic create orders -r 1");
    // As release 0.3 created it.
    run("topic create _keld_sql -r 1");
    let _second = join(&first, NodeOptions::default());
    let describe = |topic: &str| run(&format!("kafka-topics --describe --topic {topic}"));
    for topic in ["_schemas", "__keld_pipes", "_keld_sql"] {
        eventually(topic, || {
            let described = describe(topic);
            if described.contains("Isr: 1,2") { Ok(()) } else { Err(described) }
        });
    }
    assert!(describe("orders").contains("Replicas: 1\t"));
}
