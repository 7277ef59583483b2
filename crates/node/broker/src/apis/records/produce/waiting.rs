//! Produce requests that may have to wait: transactional ones and those that need schema
//! validation.
//!
//! A transaction's first batch in a partition waits for verification by the transaction
//! coordinator. A batch with an unknown schema waits for the registry to catch up. Later requests
//! on the connection must not overtake either (`line.rs`).

use super::line::Waits;
use super::producer::{Answer, Producer, Ready, Refused, outcome};
use super::schemas;
use crate::apis::records::RecordsApi;
use crate::context::RequestContext;
use crate::reply::Reply;
use crate::transactions::{Admission, Admitted, NotAdmitted, Writer};
use keld_coordinator::{Producer as ProducerAndEpoch, TransactionVersion};
use keld_env::BoxFuture;
use keld_log::AppendOrigin;
use keld_replication::{Append, Appended, Partition};
use keld_types::{ErrorCode, PartitionIndex, RequiredAcks, TransactionalId};
use keld_wire::messages::ProduceRequest;
use keld_wire::messages::produce_response::TopicProduceResponse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// From this version on partitions join a transaction with their first batch (KIP-890).
const JOINS_VERSION: i16 = 12;
/// From this version on clients know TRANSACTION_ABORTABLE.
const ABORTABLE_VERSION: i16 = 11;

/// A request whose batches are ready to be appended.
struct Batches {
    api: Arc<RecordsApi>,
    context: RequestContext,
    acks: Option<RequiredAcks>,
    timeout_ms: i32,
    topics: Vec<Topic>,
    /// Whether schema validation is still pending.
    asks_schemas: bool,
    transactional_id: TransactionalId,
    /// The transactional producer. `None` if the batches name several producers.
    writer: Option<Writer>,
    /// The partitions that the transaction writes to, each with the batch's base sequence.
    partitions: Vec<(Arc<Partition>, i32)>,
}

/// A topic's response entry and its batches.
struct Topic {
    entry: TopicProduceResponse,
    batches: Vec<(PartitionIndex, Result<Ready, Refused>)>,
}

pub(super) fn handle(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: ProduceRequest,
    asks_schemas: bool,
) -> Reply {
    let batches = Batches::new(api, context, request, asks_schemas);
    api.lines.of(context.connection_id).handle(Box::new(batches))
}

impl Batches {
    fn new(
        api: &Arc<RecordsApi>,
        context: &RequestContext,
        request: ProduceRequest,
        asks_schemas: bool,
    ) -> Self {
        let producer = Producer::of(api, context, &request);
        let (acks, timeout_ms) = (producer.acks, request.timeout_ms);
        let id = request.transactional_id.as_deref().unwrap_or_default();
        let transactional_id = TransactionalId::new(id);
        let topics = prepare(&producer, request);
        let (api, context) = (Arc::clone(api), context.clone());
        let (writer, partitions) = (None, Vec::new());
        let mut batches = Self {
            api,
            context,
            acks,
            timeout_ms,
            topics,
            asks_schemas,
            transactional_id,
            writer,
            partitions,
        };
        if !asks_schemas {
            batches.find_writer();
        }
        batches
    }

    /// Determines the producer and the partitions of the valid transactional batches.
    fn find_writer(&mut self) {
        let batches = self.topics.iter().flat_map(|topic| &topic.batches);
        let ready = batches.filter_map(|(_, batch)| batch.as_ref().ok());
        let (mut partitions, mut producers) = (Vec::new(), BTreeSet::new());
        for ready in ready.filter(|ready| is_in(ready)) {
            let header = ready.batch.header();
            partitions.push((Arc::clone(&ready.held), header.base_sequence));
            producers.insert((header.producer_id, header.producer_epoch));
        }
        let version = match self.context.version {
            JOINS_VERSION.. => TransactionVersion::V2,
            _before => TransactionVersion::V1,
        };
        let one = producers.pop_first().filter(|_| producers.is_empty());
        self.writer = one.map(|(id, epoch)| Writer {
            transactional_id: self.transactional_id.clone(),
            producer: ProducerAndEpoch { id, epoch },
            version,
        });
        self.partitions = partitions;
    }

    /// The verification result of each transactional batch, if known without the coordinator.
    fn admitted_now(&self) -> Option<Vec<Admitted>> {
        match &self.writer {
            Some(writer) => self.api.transactions.admitted_now(writer, &self.partitions),
            // A transactional id has one producer at a time.
            None => {
                let code = ErrorCode::INVALID_PRODUCER_ID_MAPPING;
                let refused = |_| Err(NotAdmitted::Coordinator(code));
                Some(self.partitions.iter().map(refused).collect())
            }
        }
    }

    /// Appends the verified batches.
    fn append(&mut self, admitted: Vec<Admitted>) -> Reply {
        let topics = std::mem::take(&mut self.topics);
        let Self { api, context, acks, timeout_ms, .. } = &*self;
        let producer = Producer { api, context, acks: *acks, has_transactional_id: true };
        let mut admitted = admitted.into_iter();
        let mut answer = Answer::with_capacity(topics.len());
        for Topic { mut entry, batches } in topics {
            for (index, batch) in batches {
                let result = batch.and_then(|ready| {
                    let admission = match is_in(&ready) {
                        true => admitted.next(),
                        // Non-transactional batches need no verification.
                        false => Some(Ok(Admission::Unchecked)),
                    };
                    append_one(ready, admission, context.version)
                });
                let response = producer.respond(&entry, index, result, &mut answer);
                entry.partition_responses.push(response);
            }
            answer.response.responses.push(entry);
        }
        producer.reply(answer, *timeout_ms)
    }
}

impl Waits for Batches {
    fn now(&mut self) -> Option<Reply> {
        if self.asks_schemas {
            let mut batches = self.topics.iter_mut().flat_map(|topic| &mut topic.batches);
            if !batches.all(|(_, batch)| schemas::check_now(&self.api, batch)) {
                return None;
            }
            self.asks_schemas = false;
            self.find_writer();
        }
        let admitted = self.admitted_now()?;
        Some(self.append(admitted))
    }

    fn later(mut self: Box<Self>) -> BoxFuture<Reply> {
        Box::pin(async move {
            if self.asks_schemas {
                for (_, batch) in self.topics.iter_mut().flat_map(|topic| &mut topic.batches) {
                    schemas::check(&self.api, batch).await;
                }
                self.find_writer();
            }
            let admitted = match &self.writer {
                Some(writer) => self.api.transactions.admit(writer, &self.partitions).await,
                None => self.admitted_now().unwrap_or_default(),
            };
            self.append(admitted)
        })
    }
}

/// Whether a batch is part of a transaction.
fn is_in(ready: &Ready) -> bool {
    ready.batch.header().is_transactional()
}

/// Runs the checks that precede verification and the append.
fn prepare(producer: &Producer<'_>, request: ProduceRequest) -> Vec<Topic> {
    let topics = request.topic_data.into_iter().map(|topic| {
        let batches = topic.partition_data.into_iter().map(|data| {
            let index = PartitionIndex::new(data.index);
            let is_bound = data.expected_offset().is_some();
            let ready = producer.prepare(&topic.name, topic.topic_id, data);
            let ready = ready.and_then(|ready| {
                // Conditional appends at an expected offset are not supported here.
                if is_bound { Err(Refused::code(ErrorCode::INVALID_REQUEST)) } else { Ok(ready) }
            });
            (index, ready)
        });
        let batches: Vec<_> = batches.collect();
        let entry = TopicProduceResponse {
            partition_responses: Vec::with_capacity(batches.len()),
            name: topic.name,
            topic_id: topic.topic_id,
            ..TopicProduceResponse::default()
        };
        Topic { entry, batches }
    });
    topics.collect()
}

fn append_one(
    ready: Ready,
    admitted: Option<Admitted>,
    version: i16,
) -> Result<(Arc<Partition>, Appended), Refused> {
    let Ready { held, batch, acks } = ready;
    match admitted {
        Some(Ok(admission)) => {
            let origin = AppendOrigin::Client;
            let append = Append { batch: &batch, origin, acks, leader_epoch: None };
            let result = admission.append(&held, &append);
            outcome(held, result)
        }
        Some(Err(NotAdmitted::Partition(error))) => Err(Refused::by(&held, error)),
        Some(Err(NotAdmitted::Coordinator(code))) => Err(not_admitted(code, version)),
        None => Err(Refused::code(ErrorCode::UNKNOWN_SERVER_ERROR)),
    }
}

/// Maps a coordinator error to a code that producers of `version` understand.
fn not_admitted(code: ErrorCode, version: i16) -> Refused {
    match code {
        ErrorCode::PRODUCER_FENCED => Refused::code(ErrorCode::INVALID_PRODUCER_EPOCH),
        ErrorCode::INVALID_TXN_STATE => not_added(),
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_VERSION => not_added(),
        // For some clients, this is the only code that causes a retry without a metadata refresh.
        ErrorCode::CONCURRENT_TRANSACTIONS
        | ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => Refused {
            message: Some(format!(
                "Unable to verify the partition has been added to the transaction. Underlying error: {code}"
            )),
            ..Refused::code(ErrorCode::NOT_ENOUGH_REPLICAS)
        },
        code => Refused::code(code),
    }
}

fn not_added() -> Refused {
    Refused {
        message: Some("Partition was not added to the transaction".to_owned()),
        ..Refused::code(ErrorCode::INVALID_TXN_STATE)
    }
}
