//! The changelogs of window stores expire by stream time, not by the broker's clock.

use crate::fixture::{StringNode, await_read, keyed, topic};
use crate::support::RECORD_TIMEOUT;
use keld_client::security::{Acl, AclFilter, AclOperation, PatternType, Permission, ResourceType};
use keld_client::{Admin, ConfigResource, ConfigResourceType, OffsetSpec, ProducerRecord};
use keld_streams::{Application, Topology, Windows};
use keld_testkit::{Broker, NodeOptions, TestNode, eventually_within, now_ms};
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

const DAY_MS: i64 = 86_400_000;

fn daily_counts() -> Topology {
    let topology = Topology::new();
    let days = Windows::Tumbling { size: Duration::from_hours(24), grace: Duration::ZERO };
    topology.stream::<String, String>("visits").group_by_key().windowed(days).count("days");
    topology
}

fn retention(node: &StringNode, topic: &str) -> Option<String> {
    let resource = ConfigResource::new(ConfigResourceType::Topic, topic);
    let described = node.run(|client| async move {
        Admin::new(client).describe_configs(&[resource], false, false).await
    });
    let entries = described.expect("a response").into_values().flatten().flatten();
    entries.filter(|entry| entry.name == "retention.ms").find_map(|entry| entry.value)
}

#[test]
fn a_changelog_keeps_the_windows_of_a_backfill_and_loses_the_expired_ones() {
    let changelog = |name: &str, retention: i64| {
        let topic = topic(name, 1).with_config("cleanup.policy", "compact,delete");
        topic.with_config("retention.ms", retention.to_string())
    };
    let node = StringNode::start(vec![
        topic("visits", 1).with_config("retention.ms", "-1"),
        changelog("released-days-changelog", 2 * DAY_MS),
        changelog("tuned-days-changelog", 900 * DAY_MS),
    ]);
    for (id, expected) in [("new", -1), ("released", -1), ("tuned", 900 * DAY_MS)] {
        node.application(id, daily_counts()).expect("it starts").stop().expect("it stops");
        eventually_within("the retention is set", RECORD_TIMEOUT, || {
            let found = retention(&node, &format!("{id}-days-changelog"));
            (found == Some(expected.to_string())).then_some(()).ok_or(format!("{id}: {found:?}"))
        });
    }

    // Two windows of a backfill, of which the second is still open.
    let today = now_ms() / DAY_MS * DAY_MS;
    let (expired, open) = (today - 400 * DAY_MS, today - 300 * DAY_MS);
    node.produce([expired, open].map(|start| {
        let key = [&b"ann"[..], &start.to_be_bytes(), &[0; 4]].concat();
        let log = TopicName::new("released-days-changelog");
        let record = ProducerRecord::new(log, 1_u64.to_be_bytes().to_vec()).with_key(key);
        ProducerRecord { timestamp: Some(start), ..record }
    }));
    node.produce([ProducerRecord { timestamp: Some(open + 1), ..keyed("visits", "ann", "") }]);
    let application = node.application("released", daily_counts()).expect("it starts");
    await_read(&application, 1);

    eventually_within("the expired window is deleted", RECORD_TIMEOUT, || {
        let log = TopicName::new("released-days-changelog");
        let log = TopicPartition::new(log, PartitionIndex::new(0));
        let wanted = BTreeMap::from([(log, OffsetSpec::Earliest)]);
        let listed = node.run(|client| async move {
            Admin::new(client).list_offsets(&wanted, IsolationLevel::ReadCommitted).await
        });
        let start = listed.expect("a response").into_values().flatten().next().map(|it| it.offset);
        (start == Some(Offset::new(1))).then_some(()).ok_or(format!("{start:?}"))
    });
    let windows: Vec<(i64, u64)> = application.windows("days", &"ann".to_owned()).expect("windows");
    assert_eq!(windows.last(), Some(&(open, 2)));
    application.stop().expect("it stops");
}

#[test]
fn the_broker_expires_a_changelog_only_if_trimming_is_turned_off() {
    let options = NodeOptions::default()
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("allow.everyone.if.no.acl.found", "true");
    let node = TestNode::started(Broker::under_test(), options).expect("a node");
    let node = StringNode::on(node, vec![topic("visits", 1)]);
    let acl = |operation, permission| Acl {
        resource_type: ResourceType::Topic,
        pattern: PatternType::Prefixed,
        name: "denied-".to_owned(),
        principal: "User:*".to_owned(),
        host: "*".to_owned(),
        operation,
        permission,
    };
    let acls =
        [acl(AclOperation::All, Permission::Allow), acl(AclOperation::Delete, Permission::Deny)];
    let created = node.run(|client| async move { Admin::new(client).create_acls(&acls).await });
    assert!(created.expect("a response").iter().all(Result::is_ok));
    eventually_within("the ACLs apply", RECORD_TIMEOUT, || {
        let listed = node
            .run(|client| async move { Admin::new(client).describe_acls(&AclFilter::ALL).await });
        let count = listed.expect("a response").len();
        (count == 2).then_some(()).ok_or(count)
    });

    for (id, trim, expected) in [("denied", true, -1), ("off", false, 2 * DAY_MS), ("on", true, -1)]
    {
        let settings = node.settings(id).trim_changelogs(trim).build().expect("valid settings");
        Application::start(daily_counts(), settings).expect("it starts").stop().expect("it stops");
        let found = retention(&node, &format!("{id}-days-changelog"));
        assert_eq!(found, Some(expected.to_string()), "{id}");
    }
}
