//! Produce requests that may have to wait: transactional ones and those that need schema
//! validation.
//!
//! A transaction's first batch in a partition waits for verification by the transaction
//! coordinator. A batch with an unknown schema waits for the registry to catch up. Later requests
//! on the connection must not overtake either (`ordering_queue.rs`).

use super::append_batches::{Prepared, ProduceError, Producer, ResponseBuilder, outcome};
use super::ordering_queue::DeferredRequest;
use super::schema_validation;
use crate::coordinators::transactions::{
    TransactionalProducer, Verification, VerificationError, VerificationResult,
};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::apis::records::RecordsApi;
use keld_coordinator::{Producer as ProducerAndEpoch, TransactionVersion};
use keld_env::BoxFuture;
use keld_log::AppendOrigin;
use keld_replication::{Append, Appended, Partition};
use keld_types::{ErrorCode, PartitionIndex, RequiredAcks, TransactionalId};
use keld_wire::messages::ProduceRequest;
use keld_wire::messages::produce_response::TopicProduceResponse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The first Produce version in which a partition's first batch implicitly adds it to the
/// transaction (KIP-890).
const IMPLICIT_ADD_VERSION: i16 = 12;
/// The first Produce version whose clients understand `TRANSACTION_ABORTABLE`.
const ABORTABLE_VERSION: i16 = 11;

/// A Produce request whose batches have passed the basic checks, but may still wait for schema
/// validation or transaction verification.
struct Batches {
    api: Arc<RecordsApi>,
    context: RequestContext,
    acks: Option<RequiredAcks>,
    timeout_ms: i32,
    topics: Vec<Topic>,
    /// Whether schema validation is still pending.
    needs_schema_check: bool,
    transactional_id: TransactionalId,
    /// The transactional producer that wrote the request's batches. `None` if the batches name
    /// several different producers.
    writer: Option<TransactionalProducer>,
    /// The partitions that the transaction writes to, each with the batch's base sequence.
    partitions: Vec<(Arc<Partition>, i32)>,
}

/// One topic of a Produce request: its entry in the response, and the validated batch or the error
/// for each of its partitions.
struct Topic {
    entry: TopicProduceResponse,
    batches: Vec<(PartitionIndex, Result<Prepared, ProduceError>)>,
}

pub(super) fn handle(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: ProduceRequest,
    needs_schema_check: bool,
) -> Reply {
    let batches = Batches::new(api, context, request, needs_schema_check);
    api.ordering_queues.of(context.connection_id).handle(Box::new(batches))
}

impl Batches {
    fn new(
        api: &Arc<RecordsApi>,
        context: &RequestContext,
        request: ProduceRequest,
        needs_schema_check: bool,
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
            needs_schema_check,
            transactional_id,
            writer,
            partitions,
        };
        if !needs_schema_check {
            batches.find_writer();
        }
        batches
    }

    /// Determines the producer and the partitions of the valid transactional batches.
    fn find_writer(&mut self) {
        let batches = self.topics.iter().flat_map(|topic| &topic.batches);
        let ready = batches.filter_map(|(_, batch)| batch.as_ref().ok());
        let (mut partitions, mut producers) = (Vec::new(), BTreeSet::new());
        for ready in ready.filter(|ready| is_transactional_batch(ready)) {
            let header = ready.batch.header();
            partitions.push((Arc::clone(&ready.held), header.base_sequence));
            producers.insert((header.producer_id, header.producer_epoch));
        }
        let version = match self.context.version {
            IMPLICIT_ADD_VERSION.. => TransactionVersion::V2,
            _before => TransactionVersion::V1,
        };
        let one = producers.pop_first().filter(|_| producers.is_empty());
        self.writer = one.map(|(id, epoch)| TransactionalProducer {
            transactional_id: self.transactional_id.clone(),
            producer: ProducerAndEpoch { id, epoch },
            version,
        });
        self.partitions = partitions;
    }

    /// Verifies from local state that each transactional batch belongs to its producer's
    /// transaction. Returns `None` if the transaction coordinator must be asked.
    fn verify_now(&self) -> Option<Vec<VerificationResult>> {
        match &self.writer {
            Some(writer) => self.api.transactions.verify_now(writer, &self.partitions),
            // A transactional id has one producer at a time.
            None => {
                let code = ErrorCode::INVALID_PRODUCER_ID_MAPPING;
                let refused = |_| Err(VerificationError::Coordinator(code));
                Some(self.partitions.iter().map(refused).collect())
            }
        }
    }

    /// Appends the batches of a Produce request and builds the reply. `verified` holds the
    /// transaction verification result of each transactional batch.
    fn append(&mut self, verified: Vec<VerificationResult>) -> Reply {
        let topics = std::mem::take(&mut self.topics);
        let Self { api, context, acks, timeout_ms, .. } = &*self;
        let producer = Producer { api, context, acks: *acks, has_transactional_id: true };
        let mut verified = verified.into_iter();
        let mut answer = ResponseBuilder::with_capacity(topics.len());
        for Topic { mut entry, batches } in topics {
            for (index, batch) in batches {
                let result = batch.and_then(|ready| {
                    let verification = match is_transactional_batch(&ready) {
                        true => verified.next(),
                        // Non-transactional batches need no verification.
                        false => Some(Ok(Verification::Unchecked)),
                    };
                    append_one(&producer, ready, verification)
                });
                let response = producer.respond(&entry, index, result, &mut answer);
                entry.partition_responses.push(response);
            }
            answer.response.responses.push(entry);
        }
        producer.reply(answer, *timeout_ms)
    }
}

impl DeferredRequest for Batches {
    fn now(&mut self) -> Option<Reply> {
        if self.needs_schema_check {
            let mut batches = self.topics.iter_mut().flat_map(|topic| &mut topic.batches);
            if !batches.all(|(_, batch)| schema_validation::check_now(&self.api, batch)) {
                return None;
            }
            self.needs_schema_check = false;
            self.find_writer();
        }
        let verified = self.verify_now()?;
        Some(self.append(verified))
    }

    fn later(mut self: Box<Self>) -> BoxFuture<Reply> {
        Box::pin(async move {
            if self.needs_schema_check {
                for (_, batch) in self.topics.iter_mut().flat_map(|topic| &mut topic.batches) {
                    schema_validation::check(&self.api, batch).await;
                }
                self.find_writer();
            }
            let verified = match &self.writer {
                Some(writer) => self.api.transactions.verify(writer, &self.partitions).await,
                None => self.verify_now().unwrap_or_default(),
            };
            self.append(verified)
        })
    }
}

/// Whether a batch is part of a transaction.
fn is_transactional_batch(ready: &Prepared) -> bool {
    ready.batch.header().is_transactional()
}

/// Runs the basic checks on each batch of a Produce request, before transaction verification and
/// the append.
fn prepare(producer: &Producer<'_>, request: ProduceRequest) -> Vec<Topic> {
    let topics = request.topic_data.into_iter().map(|topic| {
        let batches = topic.partition_data.into_iter().map(|data| {
            let index = PartitionIndex::new(data.index);
            let is_bound = data.expected_offset().is_some();
            let ready = producer.prepare(&topic.name, topic.topic_id, data);
            let ready = ready.and_then(|ready| {
                // Conditional appends at an expected offset are not supported here.
                if is_bound {
                    Err(ProduceError::code(ErrorCode::INVALID_REQUEST))
                } else {
                    Ok(ready)
                }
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
    producer: &Producer<'_>,
    ready: Prepared,
    verified: Option<VerificationResult>,
) -> Result<(Arc<Partition>, Appended), ProduceError> {
    let version = producer.context.version;
    let Prepared { held, batch, acks } = ready;
    match verified {
        Some(Ok(verification)) => {
            let origin = AppendOrigin::Client;
            let append = Append { batch: &batch, origin, acks, leader_epoch: None };
            let result = verification.append(&held, &append);
            outcome(held, result).inspect(|(held, _)| producer.audit_append(held, &batch))
        }
        Some(Err(VerificationError::Partition(error))) => Err(ProduceError::by(&held, error)),
        Some(Err(VerificationError::Coordinator(code))) => Err(verification_error(code, version)),
        None => Err(ProduceError::code(ErrorCode::UNKNOWN_SERVER_ERROR)),
    }
}

/// Maps a coordinator error to a code that producers of `version` understand.
fn verification_error(code: ErrorCode, version: i16) -> ProduceError {
    match code {
        ErrorCode::PRODUCER_FENCED => ProduceError::code(ErrorCode::INVALID_PRODUCER_EPOCH),
        ErrorCode::INVALID_TXN_STATE => not_added(),
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_VERSION => not_added(),
        // For some clients, this is the only code that causes a retry without a metadata refresh.
        ErrorCode::CONCURRENT_TRANSACTIONS
        | ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => ProduceError {
            message: Some(format!(
                "Unable to verify the partition has been added to the transaction. Underlying error: {code}"
            )),
            ..ProduceError::code(ErrorCode::NOT_ENOUGH_REPLICAS)
        },
        code => ProduceError::code(code),
    }
}

fn not_added() -> ProduceError {
    ProduceError {
        message: Some("Partition was not added to the transaction".to_owned()),
        ..ProduceError::code(ErrorCode::INVALID_TXN_STATE)
    }
}
