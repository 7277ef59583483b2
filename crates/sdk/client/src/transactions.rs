//! Transactions: records in several partitions, and offsets of groups, that consumers with
//! `isolation.level=read_committed` see all or none of.
//!
//! ```text
//! init --> idle --begin--> open --commit or abort--> ending --answered--> idle
//!                                                      |
//!                     fenced, or refused for good: over <-- from everywhere
//! ```
//!
//! Both generations of the protocol are spoken. Below level 2 of `transaction.version` the
//! coordinator is told of each partition before the first record goes there, and an epoch is kept
//! until something fails. From level 2 on (KIP-890) partitions are added by being written to, and
//! every end makes the epoch of the next transaction. Which one it is, is looked at between
//! transactions.

mod coordinator;
mod error;

pub use error::TransactionError;

use crate::client::Client;
use crate::consumer::{GroupMetadata, OffsetAndMetadata};
use crate::error::ClientError;
use crate::producer::{Delivery, Enlistment, Identity, Producer, ProducerConfig, ProducerRecord};
use coordinator::Coordinator;
use keld_env::Clock;
use keld_transport::timer;
use keld_types::{TopicPartition, TransactionalId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Settings of transactions, with Kafka's defaults.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// `transactional.id`: names the producer across restarts. Of two that run under one name the
    /// older is fenced.
    pub id: TransactionalId,
    /// `transaction.timeout.ms`: the coordinator aborts what is open for longer.
    pub timeout: Duration,
}

impl TransactionConfig {
    /// Kafka's defaults with this `transactional.id`.
    pub fn new(id: TransactionalId) -> Self {
        Self { id, timeout: Duration::from_secs(60) }
    }
}

/// Sends records in transactions, one after the other.
///
/// ```text
/// producer.begin()?;
/// producer.send(record).await?;                          // as often as it takes
/// producer.send_offsets(&consumer.next_offsets(), &consumer.group_metadata()?).await?;
/// producer.commit().await?;                              // after an `Abortable` error: abort
/// ```
///
/// What is open when it is dropped is aborted by the coordinator when the transaction's timeout has
/// passed, or when the next producer of the name begins; [`close`](Self::close) does it at once.
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    coordinator: Coordinator,
    clock: Arc<dyn Clock>,
    identity: Identity,
    enlistment: Enlistment,
    phase: Phase,
    /// Whether there may be something that the coordinator has to end.
    has_members: AtomicBool,
    /// Whether a coordinator's answer keeps the transaction from being committed.
    has_failed: AtomicBool,
    members: Mutex<Members>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    Idle,
    Open,
    /// The coordinator was asked; whether it has heard is not known.
    Ending(Ending),
    /// Ended, but the next transaction needs another epoch.
    Renewing(Ending),
    Over(TransactionError),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Commit,
    Abort,
}

/// What takes part in the open transaction.
#[derive(Debug, Default)]
struct Members {
    /// Partitions that the coordinator was told of.
    announced: BTreeSet<TopicPartition>,
    /// Why the transaction cannot be committed, unless a record says so.
    failure: Option<TransactionError>,
}

impl TransactionalProducer {
    /// Takes the transactional id over: every other producer of it is fenced, and what it has open
    /// is aborted.
    pub async fn init(
        client: &Client,
        config: ProducerConfig,
        transactions: TransactionConfig,
    ) -> Result<Self, TransactionError> {
        let TransactionConfig { id, timeout } = transactions;
        let producer =
            Producer::of_transactions(client, config, &id).map_err(TransactionError::of_start)?;
        let coordinator = Coordinator::new(client, id, timeout);
        let identity = coordinator.introduce(None).await?;
        Ok(Self {
            producer,
            enlistment: coordinator.enlistment(),
            coordinator,
            clock: Arc::clone(&client.env().clock),
            identity,
            phase: Phase::Idle,
            has_members: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            members: Mutex::default(),
        })
    }

    /// Begins a transaction.
    pub fn begin(&mut self) -> Result<(), TransactionError> {
        match &self.phase {
            Phase::Idle => {}
            Phase::Over(error) => return Err(error.clone()),
            Phase::Open | Phase::Ending(_) | Phase::Renewing(_) => {
                return misuse("the transaction before has to be committed or aborted first");
            }
        }
        *self.members() = Members::default();
        self.has_members.store(false, Ordering::Relaxed);
        self.has_failed.store(false, Ordering::Relaxed);
        self.producer.begin(self.identity, self.enlistment);
        self.phase = Phase::Open;
        Ok(())
    }

    /// Takes a record as [`Producer::send`] does. After an error the transaction cannot be
    /// committed; neither can it after a [`Delivery`] that failed.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, TransactionError> {
        // Records that were not written are the producer's to tell of: nothing is locked for them here.
        if self.phase != Phase::Open || self.has_failed.load(Ordering::Relaxed) {
            self.check_open()?;
        }
        let record = match self.enlistment {
            Enlistment::Written => record,
            Enlistment::Announced => self.announce(record).await?,
        };
        self.has_members.store(true, Ordering::Relaxed);
        let sent = self.producer.send(record).await;
        sent.map_err(|error| self.failed(TransactionError::of_record(error)))
    }

    /// Tells the coordinator where a record goes, before the first one that goes there.
    async fn announce(
        &self,
        mut record: ProducerRecord,
    ) -> Result<ProducerRecord, TransactionError> {
        let partition = self.producer.partition_of(&record).await;
        let partition =
            partition.map_err(|error| self.failed(TransactionError::of_record(error)))?;
        let is_known = self.members().announced.contains(&partition);
        if !is_known {
            let added = self.coordinator.add_partition(self.identity, &partition).await;
            added.map_err(|error| self.failed(error))?;
            self.has_members.store(true, Ordering::Relaxed);
            self.members().announced.insert(partition.clone());
        }
        record.partition = Some(partition.partition);
        Ok(record)
    }

    /// Makes the offsets of a consumer's group part of the transaction: they are committed with it.
    /// Refused when the consumer is no member any more, as others may have read on.
    pub async fn send_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
        group: &GroupMetadata,
    ) -> Result<(), TransactionError> {
        self.check_open()?;
        if offsets.is_empty() {
            return Ok(());
        }
        self.has_members.store(true, Ordering::Relaxed);
        let place = (self.identity, self.enlistment);
        let committed = self.coordinator.commit_offsets(place, offsets, group).await;
        committed.map_err(|error| self.failed(error))
    }

    /// Waits for the records and commits the transaction.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        self.end(Ending::Commit).await
    }

    /// Aborts the transaction. Records that were not sent yet fail.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        self.end(Ending::Abort).await
    }

    /// Aborts what is open, at most for `timeout`, and takes nothing more.
    pub async fn close(mut self, timeout: Duration) -> Result<(), TransactionError> {
        let deadline = self.clock.monotonic() + timeout;
        let clock = Arc::clone(&self.clock);
        let open = match &self.phase {
            Phase::Open => Some(Ending::Abort),
            Phase::Ending(how) | Phase::Renewing(how) => Some(*how),
            Phase::Idle | Phase::Over(_) => None,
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

    async fn end(&mut self, how: Ending) -> Result<(), TransactionError> {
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
            Phase::Over(error) => return Err(error.clone()),
        }
        if self.phase == Phase::Open {
            self.settle(how).await?;
            self.phase = Phase::Ending(how);
        }
        if self.phase == Phase::Ending(how) {
            let needs_epoch = self.tell(how).await?;
            self.phase = if needs_epoch { Phase::Renewing(how) } else { Phase::Idle };
        }
        if self.phase == Phase::Renewing(how) {
            let renewed = self.coordinator.introduce(Some(self.identity)).await;
            self.identity = renewed.map_err(|error| self.over(error))?;
            self.phase = Phase::Idle;
        }
        Ok(())
    }

    /// Waits until no record is under way, and whether the transaction may end like this.
    async fn settle(&mut self, how: Ending) -> Result<(), TransactionError> {
        match how {
            Ending::Commit => self.producer.flush().await,
            Ending::Abort => self.producer.give_up().await,
        }
        match self.failure() {
            Some(error) if how == Ending::Commit || error.is_final() => Err(self.over(error)),
            Some(_) | None => Ok(()),
        }
    }

    /// Has the coordinator end the transaction; gives whether the next one needs another epoch than
    /// there is now.
    async fn tell(&mut self, how: Ending) -> Result<bool, TransactionError> {
        let before = self.identity;
        let has_failed = self.failure().is_some();
        let mut is_unknown = false;
        if self.has_members.load(Ordering::Relaxed) {
            match self.coordinator.end((self.identity, self.enlistment), how).await {
                Ok(next) => self.identity = next.unwrap_or(before),
                Err(error @ TransactionError::Abortable(_)) if how == Ending::Commit => {
                    self.phase = Phase::Open;
                    return Err(self.failed(error));
                }
                // There is nothing to abort, or not as this producer: another epoch settles both.
                Err(TransactionError::Abortable(error)) => {
                    tracing::debug!(%error, "the transaction is not known");
                    is_unknown = true;
                }
                Err(error) => return Err(self.over(error)),
            }
        }
        let enlistment = self.coordinator.enlistment();
        let is_upgraded =
            (self.enlistment, enlistment) == (Enlistment::Announced, Enlistment::Written);
        self.enlistment = enlistment;
        // After a failure nobody knows which sequences the partitions expect.
        Ok(is_unknown || is_upgraded || has_failed && self.identity == before)
    }

    fn check_open(&self) -> Result<(), TransactionError> {
        match &self.phase {
            Phase::Open => self.failure().map_or(Ok(()), Err),
            Phase::Idle => misuse("no transaction is open: begin one"),
            Phase::Ending(_) | Phase::Renewing(_) => misuse("the transaction is ending"),
            Phase::Over(error) => Err(error.clone()),
        }
    }

    /// Why the open transaction cannot be committed.
    fn failure(&self) -> Option<TransactionError> {
        let failure = self.members().failure.clone();
        failure.or_else(|| self.producer.failure().map(TransactionError::of_record))
    }

    /// Notes a failure of the open transaction. What nobody has answered counts as one: it cannot be
    /// committed without what may be missing.
    fn failed(&self, error: TransactionError) -> TransactionError {
        let error = match error {
            TransactionError::Unanswered(error) => TransactionError::Abortable(error),
            error => error,
        };
        self.members().failure.get_or_insert_with(|| error.clone());
        self.has_failed.store(true, Ordering::Relaxed);
        error
    }

    /// Notes that the producer is of no more use, if the error says so.
    fn over(&mut self, error: TransactionError) -> TransactionError {
        if error.is_final() {
            self.phase = Phase::Over(error.clone());
        }
        error
    }

    fn members(&self) -> MutexGuard<'_, Members> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn misuse<T>(what: &str) -> Result<T, TransactionError> {
    Err(TransactionError::Misuse(what.to_owned()))
}
