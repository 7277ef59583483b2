//! Admin calls for listing, describing and aborting transactions and fencing producers.

use super::{Admin, ApiResult, by_topic, check};
use crate::client::CoordinatorKey;
use crate::config::in_ms;
use crate::error::{ApiError, ClientError};
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use keld_types::{
    BrokerId, ErrorCode, Offset, PartitionIndex, ProducerId, TopicName, TopicPartition,
    TransactionalId,
};
use keld_wire::messages::describe_producers_request::TopicRequest;
use keld_wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use keld_wire::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest, ListTransactionsResponse, WriteTxnMarkersRequest,
};
use keld_wire::{Message, Str};
use std::collections::BTreeMap;

/// The maximum number of partitions per DescribeProducers request.
const DESCRIBE_PRODUCERS_PARTITIONS_MAX: usize = 500;

/// A filter for [`Admin::list_transactions`]. The default matches all transactional IDs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TransactionFilter {
    /// Selects the transactions that are in any of these states, such as `Ongoing` or
    /// `PrepareCommit`. Empty selects all.
    pub states: Vec<String>,
    /// Selects the transactions that have any of these producer IDs. Empty selects all.
    pub producers: Vec<ProducerId>,
    /// Matches transactions open for longer than this many milliseconds. Requires Kafka 3.8.
    pub open_longer_than_ms: Option<i64>,
    /// Matches transactional IDs against this regular expression. Requires Kafka 4.1.
    pub pattern: Option<String>,
}

/// A transactional ID, as returned by [`Admin::list_transactions`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionListing {
    /// The transactional ID.
    pub id: TransactionalId,
    /// The transaction coordinator.
    pub coordinator: BrokerId,
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The transaction state, such as `Ongoing`.
    pub state: String,
}

/// The state of a transactional ID and its current transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionDescription {
    /// The transaction coordinator.
    pub coordinator: BrokerId,
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The transaction state, such as `Ongoing`.
    pub state: String,
    /// `transaction.timeout.ms` of the producer.
    pub timeout_ms: i32,
    /// The start time of the open transaction, in Unix milliseconds.
    pub started_ms: Option<i64>,
    /// The partitions in the transaction that have no commit or abort marker yet.
    pub partitions: Vec<TopicPartition>,
}

/// A producer's state in one partition replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ActiveProducer {
    /// The producer ID.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: i32,
    /// The sequence number of the producer's last record, or −1.
    pub last_sequence: i32,
    /// The timestamp of the producer's last batch in Unix milliseconds, or −1.
    pub last_timestamp: i64,
    /// The coordinator epoch of the producer's last transaction marker, or −1.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction, if it has one.
    pub transaction_start: Option<Offset>,
}

/// Identifies a hanging transaction in one partition, for [`Admin::abort_transaction`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    /// The partition with the hanging transaction.
    pub partition: TopicPartition,
    /// The ID of the producer that owns the transaction.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The transaction coordinator epoch to write in the abort marker. It must be at least the
    /// coordinator epoch of the producer's last transaction marker in the partition.
    pub coordinator_epoch: i32,
}

/// The active producers of each partition, or the partition's error.
type ProducersByPartition = BTreeMap<TopicPartition, ApiResult<Vec<ActiveProducer>>>;

impl Admin {
    /// Lists transactional ids of all brokers.
    pub async fn list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>, ClientError> {
        let request = ListTransactionsRequest {
            state_filters: filter.states.iter().map(Str::from).collect(),
            producer_id_filters: filter.producers.iter().map(|id| id.get()).collect(),
            duration_filter: filter.open_longer_than_ms.unwrap_or(-1),
            transactional_id_pattern: filter.pattern.as_ref().map(Str::from),
            ..ListTransactionsRequest::default()
        };
        let mut listings = Vec::new();
        for (coordinator, response) in self.list_transactions_by_broker(request).await? {
            for state in &response.transaction_states {
                listings.push(TransactionListing {
                    id: TransactionalId::new(state.transactional_id.as_str()),
                    coordinator,
                    producer_id: ProducerId::new(state.producer_id),
                    state: state.transaction_state.to_string(),
                });
            }
        }
        Ok(listings)
    }

    fn list_transactions_by_broker(
        &self,
        request: ListTransactionsRequest,
    ) -> BoxFuture<'_, Result<BTreeMap<BrokerId, ListTransactionsResponse>, ClientError>> {
        Box::pin(self.client.call_every_broker(request, i16::MAX, |broker, response| {
            let what = format!("listing the transactions of broker {broker}");
            check(&what, response.error_code, None)
        }))
    }

    /// Describes transactional ids.
    pub async fn describe_transactions(
        &self,
        ids: &[TransactionalId],
    ) -> Result<BTreeMap<TransactionalId, ApiResult<TransactionDescription>>, ClientError> {
        let calls = ids.iter().map(|id| async move {
            let described = self.describe_transaction(id).await?;
            Ok::<_, ClientError>((id.clone(), described))
        });
        join_all(calls).await.into_iter().collect()
    }

    fn describe_transaction<'a>(
        &'a self,
        id: &'a TransactionalId,
    ) -> BoxFuture<'a, Result<ApiResult<TransactionDescription>, ClientError>> {
        Box::pin(async move {
            let request = DescribeTransactionsRequest {
                transactional_ids: vec![Str::from(id.as_str())],
                ..DescribeTransactionsRequest::default()
            };
            let timeout = self.client.config().request_timeout;
            let version = DescribeTransactionsRequest::LATEST_STABLE_VERSION;
            let call = || async {
                let coordinator = self.client.coordinator(id).await?;
                let response =
                    self.client.call_coordinator(id, request.clone(), version, timeout).await?;
                let found = response.transaction_states.into_iter().next().unwrap_or_default();
                if found.error_code.is_retriable() {
                    self.client.check_coordinator(id, found.error_code);
                    check(
                        &format!("describing {}", CoordinatorKey::from(id)),
                        found.error_code,
                        None,
                    )?;
                }
                Ok(ApiError::check(found.error_code, None).map(|()| TransactionDescription {
                    coordinator,
                    producer_id: ProducerId::new(found.producer_id),
                    producer_epoch: found.producer_epoch,
                    state: found.transaction_state.to_string(),
                    timeout_ms: found.transaction_timeout_ms,
                    started_ms: Some(found.transaction_start_time_ms).filter(|time| *time >= 0),
                    partitions: found
                        .topics
                        .iter()
                        .flat_map(|topic| {
                            topic.partitions.iter().map(|index| named(&topic.topic, *index))
                        })
                        .collect(),
                }))
            };
            self.client.retrying("DescribeTransactions", call).await
        })
    }

    /// Returns the active producers of `partitions`, from `broker` or, if `None`, from the leaders.
    pub async fn active_producers(
        &self,
        partitions: &[TopicPartition],
        broker: Option<BrokerId>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<Vec<ActiveProducer>>>, ClientError> {
        let mut found = BTreeMap::new();
        for part in partitions.chunks(DESCRIBE_PRODUCERS_PARTITIONS_MAX) {
            let part: BTreeMap<TopicPartition, ()> =
                part.iter().map(|partition| (partition.clone(), ())).collect();
            found.extend(match broker {
                Some(broker) => self.active_producers_at(broker, part).await?,
                None => {
                    self.at_leaders(&part, |leader, part| self.active_producers_at(leader, part))
                        .await?
                }
            });
        }
        Ok(found)
    }

    fn active_producers_at(
        &self,
        broker: BrokerId,
        partitions: BTreeMap<TopicPartition, ()>,
    ) -> BoxFuture<'_, Result<ProducersByPartition, ClientError>> {
        Box::pin(async move {
            let topics =
                by_topic(partitions.keys()).into_iter().map(|(name, partition_indexes)| {
                    let name = Str::from(name);
                    TopicRequest { name, partition_indexes, ..TopicRequest::default() }
                });
            let request = DescribeProducersRequest {
                topics: topics.collect(),
                ..DescribeProducersRequest::default()
            };
            let timeout = self.client.config().request_timeout;
            let version = DescribeProducersRequest::LATEST_STABLE_VERSION;
            let response = self.client.call_broker(broker, request, version, timeout).await?;
            let mut found = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let message = partition.error_message.as_deref();
                    let producers = ApiError::check(partition.error_code, message).map(|()| {
                        let states = partition.active_producers.iter();
                        let producers = states.map(|state| ActiveProducer {
                            id: ProducerId::new(state.producer_id),
                            epoch: state.producer_epoch,
                            last_sequence: state.last_sequence,
                            last_timestamp: state.last_timestamp,
                            coordinator_epoch: state.coordinator_epoch,
                            transaction_start: Some(Offset::new(state.current_txn_start_offset))
                                .filter(|offset| *offset >= Offset::ZERO),
                        });
                        producers.collect()
                    });
                    found.insert(named(&topic.name, partition.partition_index), producers);
                }
            }
            Ok(found)
        })
    }

    /// Aborts a hanging transaction by writing an abort marker directly to one partition.
    ///
    /// If the coordinator still knows the transaction, use
    /// [`fence_producer`](Self::fence_producer), which aborts it in all partitions.
    pub async fn abort_transaction(
        &self,
        transaction: &AbortedTransaction,
    ) -> Result<ApiResult<()>, ClientError> {
        let AbortedTransaction { partition, .. } = transaction;
        let wanted = BTreeMap::from([(partition.clone(), ())]);
        let answers = self.at_leaders(&wanted, |leader, _| self.write_abort(leader, transaction));
        let unanswered = ApiError { code: ErrorCode::UNKNOWN_SERVER_ERROR, message: None };
        Ok(answers.await?.remove(partition).unwrap_or(Err(unanswered)))
    }

    async fn write_abort(
        &self,
        leader: BrokerId,
        transaction: &AbortedTransaction,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError> {
        let partition = &transaction.partition;
        let marker = WritableTxnMarker {
            producer_id: transaction.producer_id.get(),
            producer_epoch: transaction.producer_epoch,
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic {
                name: Str::from(partition.topic.as_str()),
                partition_indexes: vec![partition.partition.get()],
                ..WritableTxnMarkerTopic::default()
            }],
            coordinator_epoch: transaction.coordinator_epoch,
            ..WritableTxnMarker::default()
        };
        let request =
            WriteTxnMarkersRequest { markers: vec![marker], ..WriteTxnMarkersRequest::default() };
        let timeout = self.client.config().request_timeout;
        let version = WriteTxnMarkersRequest::LATEST_STABLE_VERSION;
        let response = self.client.call_broker(leader, request, version, timeout).await?;
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let written = topics.flat_map(|topic| {
            topic.partitions.iter().map(|answer| {
                let result = ApiError::check(answer.error_code, None);
                (named(&topic.name, answer.partition_index), result)
            })
        });
        Ok(written.collect())
    }

    /// Fences the current producer of a transactional ID and aborts its open transaction.
    pub async fn fence_producer(&self, id: &TransactionalId) -> Result<ApiResult<()>, ClientError> {
        let timeout = self.client.config().request_timeout;
        let request = InitProducerIdRequest {
            transactional_id: Some(Str::from(id.as_str())),
            transaction_timeout_ms: in_ms(timeout),
            ..InitProducerIdRequest::default()
        };
        let version = InitProducerIdRequest::LATEST_STABLE_VERSION;
        let call = || async {
            let response =
                self.client.call_coordinator(id, request.clone(), version, timeout).await?;
            if response.error_code.is_retriable() {
                self.client.check_coordinator(id, response.error_code);
                check(&format!("fencing {}", CoordinatorKey::from(id)), response.error_code, None)?;
            }
            Ok(ApiError::check(response.error_code, None))
        };
        self.client.retrying("InitProducerId", call).await
    }
}

fn named(topic: &Str, partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic.as_str()), PartitionIndex::new(partition))
}
