//! Request handling with quotas: records usage and throttles clients that exceed a limit.
//!
//! The response is sent immediately with the throttle time, and the connection is then muted for
//! that long (KIP-219). Inter-node requests are exempt.

use super::account::Account;
use super::{Dispatch, Opened};
use crate::access::Right;
use crate::answered::Answered;
use crate::context::RequestContext;
use crate::quotas::{Asked, Kind, Pause, Quotas, Taker, Who};
use crate::reply::Reply;
use bytes::Bytes;
use keld_diagnostics::{Request, Spent};
use keld_env::Monotonic;
use keld_net::{Answer, Outcome, Session};
use keld_security::acl::AclOperation;
use keld_types::{TopicName, Uuid};
use keld_wire::messages::produce_response::TopicProduceResponse;
use keld_wire::messages::{FetchRequest, ProduceRequest, ProduceResponse};
use keld_wire::{ApiKey, Decode as _, Decoder, Encode as _, Encoder, Records, Response, Str};
use std::borrow::Borrow;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// First AddPartitionsToTxn version that only brokers send.
const BATCHED_SINCE: i16 = 4;

/// A topic's name, id and record bytes.
type Given = (Str, Uuid, usize);

/// Sums the record bytes per topic in a fetch response.
macro_rules! given {
    ($answer:ident, |$topic:ident| $name:expr) => {{
        let topics = $answer.responses.iter().map(|$topic| {
            let records = $topic.partitions.iter().filter_map(|data| data.records.as_ref());
            ($name, $topic.topic_id, records.map(Records::length).sum())
        });
        topics.collect::<Vec<Given>>()
    }};
}

/// The quota accounting of one request.
pub(super) struct Metered {
    account: Arc<Account>,
    answered: Arc<Answered>,
    what: What,
    /// Batches for topics that have quotas.
    batches: Vec<Batch>,
    /// The body of a Produce request, kept for diagnostics.
    body: Bytes,
    version: i16,
    /// The bytes per topic that a Fetch returned, for diagnostics.
    read: Mutex<Vec<(TopicName, u64)>>,
    began: Monotonic,
    api: ApiKey,
    connection_id: u64,
    host: IpAddr,
    spent: Duration,
    /// The throttle time, once computed.
    pause: Mutex<Option<Pause>>,
}

/// A produced batch for a topic with a quota.
struct Batch {
    topic: TopicName,
    /// The topic name, topic id and partition from the request.
    place: (Str, Uuid, i32),
    length: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum What {
    /// A Produce request and its size in bytes.
    Produce(usize),
    Fetch {
        /// Whether this is a full fetch, not an incremental one.
        is_first: bool,
    },
    Other,
}

impl Dispatch {
    #[inline(never)]
    pub(super) fn handle_metered(&self, session: &mut Session, frame: Bytes) -> Answer {
        let clock = &self.facts.env.clock;
        let (began, length) = (clock.monotonic(), frame.len());
        let mut opened = match self.open(session, frame) {
            Ok(opened) => opened,
            Err(error) => return self.unanswerable(session, &error),
        };
        let metered = self.meter(session, &mut opened, length, began);
        let (context, reply) = match self.serve(session, opened) {
            Ok(served) => served,
            Err(error) => return self.unanswerable(session, &error),
        };
        self.answer_metered(metered, (context, reply), began, &mut { began })
    }

    /// Responds to a request and charges it the time elapsed since `since`, which is then advanced.
    pub(super) fn answer_metered(
        &self,
        metered: Option<Metered>,
        (context, mut reply): (RequestContext, Reply),
        began: Monotonic,
        since: &mut Monotonic,
    ) -> Answer {
        let Some(mut metered) = metered else { return self.answer(context, reply, began) };
        let now = self.facts.env.clock.monotonic();
        metered.spent = now.saturating_sub(std::mem::replace(since, now));
        if let Reply::Now(response) = &mut reply {
            metered.settle(response, now);
            return held(metered, self.answer(context, reply, began));
        }
        let metered = Arc::new(metered);
        let settling = Arc::clone(&metered);
        let settle =
            move |response: &mut Response| settling.settle(response, settling.quotas().now());
        held(metered, self.answer(context, reply.amended(Box::new(settle)), began))
    }

    /// Reuses the connection's cached quota handles if they are still valid.
    fn account(&self, session: &mut Session, who: Who<'_>) -> Arc<Account> {
        let kept = session.kept.clone().and_then(|kept| kept.downcast::<Account>().ok());
        kept.filter(|account| account.is_of(who)).unwrap_or_else(|| {
            let account = Arc::new(Account::new(&self.quotas, who));
            session.kept = Some(Arc::clone(&account) as _);
            account
        })
    }

    /// Starts accounting for a request. Returns `None` for inter-node requests.
    pub(super) fn meter(
        &self,
        session: &mut Session,
        opened: &mut Opened,
        length: usize,
        began: Monotonic,
    ) -> Option<Metered> {
        let context = &opened.context;
        let (key, version) = (context.api_key, context.version);
        let is_of_nodes = context.is_controller_listener
            || opened.api.right == Right::Cluster(AclOperation::ClusterAction)
            || (key == ApiKey::AddPartitionsToTxn && version >= BATCHED_SINCE);
        if is_of_nodes {
            return None;
        }
        let who = Who { user: context.principal.name(), client: context.client_id() };
        let (mut batches, mut produced) = (Vec::new(), Bytes::new());
        let what = match key {
            ApiKey::Produce => {
                produced = opened.input.rest();
                opened.input = Decoder::new(produced.clone());
                batches = self.limited_batches(produced.clone(), version);
                What::Produce(length)
            }
            ApiKey::Fetch => {
                let body = opened.input.rest();
                opened.input = Decoder::new(body.clone());
                // The handler reports malformed requests.
                let mut request = FetchRequest::decode(&mut Decoder::new(body), version).ok()?;
                if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
                    return None;
                }
                let is_first = request.session_epoch <= 0;
                if self.cut(&mut request, who) {
                    let mut out = Encoder::new();
                    request.encode(&mut out, version).ok()?;
                    opened.input = Decoder::new(out.finish_bytes().ok()?);
                }
                What::Fetch { is_first }
            }
            _other => What::Other,
        };
        Some(Metered {
            account: self.account(session, who),
            answered: Arc::clone(&self.answered),
            what,
            batches,
            body: produced,
            version,
            read: Mutex::default(),
            began,
            api: key,
            connection_id: context.connection_id,
            host: context.peer.ip(),
            spent: Duration::ZERO,
            pause: Mutex::default(),
        })
    }

    /// Caps the fetch size at the quota's burst size. Returns whether the request changed.
    fn cut(&self, request: &mut FetchRequest, who: Who<'_>) -> bool {
        let at_once =
            |taker: Taker<'_>| self.quotas.at_once(Kind::Consume, taker).unwrap_or(i32::MAX);
        let most = at_once(Taker::Client(who));
        let mut is_cut = most < request.max_bytes;
        request.max_bytes = request.max_bytes.min(most);
        for topic in &mut request.topics {
            let name = self.quotas.limited_topic(Kind::Consume, &topic.topic, topic.topic_id);
            let Some(name) = name else { continue };
            let most = at_once(Taker::Topic(name.as_str()));
            for partition in &mut topic.partitions {
                is_cut |= most < partition.partition_max_bytes;
                partition.partition_max_bytes = partition.partition_max_bytes.min(most);
            }
        }
        is_cut
    }

    /// The batches of a Produce request whose topics have quotas.
    fn limited_batches(&self, body: Bytes, version: i16) -> Vec<Batch> {
        if !self.quotas.have_topics() {
            return Vec::new();
        }
        let mut batches = Vec::new();
        // The handler reports malformed requests.
        let Ok(request) = ProduceRequest::decode(&mut Decoder::new(body), version) else {
            return batches;
        };
        for data in &request.topic_data {
            let topic = self.quotas.limited_topic(Kind::Produce, &data.name, data.topic_id);
            let Some(topic) = topic else { continue };
            batches.extend(data.partition_data.iter().map(|partition| Batch {
                topic: topic.clone(),
                place: (data.name.clone(), data.topic_id, partition.index),
                length: partition.records.as_ref().map_or(0, Records::length),
            }));
        }
        batches
    }
}

/// Mutes the connection after the response if the client is throttled.
fn held(metered: impl Borrow<Metered> + Send + 'static, answer: Answer) -> Answer {
    match answer {
        Answer::Now(outcome) => Answer::Now(metered.borrow().hold(outcome)),
        Answer::Later(future) => Answer::Later(Box::pin(async move {
            let outcome = future.await;
            metered.borrow().hold(outcome)
        })),
    }
}

impl Metered {
    fn quotas(&self) -> &Quotas {
        &self.account.quotas
    }

    /// Charges the request time quota and returns the throttle time.
    fn time(&self, now: Monotonic) -> Pause {
        self.account.charge(Kind::Time, self.spent.as_secs_f64() * 100.0, now)
    }

    /// Charges the appended batches to their topics' quotas.
    fn charge_topics(&self, is_written: impl Fn(&Batch) -> bool) -> Pause {
        let written = self.batches.iter().filter(|batch| is_written(batch));
        let waits = written.map(|batch| {
            self.quotas().charge_topic(Kind::Produce, batch.topic.as_str(), batch.length as f64)
        });
        waits.max().unwrap_or_default()
    }

    /// The bytes of the topics that have a consume quota.
    fn limited(&self, given: &[Given]) -> Vec<(TopicName, f64)> {
        let limited = given.iter().filter(|(_, _, length)| *length > 0);
        let limited = limited.filter_map(|(name, id, length)| {
            Some((self.quotas().limited_topic(Kind::Consume, name, *id)?, *length as f64))
        });
        limited.collect()
    }

    /// Charges the bytes even if they exceed the quota. The consumer is throttled afterwards.
    fn charge_read(&self, given: &[Given], now: Monotonic) -> Pause {
        let topics = self.limited(given);
        let waits = topics.iter().map(|(name, length)| {
            self.quotas().charge_topic(Kind::Consume, name.as_str(), *length)
        });
        let own = self.account.charge(Kind::Consume, length_of(given) as f64, now);
        waits.max().unwrap_or_default().max(own)
    }

    /// The record bytes per topic in a Produce request.
    fn written(&self) -> Vec<(TopicName, u64)> {
        let request = ProduceRequest::decode(&mut Decoder::new(self.body.clone()), self.version);
        // The handler has already reported a malformed request.
        let topics = request.into_iter().flat_map(|request| request.topic_data);
        let topics = topics.map(|data| {
            let records = data.partition_data.iter().filter_map(|part| part.records.as_ref());
            let bytes: usize = records.map(Records::length).sum();
            (self.quotas().topic_name(&data.name, data.topic_id), bytes as u64)
        });
        topics.collect()
    }

    fn note_read(&self, given: &[Given]) {
        let read = given.iter().filter(|(_, _, length)| *length > 0);
        let read = read
            .map(|(name, id, length)| (self.quotas().topic_name(name, *id), *length as u64))
            .collect();
        *self.read.lock().unwrap_or_else(PoisonError::into_inner) = read;
    }

    /// Reports the request to the slow-request list and to client sampling.
    #[cold]
    fn tell(&self, pause: Pause) {
        let Who { user, client } = self.account.who();
        let topics = match self.what {
            What::Produce(_) => self.written(),
            What::Fetch { .. } | What::Other => {
                std::mem::take(&mut *self.read.lock().unwrap_or_else(PoisonError::into_inner))
            }
        };
        if !pause.wait.is_zero() {
            let request = Request {
                id: (self.connection_id, self.began),
                at_ms: self.answered.wall_ms(self.began),
                api: self.api.name(),
                client: client.to_owned(),
                user: user.to_owned(),
                host: self.host,
                topics: topics.iter().map(|(topic, _)| topic.as_str().to_owned()).collect(),
                spent: Spent { quota: pause.wait, ..Spent::default() },
            };
            self.answered.paused(self.api, request);
        }
        self.quotas().tell(Asked {
            connection_id: self.connection_id,
            user: user.to_owned(),
            client: client.to_owned(),
            host: self.host,
            api: self.api.name(),
            topics,
            took: self.quotas().now().saturating_sub(self.began),
            pause,
        });
    }

    /// Charges the request's usage and sets the throttle time in the response.
    fn settle(&self, response: &mut Response, now: Monotonic) {
        let time = self.time(now);
        let bytes = match (self.what, &mut *response) {
            (What::Produce(length), Response::Produce(answer)) => {
                let topics = self.charge_topics(|batch| is_written(answer, &batch.place));
                topics.max(self.account.charge(Kind::Produce, length as f64, now))
            }
            (What::Fetch { is_first }, Response::Fetch(answer)) => {
                let given = given!(answer, |topic| topic.topic.clone());
                // Bytes that a filter skipped were still read.
                let left_out = answer.responses.iter().filter_map(|topic| {
                    let bytes = usize::try_from(topic.partitions.first()?.sifted()?.bytes).ok()?;
                    Some((topic.topic.clone(), topic.topic_id, bytes))
                });
                let left_out: Vec<Given> = left_out.collect();
                let (length, topics) = (length_of(&given), self.limited(&given));
                let topics = topics.iter().map(|(name, it)| (Taker::Topic(name.as_str()), *it));
                let own = (Taker::Client(self.account.who()), length as f64);
                let shares: Vec<_> = topics.chain([own]).collect();
                let mut bytes = match time.wait.is_zero() && length > 0 {
                    true => self.quotas().take(Kind::Consume, &shares),
                    false => Pause::default(),
                };
                let must_wait = !(time.wait.is_zero() && bytes.wait.is_zero());
                if must_wait || self.quotas().are_watched() {
                    self.note_read(&given);
                }
                if must_wait {
                    // Nothing was charged, so return no records.
                    answer.responses.clear();
                    if is_first {
                        answer.session_id = 0;
                    }
                } else if !left_out.is_empty() {
                    bytes = self.charge_read(&left_out, now);
                }
                bytes
            }
            // Acquired records must reach the member, so it is throttled afterwards.
            (_, Response::ShareFetch(answer)) => {
                self.charge_read(&given!(answer, |topic| Str::EMPTY), now)
            }
            _ => Pause::default(),
        };
        let pause = time.max(bytes);
        if !pause.wait.is_zero() {
            tell(response, i32::try_from(pause.wait.as_millis()).unwrap_or(i32::MAX));
        }
        *self.pause.lock().unwrap_or_else(PoisonError::into_inner) = Some(pause);
    }

    /// Applies the throttle time to the connection after the response.
    fn hold(&self, outcome: Outcome) -> Outcome {
        let known = self.pause.lock().unwrap_or_else(PoisonError::into_inner).take();
        let is_over = matches!(outcome, Outcome::Close);
        let pause = known.unwrap_or_else(|| match self.what {
            // With no response, Kafka charges no request time. A close means the write failed.
            What::Produce(length) => {
                let topics = self.charge_topics(|_| !is_over);
                topics.max(self.account.charge(Kind::Produce, length as f64, self.quotas().now()))
            }
            What::Fetch { .. } | What::Other => self.time(self.quotas().now()),
        });
        // A closed connection needs no throttling.
        let pause = if is_over { Pause::default() } else { pause };
        let must_wait = !pause.wait.is_zero();
        if must_wait || self.quotas().are_watched() {
            self.tell(pause);
        }
        if must_wait { Outcome::Paused(Box::new(outcome), pause.wait) } else { outcome }
    }
}

fn length_of(given: &[Given]) -> usize {
    given.iter().map(|(_, _, length)| length).sum()
}

/// Whether a batch was appended. An unauthorized client must not use up a topic's quota.
fn is_written(answer: &ProduceResponse, (name, id, index): &(Str, Uuid, i32)) -> bool {
    let is_its = |topic: &&TopicProduceResponse| topic.name == *name && topic.topic_id == *id;
    let mut partitions =
        answer.responses.iter().filter(is_its).flat_map(|topic| &topic.partition_responses);
    partitions.any(|partition| partition.index == *index && partition.error_code.is_none())
}

macro_rules! tell {
    ($response:ident, $ms:ident: $($api:ident)*) => {
        match $response {
            $(Response::$api(answer) => answer.throttle_time_ms = answer.throttle_time_ms.max($ms),)*
            _ => {}
        }
    };
}

/// Sets `throttle_time_ms` in responses that have the field.
fn tell(response: &mut Response, ms: i32) {
    tell! { response, ms:
        Produce Fetch ListOffsets Metadata OffsetCommit OffsetFetch FindCoordinator JoinGroup
        Heartbeat LeaveGroup SyncGroup DescribeGroups ListGroups ApiVersions CreateTopics
        DeleteTopics DeleteRecords InitProducerId OffsetForLeaderEpoch AddPartitionsToTxn
        AddOffsetsToTxn EndTxn TxnOffsetCommit DescribeAcls CreateAcls DeleteAcls DescribeConfigs
        AlterConfigs AlterReplicaLogDirs DescribeLogDirs CreatePartitions DeleteGroups ElectLeaders
        IncrementalAlterConfigs AlterPartitionReassignments ListPartitionReassignments OffsetDelete
        DescribeClientQuotas AlterClientQuotas DescribeUserScramCredentials
        AlterUserScramCredentials UpdateFeatures DescribeCluster DescribeProducers UnregisterBroker
        DescribeTransactions ListTransactions ConsumerGroupHeartbeat ConsumerGroupDescribe
        DescribeTopicPartitions ShareGroupHeartbeat ShareGroupDescribe ShareFetch ShareAcknowledge
        ListConfigResources
    }
}
