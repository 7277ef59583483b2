//! The accumulator's handling of transactional batches.
//!
//! After a failure the transaction can only be aborted, so unsent batches fail immediately. Batches
//! that may have been written are retried until their outcome is known, because the next
//! transaction in the same epoch continues their sequence numbers.

use super::Accumulator;
use crate::error::ClientError;
use crate::producer::batch::{Batch, ProducerIdentity};
use std::collections::VecDeque;

/// How partitions are added to a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PartitionRegistration {
    /// The producer adds each partition to the transaction with AddPartitionsToTxn. Used when
    /// `transaction.version` is below 2.
    Explicit,
    /// The first write to a partition adds that partition to the transaction (KIP-890).
    Implicit,
}

/// The state that the producer's record buffer keeps about the open transaction.
#[derive(Debug)]
pub(super) struct Transaction {
    registration: PartitionRegistration,
    /// The first error in sending the transaction's records. Once it is set, the transaction cannot
    /// be committed.
    failure: Option<ClientError>,
    /// Whether the transaction is being aborted.
    is_aborting: bool,
}

impl Transaction {
    /// Records `error` as the reason why the transaction cannot commit, unless an earlier failure
    /// is already recorded.
    pub(super) fn fail(&mut self, error: &ClientError) {
        self.failure.get_or_insert_with(|| error.clone());
    }

    pub(super) fn failure(&self) -> Option<&ClientError> {
        self.failure.as_ref()
    }
}

impl Accumulator {
    /// Begins a transaction. No batch may be queued or in flight.
    pub(in crate::producer) fn begin(
        &mut self,
        identity: ProducerIdentity,
        registration: PartitionRegistration,
    ) {
        if self.identity != Some(identity) {
            self.queues.clear();
            self.identity = Some(identity);
        }
        self.transaction = Some(Transaction { registration, failure: None, is_aborting: false });
    }

    /// How partitions are added to the transaction. `None` if the producer is not transactional.
    pub(in crate::producer) fn registration(&self) -> Option<PartitionRegistration> {
        self.transaction.as_ref().map(|transaction| transaction.registration)
    }

    /// The failure that prevents the transaction from committing, if any.
    pub(in crate::producer) fn failure(&self) -> Option<ClientError> {
        self.transaction.as_ref()?.failure.clone()
    }

    /// Marks the transaction as aborting and fails its unsent batches.
    pub(in crate::producer) fn abandon(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_aborting = true;
        }
        self.fail_unsent();
    }

    /// Fails the unsent batches if the transaction can no longer commit.
    pub(in crate::producer) fn fail_unsent(&mut self) {
        let Some(transaction) = &self.transaction else { return };
        if !transaction.is_aborting && transaction.failure.is_none() {
            return;
        }
        for (partition, queue) in &mut self.queues {
            queue.close_open();
            let is_lost = queue.is_identity_lost;
            let (unsent, others): (VecDeque<Batch>, VecDeque<Batch>) =
                queue.closed.drain(..).partition(|batch| is_lost || batch.sequence.is_none());
            queue.closed = others;
            for batch in unsent {
                self.incomplete.remove(batch.core.id);
                let error = transaction.failure.clone().unwrap_or_else(|| ClientError::Record {
                    topic: partition.topic.clone(),
                    reason: "its transaction was aborted".to_owned(),
                });
                batch.fail(partition, &error);
            }
        }
    }
}
