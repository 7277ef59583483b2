//! Verifies transactional writes to a local partition with the transaction's coordinator.
//!
//! A transaction's first batch in a partition is appended only once the coordinator knows the
//! partition. Otherwise no marker would ever end it there (`keld_replication`'s `transactions.rs`).

use super::coordinator::Transactions;
use super::partitions_by_topic::{by_topic, partition_of};
use crate::controller_client::TRANSACTIONS_TOPIC;
use keld_coordinator::{AddPartitions, Producer, TransactionReply, TransactionVersion};
use keld_replication::{
    Append, Appended, FirstBatch, Partition, PartitionError, VerificationGuard,
};
use keld_types::{BrokerId, ErrorCode, TopicName, TopicPartition, TransactionalId};
use keld_wire::messages::AddPartitionsToTxnRequest;
use keld_wire::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum attempts to verify a transactional write with the coordinator. A marker of the
/// previous transaction can invalidate the first attempt, and a duplicate of that marker the
/// second.
const ATTEMPTS_MAX: usize = 3;

/// Identifies the producer of a transactional write: its transactional id, producer id and epoch,
/// and transaction protocol version.
#[derive(Clone, Debug)]
pub(crate) struct TransactionalProducer {
    pub(crate) transactional_id: TransactionalId,
    pub(crate) producer: Producer,
    /// The transaction protocol version. With version 2, the first batch adds the partition to the
    /// transaction. With version 1, the producer has already added it.
    pub(crate) version: TransactionVersion,
}

/// Whether a transactional batch was verified to belong to its producer's transaction before being
/// appended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Verification {
    /// The batch is known to belong to the producer's transaction. `None` means that it continues a
    /// transaction that is already open in the partition. `Some` holds the verification guard of a
    /// transaction's first batch, which the coordinator has verified.
    Known(Option<VerificationGuard>),
    /// The transactional batch is appended without verification, because
    /// `transaction.partition.verification.enable` is off.
    Unchecked,
}

/// The reason why a partition could not be verified as part of a producer's transaction.
#[derive(Debug)]
pub(crate) enum VerificationError {
    /// The transactional write failed verification because the partition's own state rejects the
    /// producer.
    Partition(PartitionError),
    /// The coordinator rejected the producer or is unreachable.
    Coordinator(ErrorCode),
}

/// The result of verifying that one partition is part of a producer's transaction.
pub(crate) type VerificationResult = Result<Verification, VerificationError>;

impl Verification {
    pub(crate) fn append(
        self,
        partition: &Arc<Partition>,
        append: &Append<'_>,
    ) -> Result<Appended, PartitionError> {
        match self {
            Self::Known(guard) => partition.append_in_transaction(append, guard),
            Self::Unchecked => partition.append(append),
        }
    }
}

impl Transactions {
    /// Verifies, from local state only, that each partition is part of the producer's transaction.
    /// Each partition comes with its batch's base sequence. Returns the results in the same order,
    /// or `None` if the coordinator must be asked.
    pub(crate) fn verify_now(
        &self,
        writer: &TransactionalProducer,
        partitions: &[(Arc<Partition>, i32)],
    ) -> Option<Vec<VerificationResult>> {
        let (begun, unknown) = self.begin(writer, partitions);
        unknown.is_empty().then_some(begun)
    }

    /// Like [`verify_now`](Self::verify_now), but also accepts the partitions that the coordinator
    /// has verified `earlier`, unless a marker has arrived since.
    pub(crate) fn confirm(
        &self,
        writer: &TransactionalProducer,
        partitions: &[(Arc<Partition>, i32)],
        earlier: &[VerificationResult],
    ) -> Option<Vec<VerificationResult>> {
        let (now, _) = self.begin(writer, partitions);
        (!is_invalidated(earlier, &now)).then_some(now)
    }

    /// Starts verifying a transactional write. Returns each partition's result from local state,
    /// and the partitions that the transaction coordinator must still verify.
    fn begin(
        &self,
        writer: &TransactionalProducer,
        partitions: &[(Arc<Partition>, i32)],
    ) -> (Vec<VerificationResult>, Vec<TopicPartition>) {
        let has_own_epoch = writer.version == TransactionVersion::V2;
        let verifies = self.node_context.config().transactions.partition_verification_enable;
        if !has_own_epoch && !verifies {
            return (partitions.iter().map(|_| Ok(Verification::Unchecked)).collect(), Vec::new());
        }
        let mut unknown = Vec::new();
        let begin = |(partition, base_sequence): &(Arc<Partition>, i32)| {
            let begun = partition.begin_verification(FirstBatch {
                producer_id: writer.producer.id,
                producer_epoch: writer.producer.epoch,
                base_sequence: *base_sequence,
                has_own_epoch,
            });
            let guard = begun.map_err(VerificationError::Partition)?;
            if guard.is_some() {
                unknown.push(partition.topic_partition().clone());
            }
            Ok(Verification::Known(guard))
        };
        let begun = partitions.iter().map(begin).collect();
        (begun, unknown)
    }

    /// Verifies that each partition is part of the producer's transaction, asking the transaction
    /// coordinator where necessary.
    pub(crate) async fn verify(
        &self,
        writer: &TransactionalProducer,
        partitions: &[(Arc<Partition>, i32)],
    ) -> Vec<VerificationResult> {
        let (mut begun, mut unknown) = self.begin(writer, partitions);
        for _ in 0..ATTEMPTS_MAX {
            if unknown.is_empty() {
                break;
            }
            let verdicts = self.ask_coordinator(writer, unknown).await;
            let (now, unknown_now) = self.begin(writer, partitions);
            if verdicts.is_err() || !is_invalidated(&begun, &now) {
                return merge_results(begun, partitions, &verdicts);
            }
            // A marker of the previous transaction arrived while the coordinator waited for it.
            // Only a new request verifies the transaction that is about to begin.
            (begun, unknown) = (now, unknown_now);
        }
        // The producer must retry whatever is still unverified.
        merge_results(begun, partitions, &Err(ErrorCode::CONCURRENT_TRANSACTIONS))
    }

    /// Asks the transaction's coordinator, local or remote, to verify that partitions are part of
    /// the producer's transaction.
    async fn ask_coordinator(
        &self,
        writer: &TransactionalProducer,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode> {
        let index = self.partition_of(writer.transactional_id.as_str());
        let topic = TopicName::new(TRANSACTIONS_TOPIC);
        let image = self.node_context.image();
        let known = image.partition_of(&topic, index);
        let leader = known.map_or(BrokerId::NONE, |known| known.leader);
        if leader == BrokerId::NONE {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        if leader == self.node_context.config().node_id {
            return self.ask_here(writer, partitions).await;
        }
        let response = self.brokers.call(leader, verification_request(writer, &partitions)).await?;
        if !response.error_code.is_none() {
            return Err(response.error_code);
        }
        let topics = response.results_by_transaction.iter().flat_map(|it| &it.topic_results);
        let verdicts = topics.flat_map(|topic| {
            let partitions = topic.results_by_partition.iter();
            partitions
                .map(|it| (partition_of(&topic.name, it.partition_index), it.partition_error_code))
        });
        Ok(verdicts.collect())
    }

    async fn ask_here(
        &self,
        writer: &TransactionalProducer,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode> {
        let TransactionalProducer { transactional_id, producer, version } = writer.clone();
        let reply = match version {
            TransactionVersion::V1 => {
                self.verify_partitions(&transactional_id, producer, partitions.clone()).await
            }
            TransactionVersion::V2 => {
                let partitions = partitions.clone();
                let request = AddPartitions { transactional_id, producer, partitions, version };
                self.add_partitions(request).await
            }
        };
        match reply {
            TransactionReply::Partitions(verdicts) => Ok(verdicts.into_iter().collect()),
            TransactionReply::Done => {
                Ok(partitions.into_iter().map(|partition| (partition, ErrorCode::NONE)).collect())
            }
            TransactionReply::Error(code) => Err(code),
            _other => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        }
    }
}

/// Whether any partition's verification guard differs between `begun` and `now`, so that the
/// transaction must be verified again.
fn is_invalidated(begun: &[VerificationResult], now: &[VerificationResult]) -> bool {
    let guard = |verified: &VerificationResult| match verified {
        Ok(Verification::Known(guard)) => *guard,
        _unasked => None,
    };
    begun.iter().zip(now).any(|(begun, now)| guard(now).is_some() && guard(begun) != guard(now))
}

/// Combines each partition's local verification result with the transaction coordinator's verdict
/// on it.
fn merge_results(
    begun: Vec<VerificationResult>,
    partitions: &[(Arc<Partition>, i32)],
    verdicts: &Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode>,
) -> Vec<VerificationResult> {
    let judge = |(verification, (partition, _)): (VerificationResult, &(Arc<Partition>, i32))| {
        let Ok(Verification::Known(Some(_))) = &verification else { return verification };
        let code = match verdicts {
            Ok(verdicts) => verdicts.get(partition.topic_partition()).copied(),
            Err(code) => Some(*code),
        };
        let code = code.unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
        if code.is_none() { verification } else { Err(VerificationError::Coordinator(code)) }
    };
    begun.into_iter().zip(partitions).map(judge).collect()
}

fn verification_request(
    writer: &TransactionalProducer,
    partitions: &[TopicPartition],
) -> AddPartitionsToTxnRequest {
    let topics = by_topic(partitions).into_iter().map(|(topic, partitions)| {
        let name = topic.as_str().into();
        AddPartitionsToTxnTopic { name, partitions, ..AddPartitionsToTxnTopic::default() }
    });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: writer.transactional_id.as_str().into(),
        producer_id: writer.producer.id.get(),
        producer_epoch: writer.producer.epoch.get(),
        verify_only: writer.version == TransactionVersion::V1,
        topics: topics.collect(),
        ..AddPartitionsToTxnTransaction::default()
    };
    AddPartitionsToTxnRequest {
        transactions: vec![transaction],
        ..AddPartitionsToTxnRequest::default()
    }
}
