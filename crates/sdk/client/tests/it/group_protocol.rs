//! The consumer group protocol (KIP-848) over real sockets, against Keld and Apache Kafka.

pub(crate) mod support;

use keld_client::{
    ErrorCode, Offset, OffsetAndMetadata, PartitionIndex, RebalanceEvent, TopicName,
    TopicPartition, TransactionError, TransactionalProducer,
};
use keld_testkit::{Broker, ClusterPlan, NodeOptions, TestCluster, TestNode};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use support::{FAST_HEARTBEATS, PARTITIONS, TIMEOUT, TestGroup, poll, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_consumer_protocol_works_with_keld() {
    check_all(Broker::Keld).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_consumer_protocol_works_with_apache_kafka() {
    check_all(Broker::Kafka).await;
}

async fn check_all(broker: Broker) {
    let with = |options: NodeOptions, (name, value)| options.with(name, value);
    let options = FAST_HEARTBEATS.into_iter().fold(NodeOptions::default(), with);
    let node = TestNode::started(broker, options).expect("a node");
    let at = node.bootstrap();
    partitions_move_only_after_their_revocation(TestGroup::new(&at, "moving").await).await;
    a_fenced_member_commits_nothing_and_rejoins(TestGroup::new(&at, "fenced").await).await;
    a_commit_with_a_stale_epoch_is_retried(TestGroup::new(&at, "stale").await).await;
    a_static_member_returns_to_its_partitions(TestGroup::new(&at, "static").await).await;
    a_member_that_does_not_poll_leaves(TestGroup::new(&at, "idle").await).await;
    the_broker_evaluates_assignors_and_regexes(TestGroup::new(&at, "regex").await).await;
    a_recreated_topic_is_read_from_its_start(TestGroup::new(&at, "recreated").await).await;
    a_java_consumer_shares_the_group(TestGroup::new(&at, "shared").await, &at).await;
}

async fn partitions_move_only_after_their_revocation(group: TestGroup) {
    let mut first = group.join(|builder| builder.auto_commit_interval(Duration::MAX));
    group.read_all(&mut first).await;
    first.take_events();

    let mut second = group.join(|builder| builder);
    until("the target is split", async || {
        poll(&mut second).await;
        let members = group.describe().await.members;
        let targets = members.iter().filter_map(|member| member.target.as_ref());
        targets.filter(|(_, target)| target.len() == PARTITIONS / 2).count() == 2
    })
    .await;
    for _ in 0..10 {
        poll(&mut second).await;
    }
    assert_eq!(second.assignment(), [], "the first member has not polled, so it still owns all");

    until("the second member has half", async || {
        assert_eq!(poll(&mut first).await + poll(&mut second).await, 0, "a record was repeated");
        second.assignment().len() == PARTITIONS / 2
    })
    .await;
    let moved = second.assignment();
    assert_eq!(first.take_events(), [RebalanceEvent::Revoked(moved.clone())]);
    for partition in &moved {
        assert_eq!(second.position(partition).await, Ok(Offset::new(1)), "{partition}");
        assert_eq!(second.known_position(partition), Some(Offset::new(1)), "{partition}");
    }

    second.close(TIMEOUT).await.expect("it leaves");
    assert_eq!(group.describe().await.members.len(), 1);
    group.await_all_partitions(&mut first).await;
    assert_eq!(first.take_events(), [RebalanceEvent::Assigned(moved)]);
}

async fn a_fenced_member_commits_nothing_and_rejoins(group: TestGroup) {
    let mut consumer = group.join(|builder| builder.auto_commit(false));
    group.read_all(&mut consumer).await;
    let (offsets, before) = (consumer.next_offsets(), consumer.group_metadata().expect("a member"));
    let all = consumer.assignment();
    consumer.take_events();

    group.remove(&before).await;
    let error = consumer.commit().await.expect_err("it is no member");
    assert_eq!(error.code(), Some(ErrorCode::UNKNOWN_MEMBER_ID), "{error}");
    group.read_all(&mut consumer).await;
    let events = [RebalanceEvent::Lost(all.clone()), RebalanceEvent::Assigned(all.clone())];
    assert_eq!(consumer.take_events(), events);

    let builder = TransactionalProducer::builder(group.admin.client(), "fenced");
    let mut producer = builder.init().await.expect("a producer");
    producer.begin().expect("idle");
    let error = producer.send_offsets(&offsets, &before).await.expect_err("an earlier membership");
    assert!(matches!(error, TransactionError::Abortable(_)), "{error}");
    producer.abort().await.expect("aborted");
    producer.begin().expect("idle");
    let now = consumer.group_metadata().expect("a member");
    producer.send_offsets(&offsets, &now).await.expect("the current membership");
    producer.commit().await.expect("committed");
    until("the offsets are visible", async || {
        let committed = consumer.committed(&all).await.expect("a response");
        let offsets = committed.values().flatten();
        offsets.filter(|it| it.offset == Offset::new(1)).count() == PARTITIONS
    })
    .await;
}

async fn a_commit_with_a_stale_epoch_is_retried(group: TestGroup) {
    let other = TopicName::new("stale-other");
    group.create_topic(&other).await;
    let mut consumer = group.join(|builder| builder.auto_commit(false).create_topics(false));
    group.await_all_partitions(&mut consumer).await;
    consumer.take_events();
    let before = consumer.group_metadata().expect("a member");

    // A subscription change advances the epoch. Brokers accept an older epoch for partitions that
    // the member owned at the time, so the commit names another one.
    let partition = TopicPartition::new(other, PartitionIndex::new(0));
    let offset = OffsetAndMetadata { offset: Offset::new(7), metadata: String::new() };
    let offsets = BTreeMap::from([(partition, offset)]);
    let mut round = 0;
    until("ten epochs have passed", async || {
        round += 1;
        let absent = TopicName::new(format!("absent-{round}"));
        consumer.subscribe([group.topic.clone(), absent]).expect("it has a group");
        consumer.poll(Duration::ZERO).await.expect("no error");
        consumer.commit_offsets(&offsets).await.expect("retried with the new epoch");
        consumer.group_metadata().expect("a member").generation >= before.generation + 10
    })
    .await;
    assert_eq!(consumer.take_events(), []);
}

async fn a_static_member_returns_to_its_partitions(group: TestGroup) {
    let mut consumer = group.join(|builder| builder.instance_id("one"));
    group.read_all(&mut consumer).await;
    let epochs = group.describe().await.epochs;

    let mut duplicate = group.join(|builder| builder.instance_id("one"));
    let error = duplicate.poll(TIMEOUT).await.expect_err("the instance ID is in use");
    assert_eq!(error.code(), Some(ErrorCode::UNRELEASED_INSTANCE_ID), "{error}");

    consumer.close(TIMEOUT).await.expect("it leaves");
    assert_eq!(group.describe().await.members.len(), 1, "a static member stays in the group");
    group.await_all_partitions(&mut duplicate).await;
    assert_eq!(group.describe().await.epochs, epochs, "there was no rebalance");
    assert!(duplicate.next_offsets().values().all(|it| it.offset == Offset::new(1)));
}

async fn a_member_that_does_not_poll_leaves(group: TestGroup) {
    let interval = Duration::from_secs(2);
    let mut consumer = group.join(|builder| builder.poll_interval_max(interval));
    group.await_all_partitions(&mut consumer).await;
    let all = consumer.assignment();
    consumer.take_events();
    until("the member has left", async || group.describe().await.members.is_empty()).await;
    assert!(consumer.group_metadata().is_err());
    poll(&mut consumer).await;
    assert_eq!(consumer.take_events().first(), Some(&RebalanceEvent::Lost(all)));
    group.await_all_partitions(&mut consumer).await;
}

async fn the_broker_evaluates_assignors_and_regexes(group: TestGroup) {
    let mut consumer = group.join(|builder| builder.remote_assignor("unheard-of"));
    let error = consumer.poll(TIMEOUT).await.expect_err("an unknown assignor");
    assert_eq!(error.code(), Some(ErrorCode::UNSUPPORTED_ASSIGNOR), "{error}");

    let mut consumer = group.join(|builder| builder.remote_assignor("range"));
    consumer.subscribe_regex("(").expect("only the broker checks it");
    let error = consumer.poll(TIMEOUT).await.expect_err("an invalid regex");
    assert_eq!(error.code(), Some(ErrorCode::INVALID_REGULAR_EXPRESSION), "{error}");
    consumer.subscribe_regex("reg.x").expect("a regex");
    group.read_all(&mut consumer).await;
    assert_eq!(group.describe().await.protocol, "range");

    let other = TopicName::new("named");
    group.create_topic(&other).await;
    consumer.subscribe([other.clone()]).expect("it has a group");
    until("names have replaced the regex", async || {
        poll(&mut consumer).await;
        let assignment = consumer.assignment();
        assignment.len() == PARTITIONS && assignment.iter().all(|it| it.topic == other)
    })
    .await;
}

async fn a_recreated_topic_is_read_from_its_start(group: TestGroup) {
    let never = Duration::MAX;
    let mut consumer = group.join(|it| it.auto_commit_interval(never).create_topics(false));
    group.read_all(&mut consumer).await;
    let deleted = group.admin.delete_topics(std::slice::from_ref(&group.topic)).await;
    assert!(deleted.expect("a response").values().all(Result::is_ok));
    group.create_topic(&group.topic).await;
    consumer.take_events();
    until("the new topic is assigned", async || {
        poll(&mut consumer).await;
        consumer.take_events().iter().any(|event| matches!(event, RebalanceEvent::Assigned(_)))
    })
    .await;
    group.produce().await;
    group.read_all(&mut consumer).await;
}

async fn a_java_consumer_shares_the_group(group: TestGroup, bootstrap: &str) {
    let mut consumer = group.join(|builder| builder);
    group.read_all(&mut consumer).await;
    let mut java = keld_testkit::Client::Java.start(bootstrap).expect("the Java driver");
    let name = group.topic.as_str();
    java.call(
        "join",
        json!({ "consumer": "m", "group": name, "topics": [name], "protocol": "consumer" }),
    );
    until("each consumer has half", async || {
        let records = java.call("poll", json!({ "consumer": "m", "count": 1, "timeout_ms": 50 }));
        assert_eq!(records, json!([]), "the Java consumer repeated a record");
        poll(&mut consumer).await;
        let theirs = java.call("assignment", json!({ "consumer": "m" }));
        let theirs = theirs.as_array().cloned().unwrap_or_default();
        let ours = consumer.assignment();
        assert!(ours.iter().all(|it| !theirs.contains(&json!([name, it.partition.get()]))));
        ours.len() == PARTITIONS / 2 && theirs.len() == PARTITIONS / 2
    })
    .await;
    java.call("close", json!({ "consumer": "m" }));
    group.await_all_partitions(&mut consumer).await;
}

#[tokio::test]
async fn a_broker_without_the_consumer_protocol_is_reported() {
    let options = NodeOptions::default().with("group.coordinator.rebalance.protocols", "classic");
    let node = TestNode::started(Broker::under_test(), options).expect("a node");
    let mut consumer = TestGroup::new(&node.bootstrap(), "old").await.join(|builder| builder);
    let error = consumer.poll(TIMEOUT).await.expect_err("the protocol is disabled");
    assert_eq!(error.code(), Some(ErrorCode::UNSUPPORTED_VERSION));
    assert!(error.to_string().contains("use `GroupProtocol::Classic`"), "{error}");
    consumer.close(TIMEOUT).await.expect("it has nothing to leave");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_follows_its_coordinator_to_another_broker() {
    let with = |plan: ClusterPlan, (name, value)| plan.with(name, value);
    let plan = FAST_HEARTBEATS.into_iter().fold(ClusterPlan::keld(3), with);
    let mut cluster = TestCluster::start(plan).expect("a cluster");
    let group = TestGroup::new(&cluster.bootstrap(), "failover").await;
    let mut consumer = group.join(|builder| builder.auto_commit(false));
    group.read_all(&mut consumer).await;
    consumer.take_events();
    cluster.await_in_sync("__consumer_offsets");

    cluster.kill(group.describe().await.coordinator.get());
    consumer.commit().await.expect("the new coordinator knows the member");
    let mut second = group.join(|builder| builder);
    until("the new coordinator rebalances", async || {
        assert_eq!(poll(&mut consumer).await + poll(&mut second).await, 0, "a record was repeated");
        second.assignment().len() == PARTITIONS / 2
    })
    .await;
    assert_eq!(consumer.take_events(), [RebalanceEvent::Revoked(second.assignment())]);
}
