//! Notices that an input topic was deleted and created again, and reads the new one from its start.
//!
//! The consumer fetches by topic name, so it would continue at its offset in the old topic. The
//! topic IDs are therefore checked after each poll, before any of its records is written. The check
//! asks each partition's leader, because another broker may lag behind it. A leader that does not
//! respond in time is skipped, so the check never fails a pipe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use keld_client::wire::messages::MetadataRequest;
use keld_client::wire::messages::metadata_request::MetadataRequestTopic;
use keld_client::{Client, ClientError, Consumer, ConsumerRecord};
use keld_env::Monotonic;
use keld_transport::timer;
use keld_types::{BrokerId, ErrorCode, Offset, TopicId, TopicName, TopicPartition};

/// The timeout for a leader that has just returned records, and so was responsive.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for any other leader. It may be frozen, and must not delay the other partitions.
const IDLE_TIMEOUT: Duration = Duration::from_millis(200);

/// How often the leaders that have returned no records are asked.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The backoff between attempts to get a new topic ID into the client's cache.
const CACHE_BACKOFF: Duration = Duration::from_millis(100);

/// A version of Metadata that has topic IDs.
const METADATA_VERSION: i16 = 12;

/// The IDs of the topics that a pipe's consumer reads.
#[derive(Debug)]
pub(crate) struct InputTopicIds {
    /// Shares its metadata cache with the consumer and the sink.
    client: Client,
    ids: BTreeMap<TopicPartition, KnownIds>,
    idle_check_at: Monotonic,
}

#[derive(Debug)]
struct KnownIds {
    /// The topic that the consumer's position refers to.
    current: TopicId,
    /// The topic before it, which a former leader may still report.
    retired: Option<TopicId>,
}

impl InputTopicIds {
    pub(crate) fn new(client: &Client) -> Self {
        Self {
            client: client.separate(),
            ids: BTreeMap::new(),
            idle_check_at: Monotonic::default(),
        }
    }

    /// Seeks to the start of each partition whose topic was recreated, removes its records from the
    /// polled `records`, and returns those partitions.
    pub(crate) async fn rewind_recreated(
        &mut self,
        consumer: &mut Consumer,
        records: &mut Vec<ConsumerRecord>,
    ) -> Result<Vec<TopicPartition>, ClientError> {
        let assigned: BTreeSet<TopicPartition> = consumer.assignment().into_iter().collect();
        self.ids.retain(|partition, _| assigned.contains(partition));

        let mut checks = Vec::new();
        for (leader, (partitions, timeout)) in self.leaders_to_ask(assigned, records) {
            checks.push(ask_leader(self.client.clone(), leader, partitions, timeout));
        }
        let responses = join_all(checks).await;

        let mut recreated = Vec::new();
        for (partition, id) in responses.concat() {
            let first = KnownIds { current: id, retired: None };
            let known = self.ids.entry(partition.clone()).or_insert(first);
            if id == known.current || Some(id) == known.retired {
                continue;
            }
            *known = KnownIds { current: id, retired: Some(known.current) };
            tracing::warn!(%partition, "the topic was recreated: reading it from the start");
            consumer.seek(&partition, Offset::ZERO)?;
            Box::pin(await_cached(&self.client, &partition.topic, id)).await;
            recreated.push(partition);
        }
        records.retain(|record| !recreated.contains(&record.partition));
        Ok(recreated)
    }

    /// The leaders whose check is due, each with its partitions and its timeout.
    fn leaders_to_ask(
        &mut self,
        assigned: BTreeSet<TopicPartition>,
        records: &[ConsumerRecord],
    ) -> BTreeMap<BrokerId, (Vec<TopicPartition>, Duration)> {
        let now = self.client.env().clock.monotonic();
        let is_idle_due = now >= self.idle_check_at;
        if is_idle_due {
            self.idle_check_at = now + IDLE_INTERVAL;
        }

        let active: BTreeSet<&TopicPartition> = records.iter().map(|it| &it.partition).collect();
        let metadata = self.client.metadata();
        let mut leaders = BTreeMap::new();
        for partition in assigned {
            let is_active = active.contains(&partition);
            let known = metadata.partition(&partition.topic, partition.partition);
            let leader = known.and_then(|it| it.leader).filter(|_| is_active || is_idle_due);
            let Some(leader) = leader else { continue };
            let (partitions, timeout) = leaders.entry(leader).or_insert((Vec::new(), IDLE_TIMEOUT));
            partitions.push(partition);
            if is_active {
                *timeout = ACTIVE_TIMEOUT;
            }
        }
        leaders
    }
}

/// Returns the topic ID that `leader` has for each of `partitions`, or none without a response.
async fn ask_leader(
    client: Client,
    leader: BrokerId,
    partitions: Vec<TopicPartition>,
    timeout: Duration,
) -> Vec<(TopicPartition, TopicId)> {
    let clock = &*client.env().clock;
    let request = metadata_request(&partitions);
    let call = Box::pin(client.call_broker(leader, request, METADATA_VERSION, ACTIVE_TIMEOUT));
    let Ok(Ok(response)) = timer::until(clock, clock.monotonic() + timeout, call).await else {
        return Vec::new();
    };

    let mut ids = BTreeMap::new();
    for topic in response.topics.iter().filter(|topic| topic.error_code == ErrorCode::NONE) {
        if let Some(name) = &topic.name {
            ids.insert(TopicName::new(name.as_str()), TopicId::new(topic.topic_id));
        }
    }
    partitions.into_iter().filter_map(|it| ids.get(&it.topic).copied().map(|id| (it, id))).collect()
}

fn metadata_request(partitions: &[TopicPartition]) -> MetadataRequest {
    let names: BTreeSet<&str> = partitions.iter().map(|it| it.topic.as_str()).collect();
    let topic = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    MetadataRequest {
        topics: Some(names.into_iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

/// Waits briefly until the client's cache has the new `id` of `topic`, because sinks store their
/// offsets with the cached ID.
async fn await_cached(client: &Client, topic: &TopicName, id: TopicId) {
    let clock = &*client.env().clock;
    let refresh = async {
        loop {
            let metadata = client.refresh_topics([topic.clone()], false).await.ok();
            if metadata.is_some_and(|it| it.topics.get(topic).is_some_and(|known| known.id == id)) {
                return;
            }
            timer::sleep(clock, CACHE_BACKOFF).await;
        }
    };
    timer::until(clock, clock.monotonic() + ACTIVE_TIMEOUT, refresh).await.ok();
}
