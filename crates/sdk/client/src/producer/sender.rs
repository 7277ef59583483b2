//! The sender task: sends batches to partition leaders and reports outcomes to the accumulator.

use super::Shared;
use super::accumulator::{MetadataAction, Outcome, PartitionRegistration};
use super::batch::{Batch, ProducerIdentity};
use crate::client::leader_hints::LeaderHint;
use crate::client::{CachePart, Topics};
use crate::config::in_ms;
use crate::error::{ApiError, ClientError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use keld_env::{BoxFuture, Monotonic};
use keld_transport::timer;
use keld_types::{
    BrokerId, Offset, PartitionIndex, ProducerEpoch, ProducerId, RequiredAcks, TopicName,
    TopicPartition,
};
use keld_wire::Str;
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::produce_response::PartitionProduceResponse;
use keld_wire::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The last version of Produce that names topics; later ones use ids.
const PRODUCE_BY_NAME_VERSION: i16 = 12;

/// The last version of Produce in which a write does not implicitly add its partition to the
/// transaction (KIP-890).
const PRODUCE_EXPLICIT_VERSION: i16 = 11;

/// The retry backoff is divided by this while a new leader has not yet learned of its election,
/// which takes it a few milliseconds.
const NEW_LEADER_BACKOFF_DIVISOR: u32 = 32;

/// The number of attempts at a batch after which leader hints no longer shorten its retry backoff.
const HINTED_ATTEMPTS_MAX: u32 = 8;

type Batches = Vec<(TopicPartition, Batch)>;

/// A completed Produce request and its batches.
struct CompletedRequest {
    broker: BrokerId,
    batches: Batches,
    answer: Result<Option<ProduceResponse>, ClientError>,
}

/// Runs the producer's background task, which sends the batches. Ends when the producer is closed
/// and every record has been written or has failed.
pub(super) async fn run(shared: Arc<Shared>) {
    let client = shared.client.clone();
    let mut sender = Sender {
        shared,
        in_flight: FuturesUnordered::new(),
        requests: BTreeMap::new(),
        refresh_at: None,
    };
    let steps = async {
        while !sender.is_finished() {
            sender.step().await;
        }
    };
    client.in_order(steps).await;
}

struct Sender {
    shared: Arc<Shared>,
    in_flight: FuturesUnordered<BoxFuture<CompletedRequest>>,
    /// The number of in-flight requests per broker.
    requests: BTreeMap<BrokerId, usize>,
    /// The time of the next metadata refresh, if one is pending.
    refresh_at: Option<Monotonic>,
}

impl Sender {
    fn is_finished(&self) -> bool {
        self.shared.accumulator().is_finished() && self.in_flight.is_empty()
    }

    async fn step(&mut self) {
        let now = self.now();
        self.shared.accumulator().expire(now);
        self.shared.accumulator().fail_unsent();
        self.shared.progress.notify_waiters();
        self.get_identity().await;
        // The steps above may have failed the last batches, leaving nothing to end the wait below.
        self.shared.progress.notify_waiters();
        if self.is_finished() {
            return;
        }
        let leaderless = self.send_ready();
        let is_held_up = !leaderless.is_empty() || self.shared.accumulator().needs_identity();
        self.refresh(leaderless).await;
        let deadline = self.next_deadline(is_held_up);
        let shared = Arc::clone(&self.shared);
        let clock = &*shared.client.env().clock;
        // `biased` keeps simulation runs deterministic.
        tokio::select! {
            biased;
            Some(returned) = self.in_flight.next() => self.handle_response(returned),
            () = shared.wake.notified() => {}
            () = async {
                match deadline {
                    Some(deadline) => clock.sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            } => {}
        }
        while let Some(Some(returned)) =
            futures_util::FutureExt::now_or_never(self.in_flight.next())
        {
            self.handle_response(returned);
        }
        self.shared.progress.notify_waiters();
    }

    fn now(&self) -> Monotonic {
        self.shared.client.env().clock.monotonic()
    }

    /// Returns when the producer's sender task must next wake up. Pass `is_held_up` if batches are
    /// waiting for a partition leader or a producer ID, because no Produce response will wake the
    /// task for those.
    fn next_deadline(&self, is_held_up: bool) -> Option<Monotonic> {
        let next = self.shared.accumulator().next_deadline();
        // A past deadline means that a batch is waiting for a response or for metadata.
        let soon = self.now() + self.shared.client.config().retry_backoff;
        let next = next.map(|at| if at <= self.now() { soon } else { at });
        next.into_iter().chain(is_held_up.then_some(soon)).min()
    }

    /// Requests a producer ID if one is needed. After a failure this returns to the sender's loop
    /// instead of retrying, so that waiting batches can still time out.
    async fn get_identity(&mut self) {
        if !self.shared.accumulator().needs_identity() {
            return;
        }
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            ..InitProducerIdRequest::default()
        };
        let error = match self.shared.client.call_any(request).await {
            Ok(response) => {
                let checked =
                    ClientError::check(|| "InitProducerId".to_owned(), response.error_code, None);
                match checked {
                    Ok(()) => {
                        self.shared.accumulator().set_identity(ProducerIdentity {
                            id: ProducerId::new(response.producer_id),
                            epoch: ProducerEpoch::new(response.producer_epoch),
                        });
                        return;
                    }
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        if error.is_retriable() {
            tracing::debug!(%error, "requesting a producer ID failed");
            let pause = self.shared.client.config().retry_backoff;
            timer::sleep(&*self.shared.client.env().clock, pause).await;
        } else {
            self.shared.accumulator().fail_all(&error);
        }
    }

    /// Sends the batches that are ready to their partition leaders, skipping brokers that already
    /// have the maximum number of requests in flight. Returns the topics in which a partition has
    /// no known leader.
    fn send_ready(&mut self) -> BTreeSet<TopicName> {
        let mut leaderless = BTreeSet::new();
        loop {
            let now = self.now();
            let ready = self.shared.accumulator().ready(now);
            let mut requests: BTreeMap<BrokerId, (usize, Batches)> = BTreeMap::new();
            for partition in ready {
                let metadata = self.shared.client.partition(&partition.topic, partition.partition);
                let Some(leader) = metadata.and_then(|metadata| metadata.leader) else {
                    leaderless.insert(partition.topic.clone());
                    continue;
                };
                let in_flight = self.requests.get(&leader).copied().unwrap_or(0);
                if in_flight >= self.shared.config.in_flight_max {
                    continue;
                }
                let mut accumulator = self.shared.accumulator();
                let size = accumulator.next_size(&partition);
                let (total, batches) = requests.entry(leader).or_default();
                if !batches.is_empty() && *total + size > self.shared.config.request_bytes_max {
                    continue;
                }
                if let Some(batch) = accumulator.take(&partition) {
                    *total += size;
                    batches.push((partition, batch));
                }
            }
            requests.retain(|_, (_, batches)| !batches.is_empty());
            if requests.is_empty() {
                return leaderless;
            }
            for (broker, (_, batches)) in requests {
                self.send(broker, batches);
            }
        }
    }

    fn send(&mut self, broker: BrokerId, mut batches: Batches) {
        let mut topics: BTreeMap<TopicName, Vec<PartitionProduceData>> = BTreeMap::new();
        let mut failed = Vec::new();
        for (place, (partition, batch)) in batches.iter_mut().enumerate() {
            let identity = self.shared.accumulator().identity(partition);
            match batch.encode(identity) {
                Ok(records) => {
                    topics.entry(partition.topic.clone()).or_default().push(PartitionProduceData {
                        index: partition.partition.get(),
                        records: Some(records),
                        ..PartitionProduceData::default()
                    })
                }
                Err(error) => failed.push((place, error)),
            }
        }
        let now = self.now();
        for (place, error) in failed.into_iter().rev() {
            let (partition, batch) = batches.remove(place);
            let outcome = Outcome::Lost(error);
            self.shared.accumulator().finish(&partition, batch, outcome, now);
        }
        if batches.is_empty() {
            return;
        }
        let client = self.shared.client.clone();
        let timeout = client.config().request_timeout;
        let acks = self.shared.config.acks;
        let version_max = match self.shared.accumulator().registration() {
            Some(PartitionRegistration::Explicit) => PRODUCE_EXPLICIT_VERSION,
            Some(PartitionRegistration::Implicit) | None => PRODUCE_BY_NAME_VERSION,
        };
        let transactional_id = self.shared.transactional_id.as_ref();
        let request = ProduceRequest {
            transactional_id: transactional_id.map(|id| Str::from(id.as_str())),
            acks: acks.as_i16(),
            timeout_ms: in_ms(timeout),
            topic_data: topics
                .into_iter()
                .map(|(name, partition_data)| TopicProduceData {
                    name: Str::from(name.as_str()),
                    partition_data,
                    ..TopicProduceData::default()
                })
                .collect(),
            ..ProduceRequest::default()
        };
        *self.requests.entry(broker).or_default() += 1;
        self.in_flight.push(Box::pin(async move {
            let answer = match acks {
                RequiredAcks::None => {
                    client.send_unanswered(broker, request, version_max).await.map(|()| None)
                }
                RequiredAcks::Leader | RequiredAcks::AllInSync => {
                    client.call_broker(broker, request, version_max, timeout).await.map(Some)
                }
            };
            CompletedRequest { broker, batches, answer }
        }));
    }

    fn handle_response(&mut self, returned: CompletedRequest) {
        let CompletedRequest { broker, batches, answer } = returned;
        if let Some(count) = self.requests.get_mut(&broker) {
            *count = count.saturating_sub(1);
        }
        let now = self.now();
        if let Ok(Some(response)) = &answer
            && let Ok(throttle_ms @ 1..) = u64::try_from(response.throttle_time_ms)
        {
            self.shared.client.note_produce_throttle(now + Duration::from_millis(throttle_ms));
        }
        let mut outcomes = match &answer {
            Ok(Some(response)) => outcomes(response),
            Ok(None) | Err(_) => BTreeMap::new(),
        };
        let hints = answer.iter().flatten().flat_map(|response| self.apply_hints(broker, response));
        let hints: BTreeMap<TopicPartition, LeaderHint> = hints.collect();
        for (partition, batch) in batches {
            let outcome = match &answer {
                Ok(Some(_)) => outcomes.remove(&partition).unwrap_or_else(|| {
                    Outcome::Lost(ClientError::Disconnected {
                        broker: format!("broker {broker}"),
                        reason: format!("the response omits partition {partition}"),
                    })
                }),
                Ok(None) => Outcome::Written { base_offset: Offset::NONE, log_append_time: None },
                Err(error) => Outcome::Lost(error.clone()),
            };
            if let Outcome::Refused { error, .. } = &outcome {
                tracing::debug!(%partition, %error, attempts = batch.attempts(), "batch rejected");
            }
            let backoff = self.shared.client.config().backoff(batch.attempts());
            // Hints that have not led to a leader after many attempts are wrong.
            let hint = hints.get(&partition).filter(|_| batch.attempts() <= HINTED_ATTEMPTS_MAX);
            let (backoff, needs_metadata) = match hint {
                Some(LeaderHint::Moved) => (Duration::ZERO, false),
                Some(LeaderHint::BrokerIsBehind) => (backoff / NEW_LEADER_BACKOFF_DIVISOR, false),
                Some(LeaderHint::Unknown) | None => (backoff, true),
            };
            let advice =
                self.shared.accumulator().finish(&partition, batch, outcome, now + backoff);
            if advice == MetadataAction::RefreshMetadata && needs_metadata {
                self.refresh_at.get_or_insert(now);
            }
        }
    }

    /// Applies the leaders that the response of `broker` names for the partitions it rejected.
    fn apply_hints(
        &self,
        broker: BrokerId,
        response: &ProduceResponse,
    ) -> Vec<(TopicPartition, LeaderHint)> {
        let mut hints = Vec::new();
        for topic in &response.responses {
            let partitions = topic.partition_responses.iter();
            for rejected in partitions.filter(|it| it.current_leader.leader_id >= 0) {
                let name = TopicName::new(topic.name.as_str());
                let partition = TopicPartition::new(name, PartitionIndex::new(rejected.index));
                let (leader, endpoints) = (&rejected.current_leader, &response.node_endpoints);
                let hint =
                    self.shared.client.apply_leader_hint(&partition, broker, leader, endpoints);
                hints.push((partition, hint));
            }
        }
        hints
    }

    fn has_stale_metadata(&self) -> bool {
        let metadata = self.shared.client.metadata();
        let accumulator = self.shared.accumulator();
        // A refresh leaves out deleted topics, so they would stay stale.
        let topics = accumulator.topics().filter(|topic| metadata.topics.contains_key(*topic));
        self.shared.client.is_stale(topics.map(CachePart::Topic))
    }

    /// Refreshes the cluster metadata if needed: when a refresh that was scheduled after a failure
    /// is due, when the cache is stale, or when `leaderless` lists topics with a partition that has
    /// no leader.
    async fn refresh(&mut self, leaderless: BTreeSet<TopicName>) {
        let client = self.shared.client.clone();
        let now = self.now();
        let is_due = match self.refresh_at {
            Some(at) => at <= now,
            None => !leaderless.is_empty() || self.has_stale_metadata(),
        };
        if !is_due {
            return;
        }
        let mut topics = leaderless;
        topics.extend(client.metadata().topics.keys().cloned());
        // One refresh covers any number of failed batches.
        self.refresh_at = None;
        let pause = client.config().retry_backoff;
        let create = self.shared.config.create_topics;
        if let Err(error) = client.refresh(Topics::These(topics.clone()), create).await {
            tracing::debug!(%error, "metadata refresh failed");
        }
        let metadata = client.metadata();
        let is_settled = topics.iter().all(|topic| {
            metadata
                .topics
                .get(topic)
                .is_some_and(|t| t.partitions.iter().all(|p| p.leader.is_some()))
        });
        if !is_settled {
            timer::sleep(&*client.env().clock, pause).await;
        }
    }
}

fn outcomes(response: &ProduceResponse) -> BTreeMap<TopicPartition, Outcome> {
    let mut outcomes = BTreeMap::new();
    for topic in &response.responses {
        let name = TopicName::new(topic.name.as_str());
        for partition in &topic.partition_responses {
            let index = PartitionIndex::new(partition.index);
            outcomes.insert(TopicPartition::new(name.clone(), index), outcome(partition));
        }
    }
    outcomes
}

fn outcome(partition: &PartitionProduceResponse) -> Outcome {
    match ApiError::check(partition.error_code, partition.error_message.as_deref()) {
        Ok(()) => Outcome::Written {
            base_offset: Offset::new(partition.base_offset),
            log_append_time: Some(partition.log_append_time_ms).filter(|time| *time >= 0),
        },
        Err(error) => Outcome::Refused {
            error,
            record_errors: partition
                .record_errors
                .iter()
                .filter_map(|record| {
                    let index = usize::try_from(record.batch_index).ok()?;
                    let message = record.batch_index_error_message.as_ref()?;
                    Some((index, message.to_string()))
                })
                .collect(),
        },
    }
}
