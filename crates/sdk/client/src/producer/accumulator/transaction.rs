//! A transaction's batches: one identity for all, and none sent in vain.
//!
//! After a failure the transaction can only be aborted, so what was never sent is given up. What may
//! have been written is sent again until the broker has said so: the next transaction of the same
//! epoch goes on with the sequences behind it.

use super::Accumulator;
use crate::error::ClientError;
use crate::producer::batch::{Batch, Identity};
use std::collections::VecDeque;

/// How partitions come to take part in a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Enlistment {
    /// The coordinator is told of each: `transaction.version` below 2.
    Announced,
    /// By being written to (KIP-890).
    Written,
}

/// What the accumulator knows of the open transaction.
#[derive(Debug)]
pub(super) struct Transaction {
    enlistment: Enlistment,
    /// Why it cannot be committed any more.
    failure: Option<ClientError>,
    /// It is being aborted.
    is_given_up: bool,
}

impl Transaction {
    /// Keeps the first failure.
    pub(super) fn fail(&mut self, error: &ClientError) {
        self.failure.get_or_insert_with(|| error.clone());
    }

    /// Why it cannot be committed any more.
    pub(super) fn failure(&self) -> Option<&ClientError> {
        self.failure.as_ref()
    }
}

impl Accumulator {
    /// Begins a transaction. Nothing may wait or be under way.
    pub(in crate::producer) fn begin(&mut self, identity: Identity, enlistment: Enlistment) {
        if self.identity != Some(identity) {
            self.queues.clear();
            self.identity = Some(identity);
        }
        self.transaction = Some(Transaction { enlistment, failure: None, is_given_up: false });
    }

    /// How partitions come to take part; `None` outside of transactions.
    pub(in crate::producer) fn enlistment(&self) -> Option<Enlistment> {
        self.transaction.as_ref().map(|transaction| transaction.enlistment)
    }

    /// Why the transaction cannot be committed any more.
    pub(in crate::producer) fn failure(&self) -> Option<ClientError> {
        self.transaction.as_ref()?.failure.clone()
    }

    /// Sends nothing more of the transaction that was not sent before.
    pub(in crate::producer) fn give_up(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_given_up = true;
        }
        self.fail_unsent();
    }

    /// Fails what need not be sent any more, if the transaction cannot be committed.
    pub(in crate::producer) fn fail_unsent(&mut self) {
        let Some(transaction) = &self.transaction else { return };
        if !transaction.is_given_up && transaction.failure.is_none() {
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
