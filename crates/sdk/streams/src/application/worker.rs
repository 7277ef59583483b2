//! A processing thread: consumes records, runs tasks, produces output and commits it atomically.
//!
//! ```text
//! assigned --> restoring --> running --> revoked: committed first, then dropped
//!                  ^            |
//!                  |            +-- commit fails: roll back and reprocess from the last commit
//!                  +-- producer or membership lost: restart the worker
//! ```

mod commit;
mod input;
mod seat;

use super::ApplicationError;
use super::layout::TaskId;
use super::process::{Process, Question};
use super::restore::{Copy, Restored};
use crate::plan::Topic;
use crate::state::{Counts, StateError, StoreId};
use crate::task::Task;
use commit::Transaction;
use input::{Input, Inputs};
use keld_client::{
    Admin, Client, ClientError, Consumer, ConsumerRecord, OffsetSpec, ProducerConfig,
    TransactionConfig, TransactionError, TransactionalProducer,
};
use keld_env::Monotonic;
use keld_transport::timer;
use keld_types::{ErrorCode, IsolationLevel, Offset, TopicName, TopicPartition, TransactionalId};
use seat::Seat;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The poll timeout of an idle worker.
const PATIENCE: Duration = Duration::from_millis(100);
/// The poll timeout while tasks are restoring or waiting for a slower input.
const IMPATIENCE: Duration = Duration::from_millis(10);
/// How often consumed records are deleted from repartition topics, as in Kafka Streams.
const PURGE_INTERVAL: Duration = Duration::from_secs(30);
/// How often state is snapshotted to disk, which shortens the restore after a restart.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// How often the first thread checks that the application's topics still exist.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of each shutdown step.
const CLOSE_MAX: Duration = Duration::from_secs(10);
/// The records processed before yielding to the sender and heartbeat tasks.
const TURN_RECORDS: usize = 256;
/// The longest time between yields, checked every `FEW_RECORDS` records.
const TURN_MAX: Duration = Duration::from_secs(1);
const FEW_RECORDS: usize = 8;
/// The consecutive aborted transactions after which the application fails.
const ABORTS_MAX: u32 = 30;

/// A worker failure, classified by how to recover.
#[derive(Debug)]
enum Trouble {
    /// Abort the transaction and reprocess from the last commit.
    Again(String),
    /// Local state is uncertain: restart the worker as a new member.
    Anew(String),
    /// The group has members with another topology. Restart until their sessions could have
    /// expired.
    Refused(String),
    /// The on-disk state is corrupt: discard it and restart the worker.
    Damaged(String),
    /// Unrecoverable: stop the application.
    Over(ApplicationError),
}

impl Trouble {
    /// Escalates a retry to a worker restart.
    fn anew(self) -> Self {
        match self {
            Self::Again(reason) => Self::Anew(reason),
            other => other,
        }
    }
}

impl From<TransactionError> for Trouble {
    fn from(error: TransactionError) -> Self {
        match error {
            TransactionError::Abortable(error) => Self::Again(error.to_string()),
            TransactionError::Fenced(error) | TransactionError::Unanswered(error) => {
                Self::Anew(error.to_string())
            }
            // The coordinator ended the transaction, but failed over before it could respond.
            TransactionError::Fatal(error)
                if error.code() == Some(ErrorCode::INVALID_TXN_STATE) =>
            {
                Self::Anew(error.to_string())
            }
            error => Self::Over(error.into()),
        }
    }
}

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Self {
        match error.code() {
            Some(ErrorCode::INCONSISTENT_GROUP_PROTOCOL) => Self::Refused(error.to_string()),
            _ if error.is_retriable() => Self::Anew(error.to_string()),
            _ => Self::Over(error.into()),
        }
    }
}

impl From<StateError> for Trouble {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Disk { .. } => Self::Damaged(error.to_string()),
            StateError::Type { .. } => Self::Over(error.into()),
            StateError::Elsewhere(_) => Self::Again(error.to_string()),
        }
    }
}

/// An active task assigned to this thread.
#[derive(Debug)]
struct Work {
    inputs: Inputs,
    phase: Phase,
    /// The changelog topic ID and next offset of each store.
    logs: BTreeMap<StoreId, ([u8; 16], Offset)>,
}

#[derive(Debug)]
enum Phase {
    Restoring(oneshot::Receiver<Result<Restored, ApplicationError>>),
    /// Holds the task's counts as last added to the process totals.
    Running(Box<Task>, Counts),
}

impl Work {
    fn is_within(&self, assigned: &BTreeSet<TopicPartition>) -> bool {
        self.inputs.partitions().all(|partition| assigned.contains(partition))
    }

    fn task(&mut self) -> Option<&mut Task> {
        match &mut self.phase {
            Phase::Running(task, _) => Some(task),
            Phase::Restoring(_) => None,
        }
    }
}

/// A handle to a running standby task. Dropping it stops the standby.
#[derive(Debug)]
struct Copying {
    wanted: oneshot::Sender<()>,
    ended: oneshot::Receiver<Result<Option<Copy>, ApplicationError>>,
}

/// A processing thread with its consumer, transactional producer and tasks.
pub(super) struct Worker {
    process: Arc<Process>,
    thread: usize,
    client: Client,
    consumer: Consumer,
    transaction: Transaction,
    seat: Seat,
    commit_at: Monotonic,
    purge_at: Monotonic,
    save_at: Monotonic,
    look_at: Monotonic,
    /// A topic that was missing at the last check.
    missing: Option<TopicName>,
    works: BTreeMap<TaskId, Work>,
    copies: BTreeMap<TaskId, Copying>,
    /// Transactions aborted since the last successful commit.
    aborts: u32,
}

impl Worker {
    /// Runs the worker, restarting it after recoverable failures, until shutdown or a fatal error.
    pub(super) async fn run(process: Arc<Process>, thread: usize) -> Result<(), ApplicationError> {
        let mut are_globals_there = process.are_globals_there.subscribe();
        // The process owns the sender and outlives this call.
        are_globals_there.wait_for(|are_there| *are_there).await.ok();
        let clock = Arc::clone(&process.env.clock);
        let mut refused_since = None;
        loop {
            let mut damaged = Vec::new();
            let trouble = match Self::begin(&process, thread).await {
                Ok(mut worker) => match worker.work().await {
                    Ok(()) => return worker.leave().await,
                    Err(Trouble::Over(error)) => return Err(error),
                    Err(trouble) => {
                        if let Trouble::Damaged(_) = trouble {
                            damaged = std::mem::take(&mut worker.works).into_keys().collect();
                        }
                        // Aborts the open transaction immediately if the coordinator is reachable.
                        worker.leave().await.ok();
                        trouble
                    }
                },
                Err(trouble) => trouble,
            };
            let is_refused = matches!(trouble, Trouble::Refused(_));
            let reason = match trouble {
                Trouble::Over(error) => return Err(error),
                Trouble::Again(reason)
                | Trouble::Anew(reason)
                | Trouble::Refused(reason)
                | Trouble::Damaged(reason) => reason,
            };
            process.set_home(thread, std::iter::empty());
            if process.is_stopping() {
                return Ok(());
            }
            // The members with another topology may be dead, with sessions that have not expired
            // yet.
            let now = clock.monotonic();
            refused_since = refused_since.filter(|_| is_refused).or(is_refused.then_some(now));
            let patience = process.settings.session_timeout + CLOSE_MAX;
            if refused_since.is_some_and(|since| now.saturating_sub(since) > patience) {
                return Err(ApplicationError::Topics(format!(
                    "another topology runs under this application id: choose another id, or stop those \
                     programs ({reason})"
                )));
            }
            process.discard(&damaged)?;
            tracing::warn!(reason, "a thread of the application begins anew");
            timer::sleep(&*clock, process.settings.client.retry_backoff).await;
        }
    }

    async fn begin(process: &Arc<Process>, thread: usize) -> Result<Self, Trouble> {
        let (env, settings) = (&process.env, &process.settings);
        let client = Client::connect(env.clone(), settings.client.clone()).await?;
        let id = format!("{}-{}", settings.application, env.random.uuid());
        let mut transactions = TransactionConfig::new(TransactionalId::new(id));
        transactions.timeout = settings.transaction_timeout;
        let config = ProducerConfig {
            batch_bytes: 64 << 10,
            create_topics: false,
            ..ProducerConfig::default()
        };
        let producer = TransactionalProducer::init(&client, config, transactions).await?;
        let (consumer, seat) = seat::take(process, &client, thread)?;
        let now = env.clock.monotonic();
        Ok(Self {
            process: Arc::clone(process),
            thread,
            client,
            consumer,
            transaction: Transaction::new(producer),
            seat,
            commit_at: now,
            purge_at: now + PURGE_INTERVAL,
            save_at: now + SAVE_INTERVAL,
            look_at: now + LOOK_INTERVAL,
            missing: None,
            works: BTreeMap::new(),
            copies: BTreeMap::new(),
            aborts: 0,
        })
    }

    async fn leave(self) -> Result<(), ApplicationError> {
        let closed = self.transaction.producer.close(CLOSE_MAX).await;
        if let Seat::Streams(member) = self.seat {
            let clock = &*self.process.env.clock;
            let deadline = clock.monotonic() + CLOSE_MAX;
            let left = timer::until(clock, deadline, member.leave()).await;
            left.unwrap_or(Ok(()))?;
        }
        self.consumer.close(CLOSE_MAX).await?;
        Ok(closed?)
    }

    async fn work(&mut self) -> Result<(), Trouble> {
        loop {
            match self.turn().await {
                Ok(false) => {}
                Ok(true) => return Ok(()),
                Err(Trouble::Again(reason)) => {
                    tracing::info!(reason, "a transaction is aborted and done again");
                    self.aborts += 1;
                    if self.aborts > ABORTS_MAX {
                        return Err(Trouble::Over(ApplicationError::Stuck(reason)));
                    }
                    self.roll_back().await?;
                    let settings = &self.process.settings.client;
                    let pause = settings.retry_backoff * self.aborts.saturating_sub(1).min(10);
                    timer::sleep(&*self.process.env.clock, pause).await;
                }
                Err(trouble) => return Err(trouble),
            }
        }
    }

    /// Runs one iteration of poll, process and commit. Returns `true` on shutdown.
    async fn turn(&mut self) -> Result<bool, Trouble> {
        if self.process.is_stopping() {
            self.commit().await?;
            self.save(|_| true).await?;
            return Ok(true);
        }
        let clock = Arc::clone(&self.process.env.clock);
        let now = clock.monotonic();
        if self.thread == 0 && now >= self.look_at {
            self.look_at = now + LOOK_INTERVAL;
            self.find_topics().await?;
        }
        let is_idle = self
            .works
            .values()
            .all(|work| matches!(work.phase, Phase::Running(..)) && work.inputs.is_empty());
        let patience = if is_idle { PATIENCE } else { IMPATIENCE };
        let patience = patience.min(self.commit_at.saturating_sub(now).max(IMPATIENCE));
        let records = tokio::select! {
            biased;
            records = self.consumer.poll(patience) => records?,
            () = self.process.call(self.thread) => Vec::new(),
        };
        // First to those who are there already: what is committed is where the consumer is.
        let records = self.sort_in(records);
        self.keep_share(&records).await?;
        self.sort_in(records);
        self.keep_pace()?;
        self.take_restored()?;
        self.answer();
        self.process_records().await?;
        if clock.monotonic() >= self.commit_at {
            self.commit().await?;
            self.purge();
            self.keep_memory().await?;
        }
        Ok(false)
    }

    /// Fails the application if one of its topics was deleted, instead of stalling silently.
    async fn find_topics(&mut self) -> Result<(), Trouble> {
        let layout = &self.process.layout;
        // After a failed refresh, check again at the next interval.
        let Ok(known) = self.client.refresh_topics(layout.outside(), false).await else {
            return Ok(());
        };
        let is_gone = |name: &TopicName| {
            let refused = known.refused.get(name);
            refused.is_some_and(|error| error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        };
        let missing = layout.outside().find(is_gone);
        // Require two misses in a row: a broker that has just started may not know all topics.
        if missing.is_some() && missing == self.missing {
            let name = missing.as_ref().map_or("", TopicName::as_str);
            return Err(Trouble::Over(ApplicationError::Topics(format!(
                "topic {name} is gone, which the application reads or writes: make it again, then start \
                 the application"
            ))));
        }
        self.missing = missing;
        Ok(())
    }

    /// Queues records for their tasks and returns those that belong to no task.
    fn sort_in(&mut self, records: Vec<ConsumerRecord>) -> Vec<ConsumerRecord> {
        let mut left = Vec::new();
        let mut records = records.into_iter().peekable();
        while let Some(first) = records.next() {
            let partition = first.partition.clone();
            let mut works = self.works.values_mut();
            let mut input = works.find_map(|work| work.inputs.get_mut(&partition));
            let mut next = Some(first);
            while let Some(record) = next {
                match &mut input {
                    Some(input) => input.push(record),
                    None => left.push(record),
                }
                next = records.next_if(|next| next.partition == partition);
            }
        }
        left
    }

    /// Pauses partitions with too many queued records, and resumes those that have drained.
    fn keep_pace(&mut self) -> Result<(), Trouble> {
        for work in self.works.values_mut().filter(|work| matches!(work.phase, Phase::Running(..)))
        {
            let (paused, resumed) = work.inputs.pauses();
            self.consumer.pause(&paused)?;
            self.consumer.resume(&resumed)?;
        }
        Ok(())
    }

    async fn begin_task(
        &mut self,
        at: TaskId,
        partitions: Vec<(Topic, TopicPartition)>,
        records: &[ConsumerRecord],
    ) -> Result<(), Trouble> {
        let mut starts = BTreeMap::new();
        let mut inputs = Inputs::default();
        for (topic, partition) in partitions {
            // The committed offset, which is known only once no open transaction can change it.
            let first = records.iter().find(|record| record.partition == partition);
            let start = match first {
                Some(first) => first.offset,
                None => self.consumer.position(&partition).await?,
            };
            starts.insert(topic.clone(), start);
            let readers = self.process.layout.plan.readers_of(&topic);
            inputs.add(Input::new((topic, partition), readers, start));
        }
        if inputs.partitions().count() > 1 {
            let wanted = inputs.partitions().map(|it| (it.clone(), OffsetSpec::Latest)).collect();
            let admin = Admin::new(self.client.clone());
            for (partition, listed) in
                admin.list_offsets(&wanted, IsolationLevel::ReadCommitted).await?
            {
                if let (Some(input), Ok(listed)) = (inputs.get_mut(&partition), listed) {
                    input.wait_until(listed.offset);
                }
            }
        }
        let partitions: Vec<TopicPartition> = inputs.partitions().cloned().collect();
        self.consumer.pause(&partitions)?;
        let (mut done, restored) = oneshot::channel();
        let (client, process) = (self.client.clone(), Arc::clone(&self.process));
        let copying = self.copies.remove(&at);
        let restore = async move {
            let copy = match copying {
                // If the standby has already ended, start a new restore.
                Some(Copying { wanted, ended }) => match wanted.send(()) {
                    Ok(()) => ended.await.ok().transpose()?.flatten(),
                    Err(()) => None,
                },
                None => None,
            };
            let copy = match copy {
                Some(copy) => copy,
                None => Copy::begin(process, client, at).await?,
            };
            copy.finish(&starts).await
        };
        let task = async move {
            let restored = tokio::select! {
                biased;
                // The worker has dropped the task.
                () = done.closed() => return,
                restored = restore => restored,
            };
            drop(done.send(restored));
        };
        self.process.env.spawn.spawn("streams restore", Box::pin(task));
        let phase = Phase::Restoring(restored);
        self.works.insert(at, Work { inputs, phase, logs: BTreeMap::new() });
        Ok(())
    }

    /// Starts a standby for a task that is active elsewhere.
    fn begin_copy(&mut self, at: TaskId) {
        let (wanted, is_wanted) = oneshot::channel();
        let (done, ended) = oneshot::channel();
        let (client, process) = (self.client.clone(), Arc::clone(&self.process));
        let copy = async move { Copy::begin(process, client, at).await?.wait(is_wanted).await };
        let task = async move {
            let copied = copy.await;
            if let Err(error) = &copied {
                tracing::warn!(%error, "a copy of a task's state ended");
            }
            drop(done.send(copied));
        };
        self.process.env.spawn.spawn("streams copy", Box::pin(task));
        self.copies.insert(at, Copying { wanted, ended });
    }

    /// Starts the tasks whose restore has finished.
    fn take_restored(&mut self) -> Result<(), Trouble> {
        for work in self.works.values_mut() {
            let Phase::Restoring(restored) = &mut work.phase else { continue };
            let Restored { task, logs } = match restored.try_recv() {
                Ok(Ok(restored)) => restored,
                Ok(Err(ApplicationError::Client(error))) => return Err(error.into()),
                Ok(Err(ApplicationError::Stuck(reason))) => return Err(Trouble::Anew(reason)),
                Ok(Err(error)) => return Err(Trouble::Over(error)),
                Err(oneshot::error::TryRecvError::Empty) => continue,
                Err(oneshot::error::TryRecvError::Closed) => {
                    return Err(Trouble::Over(ApplicationError::Panic));
                }
            };
            let partitions: Vec<TopicPartition> = work.inputs.partitions().cloned().collect();
            self.consumer.resume(&partitions)?;
            work.logs = logs;
            work.phase = Phase::Running(Box::new(task), Counts::default());
        }
        Ok(())
    }

    /// Lets each running task process its queued records.
    async fn process_records(&mut self) -> Result<(), Trouble> {
        let wall_ms = self.process.env.clock.wall_ms();
        let positions = self.consumer.next_offsets();
        let clock = Arc::clone(&self.process.env.clock);
        let (mut left, mut until) = (TURN_RECORDS, clock.monotonic() + TURN_MAX);
        for work in self.works.values_mut() {
            let Phase::Running(task, _) = &mut work.phase else { continue };
            work.inputs.see(|partition| positions.get(partition).map(|it| it.offset));
            loop {
                let next = work.inputs.next();
                let is_last = next.is_none();
                if let Some((readers, source)) = next {
                    task.process(readers, source, wall_ms)?;
                }
                task.punctuate(wall_ms)?;
                self.transaction.send(&self.process.layout, task.written()).await?;
                left -= 1;
                let is_long = left.is_multiple_of(FEW_RECORDS) && clock.monotonic() >= until;
                if left == 0 || is_long {
                    tokio::task::yield_now().await;
                    (left, until) = (TURN_RECORDS, clock.monotonic() + TURN_MAX);
                }
                if is_last {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Serves pending queries from the last committed state.
    fn answer(&mut self) {
        for Question { task, store, wanted, answer } in self.process.take_questions(self.thread) {
            let task = self.works.get_mut(&task).and_then(Work::task);
            let found = task.and_then(|task| {
                let found = wanted.find_in(task.state_mut().store_mut(store));
                found.inspect_err(|error| tracing::warn!(%error, "a question is not answered")).ok()
            });
            // The caller may have timed out.
            answer.send(found).ok();
        }
    }
}
