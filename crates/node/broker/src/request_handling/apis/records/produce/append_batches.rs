//! Validates and appends the batches of a produce request and builds its response.

use super::definition_topics;
use crate::common::error_codes::{produce_error_code, validate_code};
use crate::common::view_topics;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::network::request_metrics::WaitKind;
use crate::request_handling::apis::records::RecordsApi;
use crate::request_handling::apis::records::leader_hint::{LeaderEndpoints, LeaderHint};
use futures_util::FutureExt;
use keld_definitions::sql::APPLICATION_PREFIX;
use keld_record::{BatchError, RecordBatch, ValidateError, check_produce_records};
use keld_replication::{Appended, CommitBottleneck, Committed, Partition, PartitionError};
use keld_types::{
    ErrorCode, Offset, PartitionIndex, RequiredAcks, TopicId, TopicName, TopicPartition, Uuid,
};
use keld_wire::messages::produce_request::PartitionProduceData;
use keld_wire::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use keld_wire::messages::{ProduceRequest, ProduceResponse};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;

/// The client id that may write to internal topics, as in Kafka.
const ADMIN_CLIENT: &str = "__admin_client";

/// A produce response under construction.
pub(super) struct ResponseBuilder {
    pub(super) response: ProduceResponse,
    waiting: SmallVec<PendingAppend, 1>,
    has_errors: bool,
    endpoints: LeaderEndpoints,
}

/// An append of a Produce request that is not committed yet, and the position of its partition in
/// the response.
struct PendingAppend {
    topic: usize,
    partition: usize,
    committed: Committed,
}

/// A validated batch that is ready to append.
pub(super) struct Prepared {
    pub(super) held: Arc<Partition>,
    pub(super) batch: RecordBatch,
    pub(super) acks: RequiredAcks,
    /// The log end offset that a conditional append requires.
    pub(super) expected_offset: Option<Offset>,
    /// Set for a share group's dead-letter records.
    pub(super) stamp: Option<Box<keld_node_requests::DeadLetterStamp>>,
}

impl Prepared {
    /// Whether the batch can be appended without holding up a worker thread.
    pub(super) fn can_append_now(&self) -> bool {
        self.held.can_append_now(std::iter::once(*self.batch.header()))
    }
}

/// Builds the current-leader information (KIP-951) in a Produce response, for clients that support
/// it.
struct Hints {
    api: Arc<RecordsApi>,
    listener: Arc<str>,
}

impl Hints {
    fn hint(&self, topic: &TopicProduceResponse, index: i32) -> Option<LeaderHint> {
        let index = PartitionIndex::new(index);
        let name = topic_name(&self.api, &topic.name, TopicId::new(topic.topic_id))?;
        Some(LeaderHint::of(&self.api, &self.listener, &name, index))
    }
}

/// Resolves the name of a topic that a Produce request gives by name or by id. Returns `None` for
/// an unknown id.
fn topic_name(api: &RecordsApi, name: &str, topic_id: TopicId) -> Option<TopicName> {
    if topic_id == TopicId::ZERO {
        Some(TopicName::new(name))
    } else {
        api.node_context.image_now().topic_by_id(topic_id).map(|topic| topic.name.clone())
    }
}

/// The parameters of a Produce request that apply to all its partitions.
pub(super) struct Producer<'a> {
    pub(super) api: &'a Arc<RecordsApi>,
    pub(super) context: &'a RequestContext,
    pub(super) acks: Option<RequiredAcks>,
    pub(super) transactions: Transactions,
}

/// The kind of transactional ID that a Produce request has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transactions {
    None,
    OfSqlView,
    Other,
}

impl Transactions {
    #[inline]
    pub(super) fn of(transactional_id: Option<&str>) -> Self {
        match transactional_id {
            None => Self::None,
            Some(id) if id.starts_with(APPLICATION_PREFIX) => Self::OfSqlView,
            Some(_) => Self::Other,
        }
    }
}

impl<'a> Producer<'a> {
    pub(super) fn of(
        api: &'a Arc<RecordsApi>,
        context: &'a RequestContext,
        request: &ProduceRequest,
    ) -> Self {
        let acks = RequiredAcks::from_i16(request.acks);
        let transactions = Transactions::of(request.transactional_id.as_deref());
        Self { api, context, acks, transactions }
    }

    /// Builds the reply to a Produce request. Called once every partition of the request has a
    /// result in `answer`.
    pub(super) fn reply(&self, answer: ResponseBuilder, timeout_ms: i32) -> Reply {
        if self.acks == Some(RequiredAcks::None) {
            // With `acks=0` there is no response, so closing the connection signals the error.
            return if answer.has_errors {
                let client_id = self.context.client_id();
                tracing::info!(peer = %self.context.peer, client_id, "closing connection due to error during produce request with acks=0");
                Reply::Close
            } else {
                Reply::Nothing
            };
        }
        if answer.waiting.is_empty() {
            return answer.finish().into();
        }
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        let since = self.api.node_context.env.clock.monotonic();
        let timer = self.api.node_context.env.clock.sleep_until(since + timeout);
        let hints = (self.context.version >= 10).then(|| Hints {
            api: Arc::clone(self.api),
            listener: Arc::clone(&self.context.listener),
        });
        Reply::Awaited(Box::pin(async move {
            let (response, last) = answer.wait(timer, hints).await;
            (response.into(), WaitKind::Commit { since, last })
        }))
    }

    /// Tells the audit log about a batch that was appended, because it may define pipes or schemas.
    #[inline]
    pub(super) fn audit_append(&self, partition: &Partition, batch: &RecordBatch) {
        if let Some(audit) = &self.context.audit {
            let topic = &partition.topic_partition().topic;
            audit.produced(&self.context.caller(), self.context.client_id(), topic, batch);
        }
    }

    /// Builds the Produce response for partition `index`, the next one of the topic `entry`. An
    /// append that must first be committed is registered in `answer`.
    pub(super) fn respond(
        &self,
        entry: &TopicProduceResponse,
        index: PartitionIndex,
        result: Result<(Arc<Partition>, Appended), ProduceError>,
        answer: &mut ResponseBuilder,
    ) -> PartitionProduceResponse {
        match result {
            Ok((held, appended)) => {
                let node = &self.api.node_context;
                node.traffic.produced(held.topic_id(), appended.info.bytes, || node.uptime());
                let must_wait = !appended.is_committed
                    && (appended.must_be_durable || self.acks == Some(RequiredAcks::AllInSync));
                if must_wait {
                    answer.waiting.push(PendingAppend {
                        topic: answer.response.responses.len(),
                        partition: entry.partition_responses.len(),
                        committed: held.committed(appended.required, appended.leader_epoch),
                    });
                }
                PartitionProduceResponse {
                    index: index.get(),
                    base_offset: appended.info.first_offset.get(),
                    log_append_time_ms: appended.info.log_append_time_ms,
                    log_start_offset: appended.info.log_start_offset.get(),
                    ..PartitionProduceResponse::default()
                }
            }
            Err(mut refused) => {
                answer.has_errors = true;
                if self.acks == Some(RequiredAcks::AllInSync)
                    && let Some(committed) = refused.final_after.take()
                {
                    answer.waiting.push(PendingAppend {
                        topic: answer.response.responses.len(),
                        partition: entry.partition_responses.len(),
                        committed: *committed,
                    });
                }
                let name = self.topic_name(&entry.name, TopicId::new(entry.topic_id));
                self.refuse(name.as_ref(), index, refused, answer)
            }
        }
    }

    /// Resolves the name of a topic that a Produce request gives by name or by id. Returns `None`
    /// for an unknown id.
    fn topic_name(&self, name: &str, topic_id: TopicId) -> Option<TopicName> {
        let is_named = !name.is_empty() || self.context.version <= 12;
        if topic_id == TopicId::ZERO && !is_named {
            return None;
        }
        topic_name(self.api, name, topic_id)
    }

    /// Looks up the local replica for one partition of a Produce request and validates its batch,
    /// before the append.
    pub(super) fn prepare(
        &self,
        name: &str,
        topic_id: Uuid,
        data: PartitionProduceData,
    ) -> Result<Prepared, ProduceError> {
        let topic_id = TopicId::new(topic_id);
        let index = PartitionIndex::new(data.index);
        let held = match topic_id {
            TopicId::ZERO => self.api.partitions.partition(name, index),
            _ => None,
        };
        // The local replica, or else the name of a partition that only other brokers have.
        let held = match held {
            Some(held) => Ok(held),
            None => {
                let unknown = ProduceError::code(ErrorCode::UNKNOWN_TOPIC_ID);
                let topic = self.topic_name(name, topic_id).ok_or(unknown)?;
                let held = self.api.partitions.partition(topic.as_str(), index);
                if held.is_none()
                    && self.api.node_context.image_now().partition_of(&topic, index).is_none()
                {
                    return Err(ProduceError::code(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
                }
                held.ok_or_else(|| TopicPartition::new(topic, index))
            }
        };
        let partition: &TopicPartition = match &held {
            Ok(held) => held.topic_partition(),
            Err(remote) => remote,
        };
        let expected_offset = data.expected_offset();
        let stamp = crate::common::dead_letter_fences::stamp_of(&data);
        let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        let batch =
            check_produce_records(self.context.version, &records, partition).map_err(|error| {
                ProduceError {
                    message: corrupt_message(&error),
                    ..ProduceError::code(validate_code(&error))
                }
            })?;
        let Some(acks) = self.acks else {
            return Err(ProduceError::code(ErrorCode::INVALID_REQUIRED_ACKS));
        };
        if partition.topic.is_internal() && self.context.client_id() != ADMIN_CLIENT {
            return Err(ProduceError::code(ErrorCode::INVALID_TOPIC_EXCEPTION));
        }
        if batch.header().is_transactional() && self.transactions == Transactions::None {
            return Err(ProduceError::code(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED));
        }
        if self.api.node_context.may_have_views() {
            self.protect_view(&partition.topic)?;
        }
        let place = (&partition.topic, expected_offset);
        let batch = definition_topics::admit(&self.api.node_context, self.context, place, batch)
            .map_err(|(code, message)| ProduceError { message, ..ProduceError::code(code) })?;
        match held {
            Ok(held) => Ok(Prepared { held, batch, acks, expected_offset, stamp }),
            Err(_) => Err(ProduceError::code(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
        }
    }

    /// Fails if `topic` belongs to a SQL view, unless the producer writes for SQL.
    #[inline(never)]
    fn protect_view(&self, topic: &TopicName) -> Result<(), ProduceError> {
        if self.transactions == Transactions::OfSqlView
            || self.context.client_id().starts_with(APPLICATION_PREFIX)
        {
            return Ok(());
        }
        match view_topics::write_refusal(&self.api.node_context.image_now(), topic.as_str()) {
            None => Ok(()),
            message => {
                Err(ProduceError { message, ..ProduceError::code(ErrorCode::POLICY_VIOLATION) })
            }
        }
    }

    fn refuse(
        &self,
        topic: Option<&TopicName>,
        index: PartitionIndex,
        refused: ProduceError,
        answer: &mut ResponseBuilder,
    ) -> PartitionProduceResponse {
        tracing::debug!(
            topic = topic.map(TopicName::as_str), partition = %index, error = ?refused.code,
            "produce refused"
        );
        if let Some(pipelined) = &self.context.pipelined
            && refused.code.is_retriable()
            && !refused.is_turned_back
        {
            let partition = topic.map(|topic| TopicPartition::new(topic.clone(), index));
            pipelined.note_refusal(partition.as_ref());
        }

        let mut response = PartitionProduceResponse {
            index: index.get(),
            error_code: refused.code,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: refused.log_start_offset,
            record_errors: refused.record_errors,
            error_message: refused.message.as_deref().map(Into::into),
            ..PartitionProduceResponse::default()
        };
        if refused.code == ErrorCode::NOT_LEADER_OR_FOLLOWER
            && self.context.version >= 10
            && let Some(topic) = topic
        {
            let hint = LeaderHint::of(self.api, &self.context.listener, topic, index);
            response.current_leader = answer.endpoints.add_hint(hint);
        }
        response
    }
}

/// Returns the error message for a produced batch that failed validation. As in Kafka, there is a
/// message only for an invalid magic byte or batch size.
fn corrupt_message(error: &ValidateError) -> Option<String> {
    match error {
        ValidateError::Corrupt {
            error: error @ (BatchError::InvalidMagic { .. } | BatchError::SizeTooSmall { .. }),
            ..
        } => Some(error.to_string()),
        _ => None,
    }
}

/// Why one partition's records were not appended.
pub(super) struct ProduceError {
    pub(super) code: ErrorCode,
    pub(super) message: Option<String>,
    pub(super) record_errors: Vec<BatchIndexAndErrorMessage>,
    pub(super) log_start_offset: i64,
    /// The commit of the records that made a conditional append fail. Until then another leader can
    /// replace them with an earlier attempt of the refused batch.
    pub(super) final_after: Option<Box<Committed>>,
    /// Whether the batch only has to wait for an earlier one.
    pub(super) is_turned_back: bool,
}

impl ProduceError {
    pub(super) fn code(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
            record_errors: Vec::new(),
            log_start_offset: -1,
            final_after: None,
            is_turned_back: false,
        }
    }

    /// The error for a batch that may be behind a failed one. Every client retries this code in
    /// order, with the same epoch and connection.
    pub(super) fn turned_back() -> Self {
        Self {
            message: Some(
                "An earlier batch has failed; send the batches again in order".to_owned(),
            ),
            is_turned_back: true,
            ..Self::code(ErrorCode::NOT_ENOUGH_REPLICAS)
        }
    }

    /// Converts a failed append to the error for a Produce response. As in Kafka, it has a message
    /// only for per-record errors, and the log start offset only for uncommon errors.
    pub(super) fn by(partition: &Arc<Partition>, error: PartitionError) -> Self {
        let mut refused = Self::code(produce_error_code(&error));
        let is_routine = matches!(
            refused.code,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                | ErrorCode::NOT_LEADER_OR_FOLLOWER
                | ErrorCode::MESSAGE_TOO_LARGE
                | ErrorCode::RECORD_LIST_TOO_LARGE
                | ErrorCode::CORRUPT_MESSAGE
                | ErrorCode::KAFKA_STORAGE_ERROR
        );
        if !is_routine {
            refused.log_start_offset =
                partition.offsets().map_or(-1, |offsets| offsets.log_start.get());
        }
        if let PartitionError::Invalid(
            invalid @ (ValidateError::InvalidRecords { errors }
            | ValidateError::InvalidTimestamps { errors }),
        ) = &error
        {
            refused.message = Some(invalid.to_string());
            refused.record_errors = errors
                .iter()
                .map(|error| BatchIndexAndErrorMessage {
                    batch_index: error.index,
                    batch_index_error_message: Some(error.message.as_str().into()),
                    ..BatchIndexAndErrorMessage::default()
                })
                .collect();
        }
        // Kafka only logs this cause, which leaves the producer unable to tell which limit it hit.
        if let PartitionError::Invalid(invalid @ ValidateError::RecordTooLarge { .. }) = &error {
            refused.message = Some(invalid.to_string());
        }
        if matches!(error, PartitionError::Mirror { .. } | PartitionError::WriteFenced { .. }) {
            refused.message = Some(error.to_string());
        }
        let is_conflict = refused.code == ErrorCode::INVALID_RECORD
            && partition.settings().log.append.is_conditional;
        if is_conflict {
            let (_, leader_epoch) = partition.leader_and_epoch();
            let log_end = partition.offsets().map_or(Offset::ZERO, |offsets| offsets.log_end);
            refused.final_after = Some(Box::new(partition.committed(log_end, leader_epoch)));
        }
        // Competing writers fail conditional appends all the time.
        if is_routine || is_conflict {
            tracing::debug!(partition = %partition.topic_partition(), %error, "append refused");
        } else {
            tracing::info!(partition = %partition.topic_partition(), %error, "append refused");
        }
        refused
    }
}

pub(super) fn outcome(
    held: Arc<Partition>,
    result: Result<Appended, PartitionError>,
) -> Result<(Arc<Partition>, Appended), ProduceError> {
    match result {
        Ok(appended) => Ok((held, appended)),
        Err(error) => Err(ProduceError::by(&held, error)),
    }
}

impl ResponseBuilder {
    pub(super) fn with_capacity(topics: usize) -> Self {
        let responses = Vec::with_capacity(topics);
        Self {
            response: ProduceResponse { responses, ..ProduceResponse::default() },
            waiting: SmallVec::new(),
            has_errors: false,
            endpoints: LeaderEndpoints::default(),
        }
    }

    fn finish(mut self) -> ProduceResponse {
        self.response.node_endpoints = self.endpoints.named();
        self.response
    }

    /// Waits until all appends of a Produce request are committed or `timer` fires, after which
    /// uncommitted ones time out. Returns the response and, for latency metrics, the last commit
    /// that had to be waited for.
    async fn wait(
        mut self,
        timer: impl Future<Output = ()> + Send,
        hints: Option<Hints>,
    ) -> (ProduceResponse, Option<Committed>) {
        let (mut timer, mut last) = (std::pin::pin!(timer), None);
        for PendingAppend { topic, partition, mut committed } in std::mem::take(&mut self.waiting) {
            let outcome = tokio::select! {
                biased;
                outcome = &mut committed => Some(outcome),
                // After the timeout, poll each remaining commit once more.
                () = &mut timer => (&mut committed).now_or_never(),
            };
            if last.is_none() || committed.bottleneck() != CommitBottleneck::Nobody {
                last = Some(committed);
            }
            let code = match outcome {
                Some(Ok(())) => continue,
                Some(Err(error)) => produce_error_code(&error),
                None => ErrorCode::REQUEST_TIMED_OUT,
            };
            let Some(entry) = self.response.responses.get_mut(topic) else { continue };
            let index = entry.partition_responses.get(partition).map_or(-1, |slot| slot.index);
            let hints = hints.as_ref().filter(|_| code == ErrorCode::NOT_LEADER_OR_FOLLOWER);
            let hint = hints.and_then(|hints| hints.hint(entry, index));
            if let Some(slot) = entry.partition_responses.get_mut(partition) {
                slot.error_code = code;
                slot.error_message = None;
                slot.record_errors.clear();
                if let Some(hint) = hint {
                    slot.current_leader = self.endpoints.add_hint(hint);
                }
            }
        }
        (self.finish(), last)
    }
}
