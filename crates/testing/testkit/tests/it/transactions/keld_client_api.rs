//! Transactions with Keld's client, in both versions of the transaction protocol.

use crate::support::unique;
use keld_client::{
    Admin, Client, ClientConfig, Consumer, ConsumerConfig, NewTopic, OffsetReset, Producer,
    ProducerConfig, ProducerRecord, TransactionConfig, TransactionError, TransactionalProducer,
    parse_addresses,
};
use keld_env::os::OsRuntime;
use keld_testkit::{Broker, CLUSTER_ID, NodeOptions, TestNode};
use keld_types::{GroupId, IsolationLevel, TopicName, TransactionalId};
use std::collections::BTreeMap;
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);

/// Starts a node whose cluster has the feature `transaction.version` at `level`.
fn node(level: i16) -> TestNode {
    let broker = Broker::under_test();
    let mut node = TestNode::prepared(broker, NodeOptions::default()).expect("a directory");
    let feature = format!("transaction.version={level}");
    let (status, said) = node.format(&["-t", CLUSTER_ID, "--feature", &feature]).expect("runs");
    assert!(status.success(), "{said}");
    node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
    node
}

async fn transactor(client: &Client, id: &str) -> Result<TransactionalProducer, TransactionError> {
    let config = TransactionConfig::new(TransactionalId::new(id));
    TransactionalProducer::init(client, ProducerConfig::default(), config).await
}

fn consumer(client: &Client, group: &str) -> Consumer {
    let config = ConsumerConfig {
        group: Some(GroupId::new(group)),
        auto_commit: false,
        offset_reset: OffsetReset::Earliest,
        isolation: IsolationLevel::ReadCommitted,
        poll_records_max: 7,
        ..ConsumerConfig::default()
    };
    Consumer::new(client, config).expect("a good configuration")
}

async fn values(client: &Client, topic: &TopicName, count: usize) -> Vec<String> {
    let mut consumer = consumer(client, &unique("reader"));
    consumer.subscribe([topic.clone()]).expect("it has a group");
    let mut values = Vec::new();
    while values.len() < count {
        let records = consumer.poll(POLL).await.expect("readable");
        let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        values.extend(records.iter().filter_map(|record| record.value.as_deref().map(text)));
    }
    consumer.close(POLL).await.expect("leaves");
    values
}

/// Copies records in transactions of up to seven records each, and aborts and retries every third
/// transaction. Then another producer with the same transactional ID takes over.
async fn copy(client: Client) {
    let [from, to] = ["from", "to"].map(|stem| TopicName::new(unique(stem)));
    let admin = Admin::new(client.clone());
    let topics = [&from, &to].map(|name| NewTopic::new(name.clone()));
    for (name, created) in admin.create_topics(&topics, false).await.expect("an answer") {
        created.unwrap_or_else(|error| panic!("{name}: {error}"));
    }
    let plain = Producer::new(&client, ProducerConfig::default()).expect("good");
    let sent: Vec<String> = (0..100).map(|i| i.to_string()).collect();
    for value in &sent {
        plain.send(ProducerRecord::new(from.clone(), value.clone())).await.expect("taken");
    }
    plain.close(POLL).await.expect("written");

    let id = unique("own");
    let mut producer = transactor(&client, &id).await.expect("the only one");
    let group = unique("copiers");
    let mut source = consumer(&client, &group);
    source.subscribe([from.clone()]).expect("it has a group");
    let (mut copied, mut round) = (0, 0);
    let mut before = BTreeMap::new();
    while copied < sent.len() {
        let records = source.poll(POLL).await.expect("readable");
        if records.is_empty() {
            continue;
        }
        round += 1;
        producer.begin().expect("none is open");
        for record in &records {
            let value = record.value.clone().expect("a value");
            producer.send(ProducerRecord::new(to.clone(), value)).await.expect("taken");
        }
        let (offsets, member) = (source.next_offsets(), source.group_metadata().expect("a member"));
        producer.send_offsets(&offsets, &member).await.expect("part of the transaction");
        if round % 3 == 0 {
            producer.abort().await.expect("aborted");
            for (partition, offset) in &before {
                let keld_client::GroupOffset { offset, .. } = offset;
                source.seek(partition, *offset).expect("assigned");
            }
        } else {
            producer.commit().await.expect("committed");
            copied += records.len();
            before = offsets;
        }
    }
    assert_eq!(values(&client, &to, sent.len()).await, sent);
    let committed = source.committed(&source.assignment()).await.expect("an answer");
    let committed = committed.into_values().next().expect("one partition").expect("committed");
    assert_eq!(committed.offset.get(), 100);

    producer.begin().expect("none is open");
    producer.send(ProducerRecord::new(to.clone(), "lost")).await.expect("taken");
    let mut newer = transactor(&client, &id).await.expect("takes over");
    let mut fenced = producer.commit().await.expect_err("a newer one is there");
    if let TransactionError::Abortable(_) = fenced {
        // The send was already fenced.
        fenced = producer.abort().await.expect_err("a newer one is there");
    }
    assert!(matches!(fenced, TransactionError::Fenced(_)), "{fenced}");
    newer.begin().expect("none is open");
    newer.send(ProducerRecord::new(to.clone(), "end")).await.expect("taken");
    newer.commit().await.expect("committed");
    let last = values(&client, &to, sent.len() + 1).await.pop();
    assert_eq!(last.as_deref(), Some("end"));
}

#[test]
fn transactional_copy_works_with_transaction_versions_1_and_2() {
    for level in [1, 2] {
        let node = node(level);
        let runtime = OsRuntime::start(1, 2).expect("threads");
        let env = runtime.env();
        let config = ClientConfig::new(parse_addresses(&node.bootstrap()).expect("an address"));
        let done = runtime.block_on(async move {
            copy(Client::connect(env, config).await.expect("the node is there")).await;
        });
        assert!(done.is_some(), "level {level}: it panicked");
    }
}
