//! The transactional producer: writes records and consumer offsets atomically, as seen by consumers
//! with `isolation.level=read_committed`.
//!
//! ```text
//! init --> idle --begin--> open --commit or abort--> ending --response--> idle
//!
//! any phase --fenced or fatal error--> failed
//! ```
//!
//! Both transaction protocols are supported. Below `transaction.version` 2, the producer adds each
//! partition to the transaction before its first record, and keeps its epoch until a failure. From
//! version 2 (KIP-890), a write adds the partition implicitly and every commit or abort bumps the
//! epoch. The protocol is selected between transactions.

mod coordinator;
mod error;

pub use error::TransactionError;

use crate::admin::GroupOffset;
use crate::client::Client;
use crate::consumer::GroupMetadata;
use crate::error::ClientError;
use crate::producer::{
    Delivery, PartitionRegistration, Producer, ProducerConfig, ProducerIdentity, ProducerRecord,
};
use coordinator::Coordinator;
use futures_util::future::BoxFuture;
use keld_env::Clock;
use keld_transport::timer;
use keld_types::{TopicPartition, TransactionalId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Transaction settings of a [`TransactionalProducer`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// `transactional.id`: identifies the producer across restarts. A new producer with the same ID
    /// fences the old one.
    pub id: TransactionalId,
    /// `transaction.timeout.ms`: the coordinator aborts transactions that stay open longer.
    /// Default: 60 s.
    pub timeout: Duration,
}

impl TransactionConfig {
    /// Creates the default configuration for the given `transactional.id`.
    pub fn new(id: TransactionalId) -> Self {
        Self { id, timeout: Duration::from_secs(60) }
    }
}

/// Sends records in transactions, one transaction at a time.
///
/// ```text
/// producer.begin()?;
/// producer.send(record).await?;                          // any number of times
/// producer.send_offsets(&consumer.next_offsets(), &consumer.group_metadata()?).await?;
/// producer.commit().await?;                              // after an `Abortable` error: abort
/// ```
///
/// If the producer is dropped with an open transaction, the coordinator aborts it at the
/// transaction timeout or when a new producer initializes the same ID. [`close`](Self::close)
/// aborts it immediately.
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    coordinator: Coordinator,
    clock: Arc<dyn Clock>,
    identity: ProducerIdentity,
    registration: PartitionRegistration,
    phase: Phase,
    /// Whether partitions or offsets may have been added to the transaction. If not, it can end
    /// without an EndTxn request.
    has_participants: AtomicBool,
    /// Whether a call has failed in the open transaction, which can then only be aborted.
    has_failed: AtomicBool,
    open: Mutex<OpenTransaction>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    Idle,
    Open,
    /// The transaction is being committed or aborted. The producer may have sent EndTxn, but does
    /// not know the outcome yet.
    Ending(Ending),
    /// The transaction has ended, but the producer needs a new producer epoch before it can begin
    /// the next one.
    Renewing(Ending),
    Failed(TransactionError),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Commit,
    Abort,
}

/// The state of the open transaction.
#[derive(Debug, Default)]
struct OpenTransaction {
    /// Partitions added with AddPartitionsToTxn.
    announced: BTreeSet<TopicPartition>,
    /// The error of the first call that failed in this transaction. Failed record deliveries are
    /// tracked by the underlying `Producer` instead.
    failure: Option<TransactionError>,
}

impl TransactionalProducer {
    /// Initializes the transactional ID. This fences other producers with that ID and aborts their
    /// open transaction.
    pub async fn init(
        client: &Client,
        config: ProducerConfig,
        transactions: TransactionConfig,
    ) -> Result<Self, TransactionError> {
        let TransactionConfig { id, timeout } = transactions;
        let producer =
            Producer::of_transactions(client, config, &id).map_err(TransactionError::of_start)?;
        let coordinator = Coordinator::new(client, id, timeout);
        let identity = coordinator.init_producer_id(None).await?;
        Ok(Self {
            producer,
            registration: coordinator.registration(),
            coordinator,
            clock: Arc::clone(&client.env().clock),
            identity,
            phase: Phase::Idle,
            has_participants: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            open: Mutex::default(),
        })
    }

    /// Begins a transaction.
    pub fn begin(&mut self) -> Result<(), TransactionError> {
        match &self.phase {
            Phase::Idle => {}
            Phase::Failed(error) => return Err(error.clone()),
            Phase::Open | Phase::Ending(_) | Phase::Renewing(_) => {
                return misuse("a transaction is already open: commit or abort it first");
            }
        }
        *self.open.lock() = OpenTransaction::default();
        self.has_participants.store(false, Ordering::Relaxed);
        self.has_failed.store(false, Ordering::Relaxed);
        self.producer.begin(self.identity, self.registration);
        self.phase = Phase::Open;
        Ok(())
    }

    /// Sends a record in the open transaction, like [`Producer::send`].
    ///
    /// After an error or a failed [`Delivery`], the transaction can only be aborted.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, TransactionError> {
        // The inner producer reports delivery failures itself, so this path takes no lock for them.
        if self.phase != Phase::Open || self.has_failed.load(Ordering::Relaxed) {
            self.check_open()?;
        }
        let record = match self.registration {
            PartitionRegistration::Implicit => record,
            PartitionRegistration::Explicit => self.add_partition_for(record).await?,
        };
        self.has_participants.store(true, Ordering::Relaxed);
        let sent = self.producer.send(record).await;
        sent.map_err(|error| self.failed(TransactionError::of_record(error)))
    }

    /// Adds the record's partition to the transaction, unless it is already part of it.
    async fn add_partition_for(
        &self,
        mut record: ProducerRecord,
    ) -> Result<ProducerRecord, TransactionError> {
        let partition = self.producer.partition_of(&record).await;
        let partition =
            partition.map_err(|error| self.failed(TransactionError::of_record(error)))?;
        let is_known = self.open.lock().announced.contains(&partition);
        if !is_known {
            let added = self.coordinator.add_partition(self.identity, &partition).await;
            added.map_err(|error| self.failed(error))?;
            self.has_participants.store(true, Ordering::Relaxed);
            self.open.lock().announced.insert(partition.clone());
        }
        record.partition = Some(partition.partition);
        Ok(record)
    }

    /// Adds a consumer group's offsets to the transaction, to be committed with it.
    ///
    /// Fails if the consumer is no longer a group member, because others may have consumed further.
    pub async fn send_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, impl Clone + Into<GroupOffset>>,
        group: &GroupMetadata,
    ) -> Result<(), TransactionError> {
        self.check_open()?;
        if offsets.is_empty() {
            return Ok(());
        }
        self.has_participants.store(true, Ordering::Relaxed);
        let place = (self.identity, self.registration);
        let offsets = offsets.iter().map(|(at, it)| (at.clone(), it.clone().into())).collect();
        let committed = self.coordinator.commit_offsets(place, &offsets, group).await;
        committed.map_err(|error| self.failed(error))
    }

    /// Flushes the pending records and commits the transaction.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        self.end(Ending::Commit).await
    }

    /// Aborts the transaction. Records that were not sent yet fail.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        self.end(Ending::Abort).await
    }

    /// Aborts any open transaction and closes the producer. Waits up to `timeout`.
    pub async fn close(mut self, timeout: Duration) -> Result<(), TransactionError> {
        let deadline = self.clock.monotonic() + timeout;
        let clock = Arc::clone(&self.clock);
        let open = match &self.phase {
            Phase::Open => Some(Ending::Abort),
            Phase::Ending(how) | Phase::Renewing(how) => Some(*how),
            Phase::Idle | Phase::Failed(_) => None,
        };
        if let Some(how) = open {
            let ended = timer::until(&*clock, deadline, self.end(how)).await;
            ended.unwrap_or_else(|timer::Elapsed| {
                let what = "ending the transaction".to_owned();
                let error = ClientError::Timeout { what, after: timeout };
                Err(TransactionError::Unanswered(error))
            })?;
        }
        let left = deadline.saturating_sub(clock.monotonic());
        self.producer.close(left).await.map_err(TransactionError::Fatal)
    }

    fn end(&mut self, how: Ending) -> BoxFuture<'_, Result<(), TransactionError>> {
        Box::pin(async move {
            match &self.phase {
                Phase::Open => {}
                Phase::Ending(now) | Phase::Renewing(now) if *now == how => {}
                Phase::Ending(Ending::Commit) | Phase::Renewing(Ending::Commit) => {
                    return misuse("the transaction is being committed: commit it again");
                }
                Phase::Ending(Ending::Abort) | Phase::Renewing(Ending::Abort) => {
                    return misuse("the transaction is being aborted: abort it again");
                }
                Phase::Idle => return misuse("no transaction is open"),
                Phase::Failed(error) => return Err(error.clone()),
            }
            if self.phase == Phase::Open {
                self.settle(how).await?;
                self.phase = Phase::Ending(how);
            }
            if self.phase == Phase::Ending(how) {
                let needs_epoch = self.end_at_coordinator(how).await?;
                self.phase = if needs_epoch { Phase::Renewing(how) } else { Phase::Idle };
            }
            if self.phase == Phase::Renewing(how) {
                let renewed = self.coordinator.init_producer_id(Some(self.identity)).await;
                self.identity = renewed.map_err(|error| self.fail_if_fatal(error))?;
                self.phase = Phase::Idle;
            }
            Ok(())
        })
    }

    /// Waits until none of the transaction's records is in flight, before the commit or abort that
    /// `how` selects. Before a commit, it returns any error that occurred in the transaction.
    /// Before an abort, it returns only an error that makes the producer unusable.
    async fn settle(&mut self, how: Ending) -> Result<(), TransactionError> {
        match how {
            Ending::Commit => self.producer.flush().await,
            Ending::Abort => self.producer.abandon().await,
        }
        match self.failure() {
            Some(error) if how == Ending::Commit || error.is_final() => {
                Err(self.fail_if_fatal(error))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Sends EndTxn. Returns whether the producer must request a new epoch for the next
    /// transaction.
    async fn end_at_coordinator(&mut self, how: Ending) -> Result<bool, TransactionError> {
        let before = self.identity;
        let has_failed = self.failure().is_some();
        let mut is_unknown = false;
        if self.has_participants.load(Ordering::Relaxed) {
            match self.coordinator.end((self.identity, self.registration), how).await {
                Ok(next) => self.identity = next.unwrap_or(before),
                Err(error @ TransactionError::Abortable(_)) if how == Ending::Commit => {
                    self.phase = Phase::Open;
                    return Err(self.failed(error));
                }
                // The coordinator has nothing to abort for this producer. A new epoch resets both
                // sides.
                Err(TransactionError::Abortable(error)) => {
                    tracing::debug!(%error, "the coordinator does not know the transaction");
                    is_unknown = true;
                }
                Err(error) => return Err(self.fail_if_fatal(error)),
            }
        }
        let registration = self.coordinator.registration();
        let is_upgraded = (self.registration, registration)
            == (PartitionRegistration::Explicit, PartitionRegistration::Implicit);
        self.registration = registration;
        // After a failure, the sequence numbers that the partitions expect are unknown.
        Ok(is_unknown || is_upgraded || has_failed && self.identity == before)
    }

    fn check_open(&self) -> Result<(), TransactionError> {
        match &self.phase {
            Phase::Open => self.failure().map_or(Ok(()), Err),
            Phase::Idle => misuse("no transaction is open: call `begin` first"),
            Phase::Ending(_) | Phase::Renewing(_) => misuse("the transaction is ending"),
            Phase::Failed(error) => Err(error.clone()),
        }
    }

    /// Why the open transaction cannot be committed.
    fn failure(&self) -> Option<TransactionError> {
        let failure = self.open.lock().failure.clone();
        failure.or_else(|| self.producer.failure().map(TransactionError::of_record))
    }

    /// Records that a call in the open transaction failed with `error`, so that the transaction can
    /// only be aborted. This also applies if the call's outcome is unknown, because a commit might
    /// lack that call's data.
    fn failed(&self, error: TransactionError) -> TransactionError {
        let error = match error {
            TransactionError::Unanswered(error) => TransactionError::Abortable(error),
            error => error,
        };
        self.open.lock().failure.get_or_insert_with(|| error.clone());
        self.has_failed.store(true, Ordering::Relaxed);
        error
    }

    /// Marks the producer as permanently failed if `error` is fatal or a fencing error.
    fn fail_if_fatal(&mut self, error: TransactionError) -> TransactionError {
        if error.is_final() {
            self.phase = Phase::Failed(error.clone());
        }
        error
    }
}

fn misuse<T>(what: &str) -> Result<T, TransactionError> {
    Err(TransactionError::Misuse(what.to_owned()))
}
