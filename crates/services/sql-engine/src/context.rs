//! The cluster as one statement sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use keld_client::{
    Admin, ApiResult, Client, ClientError, ErrorCode, IsolationLevel, OffsetSpec, PartitionIndex,
    Producer, ProducerConfig, ProducerRecord, TopicDescription, TopicId, TopicName, TopicPartition,
};
use keld_transport::timer;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};

use crate::decode::SchemaCache;
use crate::definitions::{self, Definition, Definitions, Entries, Owner};
use crate::widening::Findings;
use crate::{ErrorKind, Result, Settings, SqlError};

mod snapshots;

pub(crate) use snapshots::Snapshots;

const TRANSACTION_POLL: Duration = Duration::from_millis(25);

/// How long a write waits for its broker to learn of a topic that another one knows.
const NEW_TOPIC_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections, the snapshot and the progress of one statement. Dropping it closes the
/// connections.
#[derive(Debug)]
pub struct StatementContext {
    client: Client,
    settings: Settings,
    started: keld_env::Monotonic,
    schemas: Arc<SchemaCache>,
    definitions: OnceCell<Entries<Definition>>,
    snapshots: Arc<Snapshots>,
    /// Started by the first write, and replaced after a failed one.
    producer: Mutex<Option<Producer>>,
    progress: Arc<Progress>,
    pub(crate) findings: Mutex<Findings>,
}

/// The offsets of a topic when the statement first named it.
#[derive(Clone, Debug)]
pub struct TopicSnapshot {
    /// The topic ID, which changes if the topic is recreated.
    pub id: TopicId,
    /// The committed records of each partition.
    pub ranges: Vec<OffsetRange>,
}

/// A range of offsets in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetRange {
    /// The partition.
    pub partition: TopicPartition,
    /// The first offset.
    pub start: i64,
    /// The offset after the last.
    pub end: i64,
}

/// The counters of a running statement, and its messages for the user.
#[derive(Debug, Default)]
pub struct Progress {
    /// The offsets that the planned scans cover.
    pub offsets: AtomicU64,
    /// The offsets that the scans have passed.
    pub offsets_read: AtomicU64,
    /// The size of the fetched record batches.
    pub bytes: AtomicU64,
    /// Whether the statement has stored or deleted a definition, which a later error does not undo.
    pub has_changed_definition: AtomicBool,
    skipped: Mutex<BTreeMap<String, (u64, String)>>,
    notices: Mutex<BTreeSet<String>>,
    defects: Mutex<BTreeSet<String>>,
    pub(crate) has_notice: Notify,
}

impl OffsetRange {
    /// The number of offsets. Compaction and transaction markers make it exceed that of records.
    pub fn offsets(&self) -> u64 {
        self.end.saturating_sub(self.start).max(0).unsigned_abs()
    }
}

impl Progress {
    /// Adds a warning that the user must see with the result.
    pub fn notice(&self, text: String) {
        self.notices.lock().insert(text);
        self.has_notice.notify_one();
    }

    /// Like [`notice`](Self::notice), for a result that may be wrong. A view with it is `incomplete`.
    pub fn defect(&self, text: String) {
        self.defects.lock().insert(text.clone());
        self.notice(text);
    }

    /// The warnings that were added with [`defect`](Self::defect), and the topics of skipped records.
    pub fn defects(&self) -> Vec<String> {
        let mut defects: Vec<String> = self.defects.lock().iter().cloned().collect();
        let skipped = self.skipped.lock();
        defects
            .extend(skipped.keys().map(|it| format!("it has skipped bad records of topic {it}")));
        defects
    }

    /// Removes and returns the warnings so far, for a result that never completes.
    pub fn take_notices(&self) -> Vec<String> {
        let mut notices = self.notices.lock();
        std::mem::take(&mut *notices).into_iter().collect()
    }

    /// The warnings so far, including the counts of skipped records.
    pub fn notices(&self) -> Vec<String> {
        let skipped = self.skipped.lock();
        let skipped = skipped.iter().map(|(topic, (count, first))| match count {
            1 => format!("skipped 1 bad record of topic {topic}: {first}"),
            _ => format!("skipped {count} bad records of topic {topic}, such as {first}"),
        });
        let notices = self.notices.lock();
        skipped.chain(notices.iter().cloned()).collect()
    }

    /// Forgets the counts of a run that is repeated.
    pub(crate) fn restart(&self) {
        self.offsets.store(0, Ordering::Relaxed);
        self.offsets_read.store(0, Ordering::Relaxed);
        self.skipped.lock().clear();
    }

    pub(crate) fn add(counter: &AtomicU64, amount: u64) {
        counter.fetch_add(amount, Ordering::Relaxed);
    }
}

impl StatementContext {
    /// Creates a context with its own connections, configured like those of `template`.
    pub fn new(template: &Client, settings: Settings) -> Arc<Self> {
        Self::with_snapshots(template, settings, Arc::default())
    }

    pub(crate) fn with_snapshots(
        template: &Client,
        settings: Settings,
        snapshots: Arc<Snapshots>,
    ) -> Arc<Self> {
        let client = Client::lazy(template.env().clone(), template.config().clone())
            .with_schema_registry(template.schema_registry().cloned());
        Arc::new(Self {
            schemas: Arc::new(SchemaCache::new(&client)),
            started: client.env().clock.monotonic(),
            client,
            settings,
            definitions: OnceCell::new(),
            snapshots,
            producer: Mutex::default(),
            progress: Arc::default(),
            findings: Mutex::default(),
        })
    }

    /// The statement's client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// An admin client on the statement's connections.
    pub fn admin(&self) -> Admin {
        Admin::new(self.client.clone())
    }

    /// The statement's counters and warnings.
    pub fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }

    /// The schemas that the statement has loaded.
    pub fn schemas(&self) -> &Arc<SchemaCache> {
        &self.schemas
    }

    /// The settings of the session when the statement began.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Writes one record, and waits for its acknowledgement.
    pub(crate) async fn produce(&self, record: ProducerRecord) -> Result<()> {
        let producer = self.producer()?;
        let clock = &*self.client.env().clock;
        let deadline = clock.monotonic() + NEW_TOPIC_TIMEOUT;
        let written = loop {
            match producer.send(record.clone()).await {
                Ok(delivery) => break delivery.await.map(|_| ()),
                Err(error @ ClientError::Topic { .. })
                    if !error.is_topic_denied() && clock.monotonic() < deadline =>
                {
                    timer::sleep(clock, self.client.config().retry_backoff).await;
                }
                Err(error) => break Err(error),
            }
        };
        if written.is_err() {
            *self.producer.lock() = None;
        }
        Ok(written?)
    }

    /// Whether the context has written a record, and no write has failed since.
    pub(crate) fn has_producer(&self) -> bool {
        self.producer.lock().is_some()
    }

    fn producer(&self) -> Result<Producer> {
        let mut cached = self.producer.lock();
        if let Some(producer) = &*cached {
            return Ok(producer.clone());
        }

        // A producer's connections stay open as long as its client, so it gets its own.
        let client = Client::lazy(self.client.env().clone(), self.client.config().clone());
        let config = ProducerConfig {
            linger: Duration::ZERO,
            create_topics: false,
            ..ProducerConfig::default()
        };
        Ok(cached.insert(Producer::new(&client, config)?).clone())
    }

    /// Runs `work`, unless the statement times out first.
    pub async fn within_timeout<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(timeout) = self.settings.timeout() else { return work.await };
        let (clock, deadline) = (&*self.client.env().clock, self.started + timeout);
        // The timer comes first. A busy query uses up the task's budget, after which Tokio's timers
        // do not fire, and its batches can be ready without end.
        let now = clock.monotonic();
        if now < deadline {
            // Work that is done at once, such as most lookups, needs no timer.
            let mut work = pin!(work);
            if let Poll::Ready(result) = poll_fn(|it| Poll::Ready(work.as_mut().poll(it))).await {
                return result;
            }
            tokio::select! {
                biased;
                () = timer::sleep(clock, deadline - now) => {}
                result = work => return result,
            }
        }
        Err(ErrorKind::Canceled
            .error(format!("the statement ran longer than its timeout of {timeout:?}"))
            .with_hint(
                "add a condition on _time or _offset, or raise statement_timeout or --timeout",
            ))
    }

    /// The declared tables and the views.
    pub async fn definitions(&self) -> Result<&Definitions> {
        Ok(&self.definitions.get_or_try_init(|| definitions::read(self)).await?.valid)
    }

    /// The name and the error of each stored definition that [`definitions`](Self::definitions) has
    /// left out.
    pub fn invalid_definitions(&self) -> impl Iterator<Item = (&String, &SqlError)> {
        self.definitions.get().into_iter().flat_map(|entries| &entries.invalid)
    }

    /// The owner of one of the [`definitions`](Self::definitions), if it has one.
    pub fn owner(&self, name: &str) -> Option<&Owner> {
        self.definitions.get()?.owners.get(name)
    }

    /// Fails if [`definitions`](Self::definitions) has left out the definition of `name`.
    pub fn check_definition(&self, name: &str) -> Result<()> {
        let found = self.invalid_definitions().find(|(invalid, _)| *invalid == name);
        found.map_or(Ok(()), |(_, error)| Err(error.clone()))
    }

    /// Describes a topic, or returns `None` if it does not exist.
    pub async fn describe(&self, topic: &str) -> Result<Option<TopicDescription>> {
        let name = TopicName::new(topic);
        match self.admin().describe_topics(std::slice::from_ref(&name)).await?.remove(&name) {
            Some(Err(error))
                if !matches!(
                    error.code,
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION
                ) =>
            {
                Err(ClientError::Api { what: format!("describing topic {topic}"), error }.into())
            }
            described => Ok(described.and_then(ApiResult::ok)),
        }
    }

    /// The current offsets of `topic`.
    pub async fn offsets_now(&self, topic: &str) -> Result<TopicSnapshot> {
        let described = self.describe(topic).await?.ok_or_else(|| unknown_topic(topic))?;
        let partition = |index: PartitionIndex| TopicPartition::new(described.name.clone(), index);
        let partitions = || described.partitions.iter().map(|it| partition(it.index));
        let (starts, ends) = tokio::try_join!(
            self.list_offsets(partitions().map(|it| (it, OffsetSpec::Earliest)).collect()),
            self.list_offsets(partitions().map(|it| (it, OffsetSpec::Latest)).collect()),
        )?;
        let ranges = starts.into_iter().zip(ends.into_values());
        let ranges = ranges.map(|((partition, start), end)| OffsetRange { partition, start, end });
        Ok(TopicSnapshot { id: described.id, ranges: ranges.collect() })
    }

    /// Waits until the transactions that have written to `topic` so far have ended there. A commit
    /// reaches its partitions, and its group's offsets, at different times.
    pub async fn await_transactions(&self, topic: &str) -> Result<()> {
        let Some(described) = self.describe(topic).await? else { return Ok(()) };
        let partitions = described.partitions.iter();
        let partitions = partitions.map(|it| TopicPartition::new(described.name.clone(), it.index));
        let wanted: BTreeMap<_, _> = partitions.map(|it| (it, OffsetSpec::Latest)).collect();

        let written = self.list_offsets_as(wanted.clone(), IsolationLevel::ReadUncommitted).await?;
        loop {
            let stable = self.list_offsets(wanted.clone()).await?;
            if stable.values().zip(written.values()).all(|(stable, written)| stable >= written) {
                return Ok(());
            }
            timer::sleep(&*self.client.env().clock, TRANSACTION_POLL).await;
        }
    }

    /// Looks up an offset for every partition in `wanted`, or fails. -1 means that none matches.
    pub(crate) async fn list_offsets(
        &self,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        self.list_offsets_as(wanted, IsolationLevel::ReadCommitted).await
    }

    async fn list_offsets_as(
        &self,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
        isolation: IsolationLevel,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let mut listed = self.admin().list_offsets(&wanted, isolation).await?;
        let offset = |partition: TopicPartition| {
            let what = format!("listing the offsets of {partition}");
            match listed.remove(&partition) {
                Some(Ok(listed)) => Ok((partition, listed.offset.get())),
                Some(Err(error)) => Err(ClientError::Api { what, error }.into()),
                None => Err(ErrorKind::Cluster.error(format!("{what}: no response"))),
            }
        };
        wanted.into_keys().map(offset).collect()
    }

    /// Counts a record that cannot be decoded if such records are skipped, and fails otherwise.
    pub(crate) fn bad_record(
        &self,
        partition: &TopicPartition,
        offset: i64,
        reason: &str,
    ) -> Result<()> {
        let TopicPartition { topic, partition } = partition;
        let place = || format!("partition {partition}, offset {offset}: {reason}");
        if !self.settings.skip_bad_records {
            return Err(ErrorKind::Data.error(format!("topic {topic}, {}", place())).with_hint(
                "declare other column types with CREATE TABLE, or skip and count such records with \
                 --skip-bad-records or SET bad_records = 'skip'",
            ));
        }
        let mut skipped = self.progress.skipped.lock();
        skipped.entry(topic.to_string()).or_insert_with(|| (0, place())).0 += 1;
        Ok(())
    }
}

pub(crate) fn unknown_topic(topic: &str) -> SqlError {
    ErrorKind::UnknownTable
        .error(format!("topic {topic} does not exist"))
        .with_hint("SHOW TABLES lists the tables")
}
