//! A transactional producer's requests to the transaction and group coordinators.
//!
//! Each request is retried until it completes or `default.api.timeout.ms` elapses.

use super::Ending;
use super::error::TransactionError;
use crate::admin::GroupOffset;
use crate::client::{Client, CoordinatorKey};
use crate::config::in_ms;
use crate::consumer::GroupMetadata;
use crate::error::ClientError;
use crate::producer::{PartitionRegistration, ProducerIdentity};
use futures_util::future::BoxFuture;
use keld_transport::timer;
use keld_types::{Backoff, ErrorCode, ProducerEpoch, ProducerId, TopicPartition, TransactionalId};
use keld_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use keld_wire::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use keld_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};
use keld_wire::{Message, Rpc, Str};
use std::collections::BTreeMap;
use std::time::Duration;

/// The first `transaction.version` in which a write adds its partition implicitly (KIP-890).
const IMPLICIT_REGISTRATION_LEVEL: i16 = 2;

/// The last version of AddPartitionsToTxn for producers; later ones are for brokers.
const ADD_PARTITIONS_VERSION: i16 = 3;

/// The last EndTxn version for transactions whose partitions are added explicitly with
/// AddPartitionsToTxn (before KIP-890). `OFFSETS_EXPLICIT_VERSION` is the same for TxnOffsetCommit.
const END_EXPLICIT_VERSION: i16 = 4;
const OFFSETS_EXPLICIT_VERSION: i16 = 4;

/// The last version of TxnOffsetCommit that uses topic names instead of IDs.
const OFFSETS_BY_NAME_VERSION: i16 = 5;

/// The initial backoff after `CONCURRENT_TRANSACTIONS`. Writing the previous transaction's markers
/// takes only milliseconds. The backoff doubles up to `retry.backoff.max.ms`.
const CONCURRENT_TRANSACTIONS_BACKOFF: Duration = Duration::from_millis(20);

/// Sends a transactional producer's requests, such as InitProducerId and EndTxn, to its transaction
/// coordinator.
#[derive(Debug)]
pub(super) struct Coordinator {
    client: Client,
    id: TransactionalId,
    transaction_timeout: Duration,
}

impl Coordinator {
    pub(super) fn new(client: &Client, id: TransactionalId, transaction_timeout: Duration) -> Self {
        Self { client: client.separate(), id, transaction_timeout }
    }

    /// Returns whether the producer must add partitions to its next transaction with
    /// AddPartitionsToTxn, or the brokers add them implicitly at the first write.
    pub(super) fn registration(&self) -> PartitionRegistration {
        if self.client.transaction_version() >= IMPLICIT_REGISTRATION_LEVEL {
            PartitionRegistration::Implicit
        } else {
            PartitionRegistration::Explicit
        }
    }

    /// Requests a producer ID and epoch with InitProducerId. A producer that already has an ID and
    /// epoch passes them as `known`, and gets the next epoch (KIP-360). If `known` is `None`, the
    /// request fences other producers with the same transactional ID.
    pub(super) fn init_producer_id(
        &self,
        known: Option<ProducerIdentity>,
    ) -> BoxFuture<'_, Result<ProducerIdentity, TransactionError>> {
        Box::pin(async move {
            let known = known
                .unwrap_or(ProducerIdentity { id: ProducerId::NONE, epoch: ProducerEpoch::NONE });
            let request = InitProducerIdRequest {
                transactional_id: Some(self.name()),
                transaction_timeout_ms: in_ms(self.transaction_timeout),
                producer_id: known.id.get(),
                producer_epoch: known.epoch.get(),
                ..InitProducerIdRequest::default()
            };
            let version_max = InitProducerIdRequest::LATEST_STABLE_VERSION;
            let at = CoordinatorKey::from(&self.id);
            let response =
                self.ask(at, request, version_max, |response| response.error_code).await?;
            Ok(ProducerIdentity {
                id: ProducerId::new(response.producer_id),
                epoch: ProducerEpoch::new(response.producer_epoch),
            })
        })
    }

    /// Adds `partition` to the producer's open transaction with an AddPartitionsToTxn request.
    pub(super) fn add_partition<'a>(
        &'a self,
        identity: ProducerIdentity,
        partition: &'a TopicPartition,
    ) -> BoxFuture<'a, Result<(), TransactionError>> {
        Box::pin(async move {
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: self.name(),
                v3_and_below_producer_id: identity.id.get(),
                v3_and_below_producer_epoch: identity.epoch.get(),
                v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                    name: Str::from(partition.topic.as_str()),
                    partitions: vec![partition.partition.get()],
                    ..AddPartitionsToTxnTopic::default()
                }],
                ..AddPartitionsToTxnRequest::default()
            };
            let at = CoordinatorKey::from(&self.id);
            let answer = self.ask(at, request, ADD_PARTITIONS_VERSION, |response| {
                let topics = response.results_by_topic_v3_and_below.iter();
                let partitions = topics.flat_map(|topic| &topic.results_by_partition);
                worst(partitions.map(|partition| partition.partition_error_code))
            });
            answer.await.map(drop)
        })
    }

    /// Commits a group's offsets as part of the transaction.
    pub(super) fn commit_offsets<'a>(
        &'a self,
        (identity, registration): (ProducerIdentity, PartitionRegistration),
        offsets: &'a BTreeMap<TopicPartition, GroupOffset>,
        group: &'a GroupMetadata,
    ) -> BoxFuture<'a, Result<(), TransactionError>> {
        Box::pin(async move {
            let group_id = Str::from(group.group.as_str());
            let version_max = match registration {
                PartitionRegistration::Implicit => OFFSETS_BY_NAME_VERSION,
                PartitionRegistration::Explicit => {
                    let request = AddOffsetsToTxnRequest {
                        transactional_id: self.name(),
                        producer_id: identity.id.get(),
                        producer_epoch: identity.epoch.get(),
                        group_id: group_id.clone(),
                        ..AddOffsetsToTxnRequest::default()
                    };
                    let version_max = AddOffsetsToTxnRequest::LATEST_STABLE_VERSION;
                    let at = CoordinatorKey::from(&self.id);
                    self.ask(at, request, version_max, |response| response.error_code).await?;
                    OFFSETS_EXPLICIT_VERSION
                }
            };
            let request = TxnOffsetCommitRequest {
                transactional_id: self.name(),
                group_id,
                producer_id: identity.id.get(),
                producer_epoch: identity.epoch.get(),
                generation_id_or_member_epoch: group.generation,
                member_id: Str::from(&group.member_id),
                group_instance_id: group.instance_id.as_ref().map(Str::from),
                topics: by_topic(offsets),
                ..TxnOffsetCommitRequest::default()
            };
            let at = CoordinatorKey::from(&group.group);
            let answer = self.ask(at, request, version_max, |response| {
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                worst(partitions.map(|partition| partition.error_code))
            });
            answer.await.map(drop)
        })
    }

    /// Sends EndTxn. Returns the producer ID and epoch for the next transaction, if the response
    /// has them.
    pub(super) async fn end(
        &self,
        (identity, registration): (ProducerIdentity, PartitionRegistration),
        how: Ending,
    ) -> Result<Option<ProducerIdentity>, TransactionError> {
        let request = EndTxnRequest {
            transactional_id: self.name(),
            producer_id: identity.id.get(),
            producer_epoch: identity.epoch.get(),
            committed: how == Ending::Commit,
            ..EndTxnRequest::default()
        };
        let version_max = match registration {
            PartitionRegistration::Explicit => END_EXPLICIT_VERSION,
            PartitionRegistration::Implicit => EndTxnRequest::LATEST_STABLE_VERSION,
        };
        let at = CoordinatorKey::from(&self.id);
        let response = self.ask(at, request, version_max, |response| response.error_code).await?;
        let next = ProducerIdentity {
            id: ProducerId::new(response.producer_id),
            epoch: ProducerEpoch::new(response.producer_epoch),
        };
        Ok(Some(next).filter(|next| next.id != ProducerId::NONE))
    }

    fn name(&self) -> Str {
        Str::from(self.id.as_str())
    }

    async fn ask<R: Rpc + Clone>(
        &self,
        at: CoordinatorKey,
        request: R,
        version_max: i16,
        code: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, TransactionError> {
        let client = &self.client;
        let timeout = client.config().request_timeout;
        let api = R::API_KEY.name();
        let answer = client.retrying(api, || async {
            let mut backoff =
                Backoff::new(CONCURRENT_TRANSACTIONS_BACKOFF, client.config().retry_backoff_max);
            loop {
                let call =
                    client.call_coordinator(at.clone(), request.clone(), version_max, timeout);
                let response = call.await?;
                let code = code(&response);
                if code != ErrorCode::CONCURRENT_TRANSACTIONS {
                    client.check_coordinator(at.clone(), code);
                    ClientError::check(|| format!("{api} of {at}"), code, None)?;
                    return Ok(response);
                }
                timer::sleep(&*client.env().clock, backoff.next_delay()).await;
            }
        });
        answer.await.map_err(TransactionError::of_coordinator)
    }
}

/// Returns the most severe of the error codes: a non-retriable error first, then a retriable one,
/// then `NONE`.
fn worst(codes: impl Iterator<Item = ErrorCode>) -> ErrorCode {
    let rank = |code: &ErrorCode| (!code.is_none(), !code.is_none() && !code.is_retriable());
    codes.max_by_key(rank).unwrap_or(ErrorCode::NONE)
}

fn by_topic(offsets: &BTreeMap<TopicPartition, GroupOffset>) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics: BTreeMap<&str, Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, offset) in offsets {
        let partitions = topics.entry(partition.topic.as_str()).or_default();
        partitions.push(TxnOffsetCommitRequestPartition {
            partition_index: partition.partition.get(),
            committed_offset: offset.offset.get(),
            committed_leader_epoch: offset.leader_epoch.get(),
            committed_metadata: Some(Str::from(&offset.metadata)),
            ..TxnOffsetCommitRequestPartition::default()
        });
    }
    let topics = topics.into_iter().map(|(name, partitions)| TxnOffsetCommitRequestTopic {
        name: Str::from(name),
        partitions,
        ..TxnOffsetCommitRequestTopic::default()
    });
    topics.collect()
}
