//! Appends the batches of one Produce request, at once or after a wait.
//!
//! A transaction's first batch in a partition waits for verification by the transaction
//! coordinator. A batch with an unknown schema waits for the registry to catch up. An append that
//! needs the disk or a recompression waits for another thread. Later requests on the connection must
//! not overtake any of them (`ordering_queue.rs`).

use super::append_batches::{
    Prepared, ProduceError, Producer, ResponseBuilder, Transactions, outcome,
};
use super::ordering_queue::DeferredRequest;
use super::schema_validation;
use crate::coordinators::transactions::{
    TransactionalProducer, Verification, VerificationError, VerificationResult,
};
use crate::network::pipelined_batches::StrayBatch;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::apis::records::RecordsApi;
use futures_util::future::join_all;
use keld_coordinator::{Producer as ProducerAndEpoch, TransactionVersion};
use keld_env::ThreadPool;
use keld_log::AppendOrigin;
use keld_replication::{Append, Appended, Partition, PartitionError};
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

/// The batches of a Produce request that have passed the basic checks.
pub(super) struct Batches {
    timeout_ms: i32,
    topics: Vec<Topic>,
    /// Whether schema validation is still pending.
    needs_schema_check: bool,
    transactional_id: Option<TransactionalId>,
    /// The transactional producer that wrote the request's batches. `None` if the batches name
    /// several different producers.
    writer: Option<TransactionalProducer>,
    /// The partitions that the transaction writes to, each with the batch's base sequence.
    partitions: Vec<(Arc<Partition>, i32)>,
}

/// One topic of a Produce request: its entry in the response, and the validated batch or the error
/// for each of its partitions.
pub(super) struct Topic {
    pub(super) entry: TopicProduceResponse,
    pub(super) batches: Vec<(PartitionIndex, Result<Prepared, ProduceError>)>,
}

/// A Produce request in its connection's ordering queue.
struct WaitingRequest {
    api: Arc<RecordsApi>,
    context: RequestContext,
    acks: Option<RequiredAcks>,
    batches: Batches,
    /// The coordinator's verdicts from before this request's turn.
    early_verdicts: Option<Vec<VerificationResult>>,
}

impl Batches {
    pub(super) fn new(producer: &Producer<'_>, request: ProduceRequest) -> Self {
        let needs_schema_check = schema_validation::needs_validation(producer.api, &request);
        let transactional_id = request.transactional_id.as_deref().map(TransactionalId::new);
        let is_plain = transactional_id.is_none() && !needs_schema_check;
        let plain = Self::plain(request.timeout_ms, prepare(producer, request, is_plain));

        let mut batches = Self { needs_schema_check, transactional_id, ..plain };
        batches.find_writer(producer.context.version);
        batches
    }

    /// The batches of a request without a transaction or schema validation.
    pub(super) fn plain(timeout_ms: i32, topics: Vec<Topic>) -> Self {
        Self {
            timeout_ms,
            topics,
            needs_schema_check: false,
            transactional_id: None,
            writer: None,
            partitions: Vec::new(),
        }
    }

    pub(super) fn append_in_order(mut self, producer: &Producer<'_>) -> Reply {
        let Producer { api, context, acks, .. } = *producer;
        if !api.ordering_queues.has_waiting(context.connection_id)
            && self.check_schemas_now(producer)
            && self.valid().all(Prepared::can_append_now)
            && let Some(verified) = self.verify_now(api)
        {
            return self.append(producer, verified);
        }

        let request = WaitingRequest {
            api: Arc::clone(api),
            context: context.clone(),
            acks,
            batches: self,
            early_verdicts: None,
        };
        api.ordering_queues.defer(&api.node_context.env, context.connection_id, request)
    }

    fn valid(&self) -> impl Iterator<Item = &Prepared> {
        let batches = self.topics.iter().flat_map(|topic| &topic.batches);
        batches.filter_map(|(_, batch)| batch.as_ref().ok())
    }

    /// Returns `false` if the result depends on a schema that is not known yet.
    fn check_schemas_now(&mut self, producer: &Producer<'_>) -> bool {
        if self.needs_schema_check {
            let mut batches = self.topics.iter_mut().flat_map(|topic| &mut topic.batches);
            if !batches.all(|(_, batch)| schema_validation::check_now(producer.api, batch)) {
                return false;
            }
            self.needs_schema_check = false;
            self.find_writer(producer.context.version);
        }
        true
    }

    /// Determines the producer and the partitions of the valid transactional batches.
    fn find_writer(&mut self, produce_version: i16) {
        let Some(transactional_id) = self.transactional_id.clone() else { return };
        let mut partitions = Vec::new();
        let mut producers = BTreeSet::new();
        for ready in self.valid().filter(|ready| is_transactional_batch(ready)) {
            let header = ready.batch.header();
            partitions.push((Arc::clone(&ready.held), header.base_sequence));
            producers.insert((header.producer_id, header.producer_epoch));
        }

        let version = match produce_version {
            IMPLICIT_ADD_VERSION.. => TransactionVersion::V2,
            _before => TransactionVersion::V1,
        };
        let one = producers.pop_first().filter(|_| producers.is_empty());
        self.writer = one.map(|(id, epoch)| TransactionalProducer {
            transactional_id,
            producer: ProducerAndEpoch { id, epoch },
            version,
        });
        self.partitions = partitions;
    }

    /// Verifies from local state that each transactional batch belongs to its producer's
    /// transaction. Returns `None` if the transaction coordinator must be asked.
    fn verify_now(&self, api: &RecordsApi) -> Option<Vec<VerificationResult>> {
        match &self.writer {
            Some(writer) => api.transactions.verify_now(writer, &self.partitions),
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
    fn append(self, producer: &Producer<'_>, verified: Vec<VerificationResult>) -> Reply {
        let mut verified = verified.into_iter();
        let mut answer = ResponseBuilder::with_capacity(self.topics.len());
        for Topic { mut entry, batches } in self.topics {
            for (index, batch) in batches {
                let result = batch.and_then(|ready| {
                    let verification = match is_transactional_batch(&ready) {
                        true => verified.next(),
                        // Non-transactional batches need no verification.
                        false => Some(Ok(Verification::Unchecked)),
                    };
                    append_one(producer, ready, verification)
                });
                let response = producer.respond(&entry, index, result, &mut answer);
                entry.partition_responses.push(response);
            }
            answer.response.responses.push(entry);
        }
        producer.reply(answer, self.timeout_ms)
    }
}

impl WaitingRequest {
    async fn await_schemas_and_disks(&mut self) {
        if std::mem::take(&mut self.batches.needs_schema_check) {
            for topic in &mut self.batches.topics {
                for (_, batch) in &mut topic.batches {
                    schema_validation::check(&self.api, batch).await;
                }
            }
            self.batches.find_writer(self.context.version);
        }

        let prepare = |ready: &Prepared| ready.held.prepare_append(Some(*ready.batch.header()));
        let preparations: Vec<_> = self.batches.valid().filter_map(prepare).collect();
        join_all(preparations).await;
    }

    async fn verify(&mut self) -> Vec<VerificationResult> {
        let Some(writer) = &self.batches.writer else {
            return self.batches.verify_now(&self.api).unwrap_or_default();
        };
        let transactions = &self.api.transactions;
        let partitions = &self.batches.partitions;
        let early = self.early_verdicts.take();
        match early.and_then(|early| transactions.confirm(writer, partitions, &early)) {
            Some(verified) => verified,
            None => transactions.verify(writer, partitions).await,
        }
    }

    /// The threads on which to append, if a batch needs a recompression or new files.
    fn pool(&self) -> Option<ThreadPool> {
        if self.batches.valid().any(|ready| ready.held.recompresses(ready.batch.header())) {
            let threads_max = self.api.node_context.env.spawn.workers();
            return Some(ThreadPool { name: "keld-codec", disk: 0, threads_max });
        }
        self.batches.valid().find_map(|ready| ready.held.append_pool(ready.batch.header()))
    }

    fn append(self, verified: Vec<VerificationResult>) -> Reply {
        let id = self.batches.transactional_id.as_ref().map(TransactionalId::as_str);
        let transactions = Transactions::of(id);
        let producer =
            Producer { api: &self.api, context: &self.context, acks: self.acks, transactions };
        self.batches.append(&producer, verified)
    }
}

impl DeferredRequest for WaitingRequest {
    async fn prepare(&mut self) {
        self.await_schemas_and_disks().await;

        // With version 2 the coordinator adds the partitions, and refuses concurrent changes.
        if self.batches.writer.as_ref().is_some_and(|it| it.version == TransactionVersion::V1) {
            self.early_verdicts = Some(self.verify().await);
        }
    }

    async fn apply(mut self) -> Reply {
        // Even after `prepare`, because the earlier requests may have filled a segment.
        self.await_schemas_and_disks().await;
        let verified = self.verify().await;
        let Some(pool) = self.pool() else { return self.append(verified) };

        let env = self.api.node_context.env.clone();
        env.block_in(pool, move || self.append(verified)).await.unwrap_or(Reply::Close)
    }
}

/// Whether a batch is part of a transaction.
fn is_transactional_batch(ready: &Prepared) -> bool {
    ready.batch.header().is_transactional()
}

/// Runs the basic checks on each batch of a Produce request, before transaction verification and
/// the append.
fn prepare(producer: &Producer<'_>, request: ProduceRequest, is_plain: bool) -> Vec<Topic> {
    let topics = request.topic_data.into_iter().map(|topic| {
        let batches = topic.partition_data.into_iter().map(|data| {
            let index = PartitionIndex::new(data.index);
            let ready = producer.prepare(&topic.name, topic.topic_id, data);
            let ready = ready.and_then(|ready| {
                // An expected offset cannot be combined with a transaction or schema validation.
                if ready.expected_offset.is_some() && !is_plain {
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

pub(super) fn append_one(
    producer: &Producer<'_>,
    mut ready: Prepared,
    verified: Option<VerificationResult>,
) -> Result<(Arc<Partition>, Appended), ProduceError> {
    if let Some(stamp) = ready.stamp.take() {
        let node = &producer.api.node_context;
        let append = || append_one(producer, ready, verified);
        let admitted = node.dead_letter_fences.admit(&stamp, &node.image(), append);
        return admitted.unwrap_or_else(|| Err(ProduceError::code(ErrorCode::FENCED_LEADER_EPOCH)));
    }

    let version = producer.context.version;
    let Prepared { held, batch, acks, expected_offset, .. } = ready;
    match verified {
        Some(Ok(verification)) => {
            let attempt = |must_begin_at_zero| {
                let origin = AppendOrigin::Client;
                let append =
                    Append { batch: &batch, origin, acks, leader_epoch: None, must_begin_at_zero };
                match expected_offset {
                    Some(_) => held.append_at(&append, expected_offset),
                    None => verification.append(&held, &append),
                }
            };
            let mut result = attempt(true);
            if result.as_ref().is_err_and(PartitionError::is_out_of_sequence) {
                if must_turn_back(producer.context, &held, batch.header().base_sequence) {
                    return Err(ProduceError::turned_back());
                }
                // As in Kafka, a producer whose state has expired may go on at any sequence number.
                result = attempt(false);
            }
            outcome(held, result).inspect(|(held, _)| producer.audit_append(held, &batch))
        }
        Some(Err(VerificationError::Partition(error))) => Err(ProduceError::by(&held, error)),
        Some(Err(VerificationError::Coordinator(code))) => Err(verification_error(code, version)),
        None => Err(ProduceError::code(ErrorCode::UNKNOWN_SERVER_ERROR)),
    }
}

#[cold]
fn must_turn_back(context: &RequestContext, partition: &Partition, sequence: i32) -> bool {
    let batch = StrayBatch { sequence, elected_at: partition.elected_at() };
    context.pipelined.as_ref().is_some_and(|it| it.turn_back(partition.topic_partition(), batch))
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
        | ErrorCode::OPERATION_NOT_ATTEMPTED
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

#[cfg(test)]
mod tests {
    use super::{ABORTABLE_VERSION, ErrorCode, verification_error};

    #[test]
    fn every_batch_is_retried_if_the_coordinator_does_not_know_one_topic_yet() {
        for verdict in [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::OPERATION_NOT_ATTEMPTED] {
            let code = verification_error(verdict, ABORTABLE_VERSION).code;
            assert!(code.is_retriable(), "{verdict} becomes {code}");
        }
    }
}
