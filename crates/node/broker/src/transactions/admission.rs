//! Who may write to a partition that is led here, in a transaction that another node may coordinate.
//!
//! The first batch of a transaction in a partition is appended only when the coordinator knows of the
//! partition, or nobody would end the transaction there (`keld_replication`'s `transactions.rs`).

use super::coordinator::Transactions;
use super::topics::{by_topic, partition_of};
use crate::controller::TRANSACTIONS_TOPIC;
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

/// How often the coordinator is asked about the same batches: again when a marker has made the
/// question void, and once more when that marker was written twice.
const QUESTIONS_MAX: usize = 3;

/// A producer in its transaction.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    /// Its name.
    pub(crate) transactional_id: TransactionalId,
    /// Its id and epoch.
    pub(crate) producer: Producer,
    /// Version 2: partitions join the transaction with their first batch. Before, the producer has
    /// told the coordinator of them.
    pub(crate) version: TransactionVersion,
}

/// How a batch of a transaction is appended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Admission {
    /// To the transaction that is open, or as the first of one that the coordinator was asked about.
    Known(Option<VerificationGuard>),
    /// As any batch: `transaction.partition.verification.enable` is off.
    Unchecked,
}

/// Why it is not.
#[derive(Debug)]
pub(crate) enum NotAdmitted {
    /// The partition refuses the producer.
    Partition(PartitionError),
    /// The coordinator does, or cannot be asked.
    Coordinator(ErrorCode),
}

/// Whether a producer may write to a partition.
pub(crate) type Admitted = Result<Admission, NotAdmitted>;

impl Admission {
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
    /// Whether a producer may write to partitions, each given with the sequence of the batch that it
    /// has for it, in the same order; `None` when the coordinator has to be asked.
    pub(crate) fn admitted_now(
        &self,
        writer: &Writer,
        partitions: &[(Arc<Partition>, i32)],
    ) -> Option<Vec<Admitted>> {
        let (begun, unknown) = self.begin(writer, partitions);
        unknown.is_empty().then_some(begun)
    }

    /// What is known here, and the partitions that the coordinator has to be asked about.
    fn begin(
        &self,
        writer: &Writer,
        partitions: &[(Arc<Partition>, i32)],
    ) -> (Vec<Admitted>, Vec<TopicPartition>) {
        let has_own_epoch = writer.version == TransactionVersion::V2;
        let verifies = self.facts.config().transactions.partition_verification_enable;
        if !has_own_epoch && !verifies {
            return (partitions.iter().map(|_| Ok(Admission::Unchecked)).collect(), Vec::new());
        }
        let mut unknown = Vec::new();
        let begin = |(partition, base_sequence): &(Arc<Partition>, i32)| {
            let begun = partition.begin_verification(FirstBatch {
                producer_id: writer.producer.id,
                producer_epoch: writer.producer.epoch,
                base_sequence: *base_sequence,
                has_own_epoch,
            });
            let guard = begun.map_err(NotAdmitted::Partition)?;
            if guard.is_some() {
                unknown.push(partition.topic_partition().clone());
            }
            Ok(Admission::Known(guard))
        };
        let begun = partitions.iter().map(begin).collect();
        (begun, unknown)
    }

    /// The same, after the coordinator was asked where it has to be.
    pub(crate) async fn admit(
        &self,
        writer: &Writer,
        partitions: &[(Arc<Partition>, i32)],
    ) -> Vec<Admitted> {
        let (mut begun, mut unknown) = self.begin(writer, partitions);
        for _ in 0..QUESTIONS_MAX {
            if unknown.is_empty() {
                break;
            }
            let verdicts = self.ask_coordinator(writer, unknown).await;
            let (now, unknown_now) = self.begin(writer, partitions);
            if verdicts.is_err() || !is_void(&begun, &now) {
                return judged(begun, partitions, &verdicts);
            }
            // The coordinator has waited for the markers of the transaction before, and one came
            // here: only what is asked from here on is about the transaction that is to begin.
            (begun, unknown) = (now, unknown_now);
        }
        // What is not answered for by now is to be sent again.
        judged(begun, partitions, &Err(ErrorCode::CONCURRENT_TRANSACTIONS))
    }

    /// Asks the coordinator of the transaction, wherever it is, about partitions that are led here.
    async fn ask_coordinator(
        &self,
        writer: &Writer,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode> {
        let index = self.partition_of(writer.transactional_id.as_str());
        let topic = TopicName::new(TRANSACTIONS_TOPIC);
        let image = self.facts.image();
        let known = image.partition_of(&topic, index);
        let leader = known.map_or(BrokerId::NONE, |known| known.leader);
        if leader == BrokerId::NONE {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        if leader == self.facts.config().node_id {
            return self.ask_here(writer, partitions).await;
        }
        let response = self.brokers.call(leader, question(writer, &partitions)).await?;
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
        writer: &Writer,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode> {
        let Writer { transactional_id, producer, version } = writer.clone();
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

/// Whether a question was made void since it was begun.
fn is_void(begun: &[Admitted], now: &[Admitted]) -> bool {
    let guard = |admitted: &Admitted| match admitted {
        Ok(Admission::Known(guard)) => *guard,
        _unasked => None,
    };
    begun.iter().zip(now).any(|(begun, now)| guard(now).is_some() && guard(begun) != guard(now))
}

/// What was begun, with what the coordinator says of it.
fn judged(
    begun: Vec<Admitted>,
    partitions: &[(Arc<Partition>, i32)],
    verdicts: &Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode>,
) -> Vec<Admitted> {
    let judge = |(admission, (partition, _)): (Admitted, &(Arc<Partition>, i32))| {
        let Ok(Admission::Known(Some(_))) = &admission else { return admission };
        let code = match verdicts {
            Ok(verdicts) => verdicts.get(partition.topic_partition()).copied(),
            Err(code) => Some(*code),
        };
        let code = code.unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
        if code.is_none() { admission } else { Err(NotAdmitted::Coordinator(code)) }
    };
    begun.into_iter().zip(partitions).map(judge).collect()
}

fn question(writer: &Writer, partitions: &[TopicPartition]) -> AddPartitionsToTxnRequest {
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
