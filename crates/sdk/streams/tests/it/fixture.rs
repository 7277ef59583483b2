//! A node with blocking helpers, for tests whose keys and values are strings.

use crate::support::{RECORD_TIMEOUT, connect, read_all, reader, start_node};
use keld_client::{
    Admin, Client, ConsumerRecord, NewTopic, Producer, ProducerConfig, ProducerRecord,
};
use keld_env::os::OsRuntime;
use keld_streams::{Application, ApplicationError, Settings, SettingsBuilder, Topology};
use keld_testkit::{TestNode, eventually_within};
use keld_types::TopicName;
use std::future::Future;

pub(crate) struct StringNode {
    node: TestNode,
    runtime: OsRuntime,
}

pub(crate) fn keyed(topic: &str, key: &str, value: impl Into<String>) -> ProducerRecord {
    ProducerRecord::new(TopicName::new(topic), value.into()).with_key(key.to_owned())
}

pub(crate) fn topic(name: &str, partitions: i32) -> NewTopic {
    NewTopic::new(TopicName::new(name)).with_partitions(partitions)
}

/// Waits until the application has committed `count` input records.
#[track_caller]
pub(crate) fn await_read(application: &Application, count: u64) {
    eventually_within("the records are read", RECORD_TIMEOUT, || {
        let counts = application.counts();
        (counts.read >= count).then_some(()).ok_or(format!("{counts:?}"))
    });
}

impl StringNode {
    pub(crate) fn start(topics: Vec<NewTopic>) -> Self {
        Self::on(start_node(), topics)
    }

    pub(crate) fn on(node: TestNode, topics: Vec<NewTopic>) -> Self {
        let fixture = Self { node, runtime: OsRuntime::start(1, 1).expect("threads") };
        fixture.create(topics);
        fixture
    }

    pub(crate) fn create(&self, topics: Vec<NewTopic>) {
        let created = self
            .run(|client| async move { Admin::new(client).create_topics(&topics, false).await });
        assert!(created.expect("a response").values().all(Result::is_ok));
    }

    /// Runs `work` with a new client, which has no cached metadata.
    pub(crate) fn run<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        work: impl FnOnce(Client) -> F,
    ) -> T {
        let client = self.runtime.block_on(connect(self.runtime.env(), self.node.bootstrap()));
        self.runtime.block_on(work(client.expect("no panic"))).expect("no panic")
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.node.bootstrap()
    }

    pub(crate) fn settings(&self, id: &str) -> SettingsBuilder {
        Settings::builder(id, &self.bootstrap()).in_memory()
    }

    pub(crate) fn application(
        &self,
        id: &str,
        topology: Topology,
    ) -> Result<Application, ApplicationError> {
        Application::start(topology, self.settings(id).build().expect("valid settings"))
    }

    pub(crate) fn produce(&self, records: impl IntoIterator<Item = ProducerRecord>) {
        let records: Vec<ProducerRecord> = records.into_iter().collect();
        self.run(|client| async move {
            let config = ProducerConfig { request_bytes_max: 8 << 20, ..ProducerConfig::default() };
            let producer = Producer::new(&client, config).expect("a producer");
            let mut deliveries = Vec::new();
            for record in records {
                deliveries.push(producer.send(record).await.expect("accepted"));
            }
            for delivery in deliveries {
                delivery.await.expect("written");
            }
        });
    }

    /// Reads at least `count` values, sorted.
    pub(crate) fn read(&self, topic: &str, count: usize) -> Vec<String> {
        let topic = topic.to_owned();
        self.run(|client| async move { read_all(&client, &topic, count).await })
    }

    /// Reads at least `count` records, in the order of each partition.
    pub(crate) fn records(&self, topic: &str, count: usize) -> Vec<ConsumerRecord> {
        let topic = topic.to_owned();
        self.run(|client| async move {
            let mut consumer = reader(&client, &topic);
            let mut records = Vec::new();
            while records.len() < count {
                let polled = consumer.poll(RECORD_TIMEOUT).await.expect("readable");
                assert!(!polled.is_empty(), "{topic} has only {} records", records.len());
                records.extend(polled);
            }
            records
        })
    }

    /// Deletes a topic and creates it again with one partition.
    pub(crate) fn recreate(&self, name: &str) {
        let new = topic(name, 1);
        let id = self.run(|client| async move {
            let admin = Admin::new(client);
            let deleted = admin.delete_topics(std::slice::from_ref(&new.name)).await;
            assert!(deleted.expect("a response").values().all(Result::is_ok));
            let created = admin.create_topics(&[new], false).await.expect("a response");
            created.into_values().flatten().next().expect("a topic").id
        });

        eventually_within("the broker knows the new topic", RECORD_TIMEOUT, || {
            let known = self.run(|client| async move { client.refresh_all().await });
            let is_known = known.expect("metadata").topics.values().any(|topic| topic.id == id);
            is_known.then_some(()).ok_or("not yet")
        });
    }

    pub(crate) fn grow(&self, topic: &str, total: i32) {
        let name = TopicName::new(topic);
        let grown = self.run(|client| async move {
            Admin::new(client).create_partitions(&name, total, None, false).await
        });
        grown.expect("a response").expect("partitions are added");

        eventually_within("the broker knows the partitions", RECORD_TIMEOUT, || {
            let name = TopicName::new(topic);
            let known = self.run(|client| async move { client.topic(&name, false).await });
            let count = known.expect("metadata").partitions.len();
            (i32::try_from(count) == Ok(total)).then_some(()).ok_or(count)
        });
    }

    /// Waits for the error with which `application` stops.
    pub(crate) fn failure(&self, application: Application) -> ApplicationError {
        let (sender, ended) = std::sync::mpsc::channel();
        let application = std::sync::Arc::new(application);
        let waiting = std::sync::Arc::clone(&application);
        let wait = async move {
            let result = waiting.wait_async().await;
            drop(waiting);
            sender.send(result).expect("received");
        };
        self.runtime.env().spawn.spawn("wait", Box::pin(wait));
        ended.recv_timeout(RECORD_TIMEOUT).expect("the application stops").expect_err("an error")
    }
}
