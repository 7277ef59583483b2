//! A processing thread: consumes records, runs tasks, produces output and commits it atomically.
//!
//! ```text
//! assigned --> restoring --> running --> revoked: committed first, then dropped
//!                  ^            |
//!                  |            +-- commit fails: roll back and reprocess from the last commit
//!                  +-- producer or membership lost: restart the worker
//! ```

mod awaited_writers;
mod boundaries;
mod changelog_trim;
mod commit;
mod committed_metadata;
mod idle;
mod input_order;
mod input_partitions;
mod late_inputs;
mod membership;
mod partitioner_check;
mod retention_markers;
mod rewinds;
mod upstream_wait;
mod watermarks;

use super::idleness::IDLE_AFTER;
use super::instance_state::{Process, StateQuery};
use super::offset_metadata::OffsetMetadata;
use super::restore::{Restored, Restorer};
use super::topic_layout::TaskId;
use super::{ApplicationError, Event, Guarantee, pattern_inputs, resume_check};
use crate::task::Task;
use crate::task_state::{Counts, StateError, StoreId};
use crate::topology_graph::{EXTRACTION_FAILED, Topic};
use awaited_writers::AwaitedWriters;
use boundaries::Stepper;
use commit::Transaction;
use input_order::PendingEnds;
use input_partitions::{Input, Inputs};
use keld_client::{
    Client, ClientError, Consumer, ConsumerRecord, Producer, ProducerConfig, TransactionConfig,
    TransactionError, TransactionalProducer,
};
use keld_env::Monotonic;
use keld_transport::timer;
use keld_types::{ErrorCode, Offset, TopicId, TopicName, TopicPartition, TransactionalId};
use membership::Membership;
use partitioner_check::{KeySample, PartitionerCheck};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use watermarks::{EndOffsetLookup, TaskWatermark};

/// The poll timeout of an idle worker.
const IDLE_POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a worker thread's consumer poll waits while stream tasks are restoring state or waiting
/// for records from a slower input partition.
const BUSY_POLL_TIMEOUT: Duration = Duration::from_millis(10);
/// How often consumed records are deleted from repartition topics, as in Kafka Streams.
const PURGE_INTERVAL: Duration = Duration::from_secs(30);
/// How often state is snapshotted to disk, which shortens the restore after a restart.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// The interval between checks that the application's topics are unchanged. Only one worker thread of
/// each process runs the check.
const TOPIC_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of each step in shutting down a worker thread.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of records that a worker processes before it yields to the producer's sender task and
/// the heartbeat task.
const TURN_RECORDS: usize = 256;
/// The longest that a worker processes records without yielding to other async tasks. The worker
/// checks the clock once per `FEW_RECORDS` records.
const TURN_MAX: Duration = Duration::from_secs(1);
const FEW_RECORDS: usize = 8;
/// The number of consecutive aborted transactions after which the application fails.
const ABORTS_MAX: u32 = 30;

/// An error in a stream processing thread. The variant says how the thread recovers.
#[derive(Debug)]
enum WorkerError {
    /// The worker thread must abort its transaction and process the records again from the last
    /// commit.
    Retry(String),
    /// The worker thread's local state may be inconsistent, so the worker must restart and rejoin
    /// the group as a new member.
    Restart(String),
    /// The group coordinator rejected the worker thread, because the group's other members run a
    /// different topology. Those members may be dead instances of an older version, so the worker
    /// retries for long enough that their sessions time out.
    Refused(String),
    /// The on-disk state is corrupt: discard it and restart the worker.
    CorruptState(String),
    /// The worker thread cannot recover from the error, so the whole application must stop.
    Fatal(ApplicationError),
}

impl WorkerError {
    /// Converts `WorkerError::Retry`, which retries the transaction, into `WorkerError::Restart`,
    /// which restarts the worker. Other errors are unchanged.
    fn into_restart(self) -> Self {
        match self {
            Self::Retry(reason) => Self::Restart(reason),
            other => other,
        }
    }
}

impl From<TransactionError> for WorkerError {
    fn from(error: TransactionError) -> Self {
        match error {
            TransactionError::Abortable(error) => Self::Retry(error.to_string()),
            TransactionError::Fenced(error) | TransactionError::Unanswered(error) => {
                Self::Restart(error.to_string())
            }
            // The coordinator ended the transaction, but failed over before it could respond.
            TransactionError::Fatal(error)
                if error.code() == Some(ErrorCode::INVALID_TXN_STATE) =>
            {
                Self::Restart(error.to_string())
            }
            error => Self::Fatal(error.into()),
        }
    }
}

impl From<ClientError> for WorkerError {
    fn from(error: ClientError) -> Self {
        match error.code() {
            Some(ErrorCode::INCONSISTENT_GROUP_PROTOCOL) => Self::Refused(error.to_string()),
            _ if error.is_retriable() => Self::Restart(error.to_string()),
            _ => Self::Fatal(error.into()),
        }
    }
}

impl From<ApplicationError> for WorkerError {
    fn from(error: ApplicationError) -> Self {
        match error {
            ApplicationError::Client(error) => error.into(),
            error => Self::Fatal(error),
        }
    }
}

impl From<StateError> for WorkerError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Disk { .. } => Self::CorruptState(error.to_string()),
            StateError::Type { .. } | StateError::Stopped(_) => Self::Fatal(error.into()),
            StateError::Elsewhere(_) => Self::Retry(error.to_string()),
        }
    }
}

/// An active task assigned to this thread.
#[derive(Debug)]
struct ActiveTask {
    inputs: Inputs,
    phase: Phase,
    /// For each of the task's state stores, the ID of its changelog topic and the first changelog
    /// offset that the store does not contain yet.
    logs: BTreeMap<StoreId, ([u8; 16], Offset)>,
    /// `None` unless the topology uses watermarks.
    watermark: Option<TaskWatermark>,
    /// The committed metadata of the input partitions that have an offset.
    metadata: BTreeMap<TopicPartition, OffsetMetadata>,
}

#[derive(Debug)]
enum Phase {
    Restoring(oneshot::Receiver<Result<Restored, ApplicationError>>),
    /// The stream task is processing records. `Counts` is a copy of the task's record counters from
    /// when they were last added to the process's metrics.
    Running(Box<Task>, Counts),
}

impl ActiveTask {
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
struct Standby {
    wanted: oneshot::Sender<()>,
    ended: oneshot::Receiver<Result<Option<Restorer>, ApplicationError>>,
}

/// A processing thread with its consumer, transactional producer and tasks.
pub(super) struct Worker {
    process: Arc<Process>,
    thread: usize,
    client: Client,
    consumer: Consumer,
    transaction: Transaction,
    membership: Membership,
    commit_at: Monotonic,
    /// The latest time to which a backlog postpones the next commit.
    backlog_commit_at: Monotonic,
    /// The time at which the closing of many windows pauses for a commit, so that the transaction
    /// does not time out.
    commit_deadline: Monotonic,
    purge_at: Monotonic,
    trim_at: Monotonic,
    save_at: Monotonic,
    topic_check_at: Monotonic,
    /// The earliest time at which the worker of an application with a host sleeps.
    idle_at: Monotonic,
    /// The positions at which the input watcher last woke this worker.
    woken_positions: BTreeMap<TopicPartition, Offset>,
    /// A topic of the application that was missing from the cluster at the last periodic check. If
    /// the next check misses the same topic, the application fails.
    missing: Option<TopicName>,
    tasks: BTreeMap<TaskId, ActiveTask>,
    standbys: BTreeMap<TaskId, Standby>,
    /// The number of transactions that the worker has aborted since its last successful commit.
    aborts: u32,
    end_offset_lookup: EndOffsetLookup,
    pending_ends: Option<PendingEnds>,
    /// The running waits for the writers of a repartition topic.
    upstream_waits: BTreeMap<TopicName, PendingEnds>,
    writers: AwaitedWriters,
    /// `None` unless the topology commits at boundaries.
    stepper: Option<Stepper>,
    /// The partitions for which this worker has committed a receipt, with the topic ID in it.
    receipts: BTreeMap<TopicPartition, TopicId>,
    key_samples: BTreeMap<TopicName, KeySample>,
}

impl Worker {
    /// Runs the worker, restarting it after recoverable failures, until shutdown or a fatal error.
    pub(super) async fn run(process: Arc<Process>, thread: usize) -> Result<(), ApplicationError> {
        let mut are_globals_loaded = process.are_globals_loaded.subscribe();
        // The process owns the sender and outlives this call.
        are_globals_loaded.wait_for(|are_there| *are_there).await.ok();
        let clock = Arc::clone(&process.env.clock);
        let mut refused_since = None;
        loop {
            let mut damaged = Vec::new();
            let trouble = match Self::begin(&process, thread).await {
                Ok(mut worker) => match worker.work().await {
                    Ok(()) => return worker.leave().await,
                    Err(WorkerError::Fatal(
                        error @ (ApplicationError::PartitionsAdded { .. }
                        | ApplicationError::TopicAdded { .. }
                        | ApplicationError::CannotResume { .. }
                        | ApplicationError::Stopped(_)),
                    )) => {
                        // The next start need not wait for this member's session to time out.
                        worker.leave().await.ok();
                        return Err(error);
                    }
                    // Offsets can be reset only while the group has no members.
                    Err(WorkerError::Fatal(ApplicationError::Client(error)))
                        if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) =>
                    {
                        worker.leave().await.ok();
                        return Err(error.into());
                    }
                    Err(WorkerError::Fatal(error)) => return Err(error),
                    Err(trouble) => {
                        if let WorkerError::CorruptState(_) = trouble {
                            damaged = std::mem::take(&mut worker.tasks).into_keys().collect();
                        }
                        // Aborts the open transaction immediately if the coordinator is reachable.
                        worker.leave().await.ok();
                        trouble
                    }
                },
                Err(trouble) => trouble,
            };
            let is_refused = matches!(trouble, WorkerError::Refused(_));
            let reason = match trouble {
                WorkerError::Fatal(error) => return Err(error),
                WorkerError::Retry(reason)
                | WorkerError::Restart(reason)
                | WorkerError::Refused(reason)
                | WorkerError::CorruptState(reason) => reason,
            };
            process.set_tasks(thread, std::iter::empty());
            if process.is_stopping() {
                return Ok(());
            }
            // The members with another topology may be dead, with sessions that have not expired
            // yet.
            let now = clock.monotonic();
            refused_since = refused_since.filter(|_| is_refused).or(is_refused.then_some(now));
            let timeout = process.settings.session_timeout + CLOSE_TIMEOUT;
            if refused_since.is_some_and(|since| now.saturating_sub(since) > timeout) {
                return Err(ApplicationError::Topics(format!(
                    "a different topology uses this application ID: choose another ID, stop its \
                     instances, or name the new stores in `Topology::added_store` ({reason})"
                )));
            }
            process.discard(&damaged)?;
            tracing::warn!(reason, "restarting a processing thread");
            timer::sleep(&*clock, process.settings.client.retry_backoff).await;
        }
    }

    async fn begin(process: &Arc<Process>, thread: usize) -> Result<Self, WorkerError> {
        let (env, settings) = (&process.env, &process.settings);
        let mut client = Client::connect(env.clone(), settings.client.clone()).await?;
        if let Some(host) = &settings.host {
            let shared = host.heartbeat_client();
            client = client.with_heartbeats_through(shared).with_heartbeats_on(shared.env());
        }
        resume_check::run(&client, &process.layout, settings).await?;
        process.outages.observe(&client.metadata(), env.clock.monotonic());

        let id = format!("{}-{}", settings.application, env.random.uuid());
        let mut transactions = TransactionConfig::new(TransactionalId::new(id));
        transactions.timeout = settings.transaction_timeout;
        let defaults = ProducerConfig::default();
        let config = ProducerConfig {
            compression: settings.compression.into(),
            linger: settings.linger,
            batch_bytes: settings.batch_bytes,
            request_bytes_max: settings.batch_bytes_max(),
            buffer_bytes: defaults.buffer_bytes.max(settings.batch_bytes_max()),
            create_topics: false,
            ..defaults
        };
        let immediate = match settings.guarantee {
            Guarantee::ExactlyOnce => None,
            Guarantee::AtLeastOnce => Some(Producer::new(&client, config.clone())?),
        };
        let producer = TransactionalProducer::init(&client, config, transactions).await?;
        membership::remove_outdated_self(process, &client, thread).await?;
        let (consumer, membership) = membership::take(process, &client, thread)?;
        let now = env.clock.monotonic();
        Ok(Self {
            process: Arc::clone(process),
            thread,
            transaction: Transaction::new(
                producer,
                immediate,
                client.clone(),
                &settings.application,
            ),
            client,
            consumer,
            membership,
            commit_at: now,
            backlog_commit_at: now,
            commit_deadline: now,
            purge_at: now + PURGE_INTERVAL,
            trim_at: now,
            save_at: now + SAVE_INTERVAL,
            topic_check_at: now + TOPIC_CHECK_INTERVAL,
            idle_at: now + IDLE_AFTER,
            woken_positions: BTreeMap::new(),
            missing: None,
            tasks: BTreeMap::new(),
            standbys: BTreeMap::new(),
            aborts: 0,
            end_offset_lookup: EndOffsetLookup::Due(now),
            pending_ends: None,
            upstream_waits: BTreeMap::new(),
            writers: AwaitedWriters::default(),
            stepper: Stepper::new(process),
            receipts: BTreeMap::new(),
            key_samples: BTreeMap::new(),
        })
    }

    async fn leave(self) -> Result<(), ApplicationError> {
        if let Some(immediate) = self.transaction.immediate {
            // Records that fail here are not committed, so the task's next owner repeats them.
            immediate.close(CLOSE_TIMEOUT).await.ok();
        }
        let closed = self.transaction.producer.close(CLOSE_TIMEOUT).await;
        if let Membership::Streams(member) = self.membership {
            let clock = &*self.process.env.clock;
            let deadline = clock.monotonic() + CLOSE_TIMEOUT;
            let left = timer::until(clock, deadline, member.leave()).await;
            left.unwrap_or(Ok(()))?;
        }
        self.consumer.close(CLOSE_TIMEOUT).await?;
        Ok(closed?)
    }

    async fn work(&mut self) -> Result<(), WorkerError> {
        loop {
            match self.turn().await {
                Ok(false) => {}
                Ok(true) => return Ok(()),
                Err(WorkerError::Retry(reason)) => {
                    tracing::info!(reason, "aborting and retrying a transaction");
                    self.aborts += 1;
                    if self.aborts > ABORTS_MAX {
                        return Err(WorkerError::Fatal(ApplicationError::Stuck(reason)));
                    }
                    self.roll_back().await?;
                    self.note_work();
                    let settings = &self.process.settings.client;
                    let pause = settings.retry_backoff * self.aborts.saturating_sub(1).min(10);
                    timer::sleep(&*self.process.env.clock, pause).await;
                }
                Err(trouble) => return Err(trouble),
            }
        }
    }

    /// Runs one iteration of poll, process and commit. Returns `true` on shutdown.
    async fn turn(&mut self) -> Result<bool, WorkerError> {
        if self.process.is_stopping() {
            self.commit().await?;
            self.save(|_| true).await?;
            return Ok(true);
        }
        let clock = Arc::clone(&self.process.env.clock);
        let now = clock.monotonic();
        if self.thread == 0 && now >= self.topic_check_at {
            self.topic_check_at = now + TOPIC_CHECK_INTERVAL;
            self.find_topics().await?;
            self.process.outages.note_wait(now, clock.monotonic());
        }
        let is_idle = self
            .tasks
            .values()
            .all(|work| matches!(work.phase, Phase::Running(..)) && work.inputs.is_empty());
        let timeout = if is_idle { IDLE_POLL_TIMEOUT } else { BUSY_POLL_TIMEOUT };
        let timeout = timeout.min(self.commit_at.saturating_sub(now).max(BUSY_POLL_TIMEOUT));
        let polled = tokio::select! {
            biased;
            records = self.consumer.poll(timeout) => records,
            () = self.process.call(self.thread) => Ok(Vec::new()),
        };
        let records = match polled {
            Ok(records) => records,
            Err(error) => return Err(self.poll_failure(error).await),
        };
        let has_records = !records.is_empty();
        self.apply_rewinds()?;
        // Queue records for existing tasks before applying the assignment, because a commit uses
        // the consumer's position. A worker with boundaries drops its tasks without a commit.
        let records = if self.stepper.is_some() { records } else { self.enqueue_records(records) };
        self.apply_assignment(&records).await?;
        self.enqueue_records(records);
        self.compare_partitioners().await?;
        self.apply_backpressure()?;
        if self.tasks.values().any(|work| matches!(work.phase, Phase::Restoring(_))) {
            self.note_work();
        }
        self.take_restored()?;
        self.answer();
        if self.stepper.is_some() {
            Box::pin(self.run_steps()).await?;
        } else {
            self.process_records().await?;
            if self.look_up_input_ends().await {
                self.process_records().await?;
            }
            if self.await_upstream() {
                self.process_records().await?;
            }
        }
        if self.is_commit_due(has_records) {
            let began = clock.monotonic();
            let committed = self.commit().await;
            self.process.outages.note_wait(began, clock.monotonic());
            committed?;
            self.schedule_backlog_commit();
            self.purge();
            self.trim_changelogs();
            self.enforce_memory_budget().await?;
            self.report_watermark_needs();
            self.sleep_if_idle().await?;
        }
        Ok(false)
    }

    /// Fails the application if one of its topics was deleted or an input has grown, instead of
    /// stalling or skipping records silently.
    async fn find_topics(&mut self) -> Result<(), WorkerError> {
        let layout = &self.process.layout;
        // After a failed refresh, check again at the next interval.
        let Ok(known) = self.client.refresh_topics(layout.outside(), false).await else {
            return Ok(());
        };
        layout.check_growth(&known).map_err(WorkerError::Fatal)?;
        self.process.outages.observe(&known, self.process.env.clock.monotonic());
        let checked = pattern_inputs::check(&self.client, &layout.plan, &self.process.settings);
        checked.await.map_err(WorkerError::Fatal)?;

        let is_gone = |name: &TopicName| {
            let refused = known.refused.get(name);
            refused.is_some_and(|error| error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        };
        let missing = layout.outside().find(is_gone);
        // Require two misses in a row: a broker that has just started may not know all topics.
        if missing.is_some() && missing == self.missing {
            let name = missing.as_ref().map_or("", TopicName::as_str);
            return Err(WorkerError::Fatal(ApplicationError::Topics(format!(
                "topic {name} was deleted, but the topology uses it: recreate it, then restart \
                 the application"
            ))));
        }
        self.missing = missing;
        Ok(())
    }

    /// Queues each consumed record for the stream task that reads its partition. Returns the
    /// records for which this worker has no task.
    fn enqueue_records(&mut self, records: Vec<ConsumerRecord>) -> Vec<ConsumerRecord> {
        let plan = &self.process.layout.plan;
        let mut left = Vec::new();
        let mut records = records.into_iter();
        while let Some(first) = records.as_slice().first() {
            let partition = first.partition.clone();
            let count =
                records.as_slice().iter().take_while(|it| it.partition == partition).count();
            let mut tasks = self.tasks.values_mut();
            let Some(input) = tasks.find_map(|work| work.inputs.get_mut(&partition)) else {
                left.extend(records.by_ref().take(count));
                continue;
            };

            let topic = partition.topic.as_str();
            let has_extractor = plan.extractors.contains_key(topic);
            for record in records.as_mut_slice().iter_mut().take(count) {
                if has_extractor {
                    let fields =
                        (record.key.as_deref(), record.value.as_deref(), &record.headers[..]);
                    let time = plan.event_time(topic, fields, record.timestamp);
                    record.timestamp = time.unwrap_or(EXTRACTION_FAILED);
                }
                input.partitioner.check(record, &self.process.settings.listener);
            }
            input.extend(records.by_ref().take(count));
        }
        left
    }

    /// Pauses partitions with too many queued records, and resumes those that have drained.
    fn apply_backpressure(&mut self) -> Result<(), WorkerError> {
        for work in self.tasks.values_mut().filter(|work| matches!(work.phase, Phase::Running(..)))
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
    ) -> Result<(), WorkerError> {
        let mut starts = BTreeMap::new();
        let mut inputs = Inputs::default();
        for (topic, partition) in partitions {
            // The committed offset, which is known only once no open transaction can change it.
            let first = records.iter().find(|record| record.partition == partition);
            let start = match first {
                Some(first) => first.offset,
                None => self.consumer.position(&partition).await?,
            };
            resume_check::check_undeleted(&self.client, &self.process, &partition.topic).await?;
            starts.insert(topic.clone(), start);
            let readers = self.process.layout.plan.readers_of(&topic);
            let partitioner = PartitionerCheck::new(&self.process.layout, at, &topic);
            let writers = upstream_wait::writers(&self.process.layout, at.place, &topic);
            let is_joined_table =
                self.process.layout.plan.time_limits.table_topics.contains(&topic);
            let mut input = Input::new((topic, partition), readers, start, partitioner);
            input.awaits_upstream = !writers.is_empty();
            input.is_joined_table = is_joined_table && input.awaits_upstream;
            inputs.add(input);
        }
        let partitions: Vec<TopicPartition> = inputs.partitions().cloned().collect();
        self.consumer.pause(&partitions)?;
        // The positions are known, so no open transaction can change the metadata.
        let group = &self.process.settings.application;
        let metadata = OffsetMetadata::read(&self.client, group, Some(&partitions[..])).await?;
        self.process.set_total_counts(at, OffsetMetadata::total(metadata.values()));
        let mut watermark = TaskWatermark::new(&self.process, at, &metadata);
        if let Some(watermark) = &mut watermark {
            watermark.load_downstream(&self.client, &self.process, at).await?;
        }
        let mut unread = partitions;
        // A step needs all tasks, so with boundaries an added partition cannot wait for the others.
        unread.retain(|partition| self.stepper.is_none() && !metadata.contains_key(partition));

        let (mut done, restored) = oneshot::channel();
        let (client, process) = (self.client.clone(), Arc::clone(&self.process));
        let copying = self.standbys.remove(&at);
        let restore = async move {
            upstream_wait::await_older_partitions(&client, &process, &unread).await?;
            let copy = match copying {
                // If the standby has already ended, start a new restore.
                Some(Standby { wanted, ended }) => match wanted.send(()) {
                    Ok(()) => ended.await.ok().transpose()?.flatten(),
                    Err(()) => None,
                },
                None => None,
            };
            let copy = match copy {
                Some(copy) => copy,
                None => Restorer::begin(process, client, at).await?,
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
        let logs = BTreeMap::new();
        self.tasks.insert(at, ActiveTask { inputs, phase, logs, watermark, metadata });
        Ok(())
    }

    /// Starts a standby task, which keeps a copy of the state of the stream task `at` while that
    /// task is active on another member.
    fn start_standby(&mut self, at: TaskId) {
        let (wanted, is_wanted) = oneshot::channel();
        let (done, ended) = oneshot::channel();
        let (client, process) = (self.client.clone(), Arc::clone(&self.process));
        let copy = async move { Restorer::begin(process, client, at).await?.wait(is_wanted).await };
        let task = async move {
            let copied = copy.await;
            if let Err(error) = &copied {
                tracing::warn!(%error, "a standby task stopped");
            }
            drop(done.send(copied));
        };
        self.process.env.spawn.spawn("streams copy", Box::pin(task));
        self.standbys.insert(at, Standby { wanted, ended });
    }

    /// Starts the tasks whose restore has finished.
    fn take_restored(&mut self) -> Result<(), WorkerError> {
        for (id, work) in &mut self.tasks {
            let Phase::Restoring(restored) = &mut work.phase else { continue };
            let Restored { mut task, logs } = match restored.try_recv() {
                Ok(Ok(restored)) => restored,
                Ok(Err(ApplicationError::Client(error))) => return Err(error.into()),
                Ok(Err(ApplicationError::Stuck(reason))) => {
                    return Err(WorkerError::Restart(reason));
                }
                Ok(Err(error)) => return Err(WorkerError::Fatal(error)),
                Err(oneshot::error::TryRecvError::Empty) => continue,
                Err(oneshot::error::TryRecvError::Closed) => {
                    return Err(WorkerError::Fatal(ApplicationError::Panic));
                }
            };
            let partitions: Vec<TopicPartition> = work.inputs.partitions().cloned().collect();
            self.consumer.resume(&partitions)?;
            task.load_time_limit(work.metadata.values().filter_map(|it| it.time_limit).max());
            task.load_watermarks()?;
            work.logs = logs;
            work.phase = Phase::Running(Box::new(task), Counts::default());
            self.process.settings.listener.notify(&Event::Running { task: id.for_event() });
        }
        Ok(())
    }

    /// Lets each running task process its queued records.
    async fn process_records(&mut self) -> Result<(), WorkerError> {
        let wall_ms = self.process.env.clock.wall_ms();
        let positions = self.consumer.next_offsets();
        let clock = Arc::clone(&self.process.env.clock);
        let (mut left, mut until) = (TURN_RECORDS, clock.monotonic() + TURN_MAX);
        let mut has_processed = false;
        // With `Updates::Last`, windows can close only at a commit.
        let closes_slices = !self.process.config().emits_on_commit;
        for (id, work) in &mut self.tasks {
            let stores = &self.process.layout.subtopologies[id.place].part.stores;
            let Phase::Running(task, _) = &mut work.phase else { continue };
            work.inputs.see(|partition| positions.get(partition).map(|it| it.offset));
            if let Some(state) = &work.watermark {
                work.inputs.see_watermarks(state.tracker());
            }
            loop {
                if let Some(state) = work.watermark.as_mut().filter(|_| closes_slices)
                    && let Some(record) = work.inputs.next_watermark()
                    && state.close_slice(task, stores, record)?
                {
                    has_processed = true;
                    self.transaction.send(&self.process.layout, task.written()).await?;
                    tokio::task::yield_now().await;
                    let now = clock.monotonic();
                    if now < self.commit_deadline {
                        continue;
                    }
                    (self.commit_at, self.backlog_commit_at) = (now, now);
                    break;
                }

                let next = work.inputs.next();
                let is_last = next.is_none();
                if let Some((readers, mut source)) = next
                    && match &mut work.watermark {
                        Some(state) => state.observe(task, &source, wall_ms),
                        // Another version of the topology may have written watermarks.
                        None => source.key.is_some() || source.watermark().is_none(),
                    }
                {
                    let plan = &self.process.layout.plan;
                    let saving = plan.late_inputs.as_ref().zip(work.watermark.as_ref());
                    match saving.and_then(|(late, state)| state.input_copy(late, &mut source)) {
                        Some(copy) => copy.process(plan, task, (readers, source), wall_ms)?,
                        None => task.process(readers, source, wall_ms)?,
                    }
                    has_processed = true;
                }
                task.punctuate(wall_ms)?;
                if !task.written().is_empty() {
                    self.transaction.send(&self.process.layout, task.written()).await?;
                }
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
        if has_processed {
            self.note_work();
        }
        Ok(())
    }

    /// Serves the pending interactive queries from the last committed contents of the state stores.
    fn answer(&mut self) {
        for StateQuery { task, store, wanted, answer } in self.process.take_queries(self.thread) {
            let task = self.tasks.get_mut(&task).and_then(ActiveTask::task);
            let found = task.and_then(|task| {
                let found = wanted.find_in(task.state_mut().store_mut(store));
                found.inspect_err(|error| tracing::warn!(%error, "a state query failed")).ok()
            });
            // The caller may have timed out.
            answer.send(found).ok();
        }
    }
}
