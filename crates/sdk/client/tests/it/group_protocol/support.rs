//! Helpers for the group protocol tests: a consumer group with its own topic, and functions that
//! wait for a condition with a timeout.

use keld_client::wire::messages::ConsumerGroupHeartbeatRequest;
use keld_client::{
    Admin, Client, Consumer, ConsumerBuilder, ErrorCode, GroupDescription, GroupId, GroupMetadata,
    GroupProtocol, NewTopic, OffsetReset, PartitionIndex, Producer, ProducerRecord, TopicName,
};
use std::time::Duration;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// The number of partitions in each test topic. Each partition has one record.
pub(crate) const PARTITIONS: usize = 4;
/// Broker settings for quick rebalances. The session timeout is long, so that only an explicit
/// leave removes a member.
pub(crate) const FAST_HEARTBEATS: [(&str, &str); 5] = [
    ("group.consumer.min.heartbeat.interval.ms", "100"),
    ("group.consumer.heartbeat.interval.ms", "100"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.consumer.max.session.timeout.ms", "600000"),
    ("group.consumer.session.timeout.ms", "600000"),
];

/// Calls `is_true` until it returns `true`, and panics with the message `what` on a timeout. The
/// loop does not sleep, so `is_true` must itself wait, for example by polling a consumer.
pub(crate) async fn until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let wait = async { while !is_true().await {} };
    assert!(tokio::time::timeout(TIMEOUT, wait).await.is_ok(), "{what}: not within {TIMEOUT:?}");
}

/// Polls briefly and returns the number of records.
pub(crate) async fn poll(consumer: &mut Consumer) -> usize {
    consumer.poll(Duration::from_millis(30)).await.expect("no error").len()
}

pub(crate) struct TestGroup {
    pub(crate) admin: Admin,
    pub(crate) topic: TopicName,
    id: GroupId,
}

impl TestGroup {
    /// Sets up a test group named `name`: creates a topic with the same name and produces the test
    /// records to it.
    pub(crate) async fn new(bootstrap: &str, name: &str) -> Self {
        println!("group {name}");
        let client = Client::builder(bootstrap).api_timeout(TIMEOUT).connect().await;
        let admin = Admin::new(client.expect("a connection"));
        let group = Self { admin, topic: TopicName::new(name), id: GroupId::new(name) };
        group.create_topic(&group.topic).await;
        group.produce().await;
        group
    }

    pub(crate) async fn create_topic(&self, name: &TopicName) {
        let count = i32::try_from(PARTITIONS).expect("a small number");
        let topics = [NewTopic::new(name.clone()).with_partitions(count)];
        let created = self.admin.create_topics(&topics, false).await.expect("a response");
        let id = created[name].as_ref().expect("created").id;
        let client = self.admin.client();
        until("every broker knows the topic", async || {
            // Metadata requests go to the brokers in turn.
            for _ in 0..client.metadata().brokers.len() {
                let metadata = client.refresh_topics([name.clone()], false).await;
                if metadata.expect("a response").topics.get(name).is_none_or(|it| it.id != id) {
                    return false;
                }
            }
            true
        })
        .await;
    }

    pub(crate) async fn produce(&self) {
        let producer = Producer::builder(self.admin.client()).create_topics(false).build();
        let producer = producer.expect("valid settings");
        for index in (0..).take(PARTITIONS) {
            let mut record = ProducerRecord::new(self.topic.clone(), "value");
            record.partition = Some(PartitionIndex::new(index));
            producer.send(record).await.expect("buffered").await.expect("written");
        }
    }

    /// Creates a consumer that subscribes to the test group's topic and joins the group at its
    /// first poll. `with` adjusts the consumer's settings.
    pub(crate) fn join(&self, with: impl FnOnce(ConsumerBuilder) -> ConsumerBuilder) -> Consumer {
        let builder = Consumer::builder(self.admin.client())
            .group_id(self.id.as_str())
            .group_protocol(GroupProtocol::Consumer)
            .offset_reset(OffsetReset::Earliest);
        let mut consumer = with(builder).build().expect("valid settings");
        consumer.subscribe([self.topic.clone()]).expect("it has a group");
        consumer
    }

    pub(crate) async fn read_all(&self, consumer: &mut Consumer) {
        let mut count = 0;
        until("every record is read", async || {
            count += poll(consumer).await;
            count >= PARTITIONS
        })
        .await;
        assert_eq!(count, PARTITIONS);
    }

    pub(crate) async fn await_all_partitions(&self, consumer: &mut Consumer) {
        until("the consumer has every partition", async || {
            poll(consumer).await;
            consumer.next_offsets().len() == PARTITIONS
        })
        .await;
    }

    pub(crate) async fn describe(&self) -> GroupDescription {
        let described = self.admin.describe_groups(std::slice::from_ref(&self.id)).await;
        described.expect("a response").remove(&self.id).expect("an entry").expect("a group")
    }

    /// Removes `member` from the group at the coordinator without telling the member, as a session
    /// timeout does.
    pub(crate) async fn remove(&self, member: &GroupMetadata) {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.id.as_str().into(),
            member_id: member.member_id.as_str().into(),
            member_epoch: -1,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let coordinator = self.admin.group_coordinator(&self.id).await.expect("a coordinator");
        let response = self.admin.client().call_broker(coordinator, request, 1, TIMEOUT).await;
        assert_eq!(response.expect("a response").error_code, ErrorCode::NONE);
    }
}
