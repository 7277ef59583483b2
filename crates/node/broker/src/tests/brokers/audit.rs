//! Tests that a forwarded change is audited by the broker that received it.

use super::super::audit::{alter, told};
use super::Cluster;
use serde_json::{Value, json};

#[test]
fn the_broker_that_was_asked_tells_what_the_controller_had_before() {
    let cluster = Cluster::with(1, |_| vec![("keld.audit.file", "/audit".to_owned())]);
    cluster.create(1, &[&[1]]);
    // Back to back, so that the broker's own metadata lacks the old value.
    for value in ["1000", "2000"] {
        cluster.ask(1, alter(2, "t", &[("retention.ms", Some(value))]), 1);
    }
    let told = told(&cluster.brokers[&1].1);
    let told: Vec<_> = told.iter().map(|event| (&event["api"], &event["changes"])).collect();
    let value = |before: Value, after| json!([{ "name": "retention.ms", "before": before, "after": after }]);
    let alter = json!("IncrementalAlterConfigs");
    assert_eq!(told[0].0, "CreateTopics");
    assert_eq!(told[1], (&alter, &value(Value::Null, "1000")));
    assert_eq!(told[2], (&alter, &value(json!("1000"), "2000")));
}
