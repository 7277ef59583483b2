//! Keeps the producer of a finished request for its caller's next request to the same topic.
//!
//! A producer serves one request at a time, and only the credentials and the address with which it
//! connected. So requests share no batch, error, ACL or quota.

use std::collections::VecDeque;
use std::time::Duration;

use keld_client::{Client, ClientError, Producer, ProducerConfig, TopicDescription};
use keld_env::Monotonic;
use keld_types::TopicName;
use parking_lot::Mutex;

/// The maximum number of idle producers. Their connections count against the brokers' limits.
const IDLE_PRODUCERS_MAX: usize = 32;

/// How long an unused producer keeps its connections.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The idle producers of one node, each with the time of its last use, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ProducerPool(Mutex<VecDeque<(SessionProducer, Monotonic)>>);

/// An idempotent producer for one session and one topic. Dropping it closes it.
#[derive(Debug)]
pub(crate) struct SessionProducer {
    pub(crate) producer: Producer,
    /// The client that has the producer's metadata and throttle time.
    pub(crate) client: Client,
    session: String,
    topic: TopicName,
}

impl ProducerPool {
    /// Removes and returns an idle producer of `session`, if its metadata agrees with `topic`.
    pub(crate) fn take(&self, session: &str, topic: &TopicDescription) -> Option<SessionProducer> {
        let mut idle = self.0.lock();
        let index =
            idle.iter().rposition(|(it, _)| it.session == session && it.topic == topic.name)?;
        let (producer, _) = idle.remove(index)?;
        producer.has_metadata_of(topic).then_some(producer)
    }

    /// Keeps a producer whose records are all written, unless a quota throttles it: the broker then
    /// does not read its connection, even after the quota is raised.
    pub(crate) fn put(&self, producer: SessionProducer) {
        if !producer.client.produce_throttle_time().is_zero() {
            return;
        }

        let now = producer.client.env().clock.monotonic();
        let mut idle = self.0.lock();
        if idle.len() >= IDLE_PRODUCERS_MAX {
            idle.pop_front();
        }
        idle.push_back((producer, now));
    }

    /// Closes the producers that have been idle for [`IDLE_TIMEOUT`].
    pub(crate) fn close_idle(&self, now: Monotonic) {
        self.0.lock().retain(|(_, used_at)| now < *used_at + IDLE_TIMEOUT);
    }
}

impl SessionProducer {
    /// Starts a producer with the credentials of `client`.
    pub(crate) fn start(
        client: &Client,
        session: &str,
        topic: &TopicName,
    ) -> Result<Self, ClientError> {
        // The producer opens its own connections, and would keep the client's open too.
        client.close_connections();

        let config = ProducerConfig { create_topics: false, ..ProducerConfig::default() };
        Ok(Self {
            producer: Producer::new(client, config)?,
            client: client.clone(),
            session: session.to_owned(),
            topic: topic.clone(),
        })
    }

    /// Whether the producer knows the ID, the partition count and the leaders that `topic` has.
    fn has_metadata_of(&self, topic: &TopicDescription) -> bool {
        let metadata = self.client.metadata();
        let Some(known) = metadata.topics.get(&topic.name) else { return false };
        let leaders = known.partitions.iter().map(|it| it.leader);
        known.id == topic.id && leaders.eq(topic.partitions.iter().map(|it| it.leader))
    }
}
