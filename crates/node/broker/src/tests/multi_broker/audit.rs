//! Tests of the audit log and the audit topic in a cluster.

use super::super::audit::{alter, told};
use super::{Cluster, ErrorCode, PartitionIndex, TopicName};
use crate::tests::support::{formatted, topic_on};
use serde_json::{Value, json};

#[test]
fn the_forwarding_broker_audits_the_controllers_previous_value() {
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

#[test]
fn brokers_that_join_raise_the_audit_topic_to_three_replicas() {
    let mut cluster = Cluster::with(1, |_| vec![("keld.audit.topic.enable", "true".to_owned())]);
    let mut request = topic_on([&[1][..]].into_iter());
    request.topics[0].name = "_keld_audit".into();
    assert_eq!(cluster.ask(1, request, 7).topics[0].error_code, ErrorCode::NONE);
    for id in 2..=4 {
        cluster.start(id, formatted(id));
    }
    let sizes = |cluster: &Cluster| {
        let image = cluster.controller.1.image();
        let partition = image.partition_of(&TopicName::new("_keld_audit"), PartitionIndex::new(0));
        partition.map(|it| (it.replicas.len(), it.isr.len()))
    };
    cluster.wait("it has three replicas", |cluster| sizes(cluster) == Some((3, 3)));
    cluster.simulation.run_for(super::Duration::from_secs(5)).unwrap();
    assert_eq!(sizes(&cluster), Some((3, 3)));
}
