//! Runs a sink with `sink.transactions=true`: one node reads all partitions in the
//! source's commit order, and commits only between the source's transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_client::{Admin, ClientError, OffsetAndMetadata, Schemas, SharedLog};
use keld_pipes::change_event::{SnapshotMark, snapshot_end};
use keld_pipes::commit_order::{COUNTER_KEY, OrderCounter};
use keld_pipes::{Counts, Item, Payload};
use keld_types::{GroupId, Offset, TopicName, TopicPartition};
use serde::Deserialize as _;
use serde_json::Value;
use tokio::sync::watch;

use crate::config_store::make_topic;
use crate::connector_traits::SinkContext;
use crate::leader_election::run_as_leader;
use crate::lookup_table_loader::Lookups;
use crate::ordered_records::OrderedRecords;
use crate::ordered_sink::{InputTopics, OrderedBatch, OrderedSink, WriteError, rejection};
use crate::pipe_context::{PipeContext, group_id};
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::{self, KEY_PREFIX};
use crate::schema_decoding::{after_steps, decode_for};
use crate::sink_positions::{Offsets, PartitionIdentity, position_note};
use crate::sinks::{iceberg, postgres};
use crate::source_offsets::{self, PositionReader};

/// How often the sink reviews its destination, and how long it waits for the source.
const POLL: Duration = Duration::from_secs(1);

/// The runner passes its buffered records to the sink when it has this many, or this many bytes.
const BUFFER_RECORDS_MAX: usize = 5000;
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// The reason why the sink stopped.
#[derive(Debug, thiserror::Error)]
enum RunError {
    #[error(
        "sink.transactions=true needs source.transactions=true in pipe {0}, which must be a postgres or mysql source"
    )]
    Unnumbered(String),
    #[error("sink.transactions=true needs the topics of one source, but these are from {0}")]
    SeveralSources(String),
    #[error(
        "the destination is at offset {stored} of {partition}, but the topic starts at offset \
         {start}: restore a later state of the destination, or accept the gap: pause the pipe and \
         run keld group reset {group} {} --to earliest --execute",
        .partition.topic
    )]
    Gap { partition: TopicPartition, stored: Offset, start: Offset, group: GroupId },
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(transparent)]
    Pipe(#[from] PipeError),
}

impl From<RunError> for PipeError {
    fn from(error: RunError) -> Self {
        match error {
            RunError::Unnumbered(_) | RunError::SeveralSources(_) => Self::config(error),
            RunError::Gap { .. } => Self::data(error),
            RunError::Client(error) => error.into(),
            RunError::Write(WriteError::Rejected { reason, .. } | WriteError::Failed(reason))
            | RunError::Pipe(reason) => reason,
        }
    }
}

/// Runs the sink. Returns the error if it failed, or `None` if it was cancelled.
pub(crate) async fn run(
    job: &PipeContext,
    lookups: &Lookups,
    ctx: SinkContext,
) -> Option<PipeError> {
    let (commits, committed) = watch::channel(Offsets::new());
    let (ctx, commits) = (&ctx, &commits);
    let start = move || -> BoxFuture<'_, Result<Infallible, PipeError>> {
        Box::pin(async move {
            lookups.ready().await;
            let mut skips_to = BTreeMap::new();
            loop {
                let run = async {
                    let mut runner = Runner::open(job, lookups, ctx, commits).await?;
                    runner.skips_to.clone_from(&skips_to);
                    runner.run().await
                };
                let ended = run.await;
                match ended {
                    Ok(()) => {}
                    // After a cluster failover, the changes before a snapshot have gaps, so they
                    // need not fit the table. That snapshot replaces them.
                    Err(RunError::Write(WriteError::Rejected { topic, reason })) => {
                        let table =
                            captured_tables::table(&job.worker.client, topic.as_str()).await?;
                        let newest = table.map_or(0, |table| table.snapshot);
                        if skips_to.insert(topic, newest).unwrap_or(0) >= newest {
                            return Err(reason);
                        }
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        })
    };
    run_as_leader(job, &start, Some(committed)).await
}

struct Runner<'a> {
    job: &'a PipeContext,
    lookups: &'a Lookups,
    /// The offsets for the consumer group, which show the lag and reveal a restored database.
    commits: &'a watch::Sender<Offsets>,
    schemas: Schemas,
    sink: Box<dyn OrderedSink>,
    topics: InputTopics,
    records: OrderedRecords,
    buffer: OrderedBatch,
    /// The records of the open transaction, by topic.
    counts: BTreeMap<String, Counts>,
    /// For each topic with a rejected record, the ID of the snapshot up to which it is skipped.
    skips_to: BTreeMap<TopicName, i64>,
}

impl<'a> Runner<'a> {
    /// Finds the offset at which the destination needs each partition.
    async fn open(
        job: &'a PipeContext,
        lookups: &'a Lookups,
        ctx: &SinkContext,
        commits: &'a watch::Sender<Offsets>,
    ) -> Result<Self, RunError> {
        let client = &job.worker.client;
        let mut sink = match job.pipe.kind().name {
            "table" => iceberg::open_ordered(ctx).await?,
            _ => postgres::open_ordered(ctx)?,
        };
        let (topics, partitions) = input_topics(job).await?;
        let stored = sink.begin(topics.clone(), partitions).await?;

        let group = group_id(&job.pipe);
        let mut committed = BTreeMap::new();
        let admin = Admin::new(client.clone());
        for (partition, commit) in admin.list_group_offsets(&group, None).await? {
            committed.extend(commit.ok().map(|commit| (partition, commit)));
        }
        let mut starts = Vec::new();
        for (partition, stored) in stored {
            let log = SharedLog::sharing(client, partition.clone(), 0);
            let start = log.start().await?;
            let stored = Offset::new(stored);
            let topic_id =
                topics.get(&partition.topic).map(|(id, _)| id.clone()).unwrap_or_default();
            let identity = PartitionIdentity::new(&partition, topic_id, &ctx.origins);
            // A commit without a note is a user's reset, and a note has what the destination had.
            let next = match committed.get(&partition) {
                Some(commit) if commit.metadata.is_empty() => commit.offset.max(start).max(stored),
                Some(it) if identity.position(&it.metadata) > stored.get() => stored,
                // An Iceberg table stores no offset for records that a transform has dropped.
                Some(it) if identity.position(&it.metadata) > 0 => stored.max(it.offset.min(start)),
                _ => start.max(stored),
            };
            if next < start {
                return Err(RunError::Gap { partition, stored, start, group });
            }
            starts.push((partition, next));
        }

        Ok(Self {
            job,
            lookups,
            commits,
            schemas: Schemas::new(client),
            sink,
            topics,
            records: OrderedRecords::new(client, starts),
            buffer: OrderedBatch::default(),
            counts: BTreeMap::new(),
            skips_to: BTreeMap::new(),
        })
    }

    /// Copies until the input topics change or the destination is restored.
    async fn run(mut self) -> Result<(), RunError> {
        let job = self.job;
        let clock = &*job.worker.env.clock;
        make_topic(&job.worker.client, source_offsets::TOPIC).await?;
        let mut positions = PositionReader::new(&job.worker.client, "").await?;
        let mut applied = None;
        let mut review_at = clock.monotonic();
        loop {
            positions.catch_up().await?;
            let (open_unit, warning) = source_progress(&positions.known, &self.topics)?;
            let is_due = clock.monotonic() >= review_at;
            // A topic or a partition that is new now may have records of the complete units.
            if (is_due || open_unit != applied) && input_topics(job).await?.0 != self.topics {
                return Ok(());
            }
            if let Some(unit) = open_unit.filter(|_| open_unit != applied) {
                self.apply(unit).await?;
                applied = open_unit;
            } else if self.sink.has_uncommitted() {
                self.flush(true).await?;
            }

            if is_due {
                let wait = job.report.wait_for_destination();
                let review = self.sink.review().await?;
                drop(wait);
                if !review.rewinds.is_empty() {
                    tracing::warn!(
                        pipe = job.pipe.name,
                        "the database has lost records: rewinding"
                    );
                    return Ok(());
                }
                job.report.differs(review.difference);
                let warnings: Vec<String> = warning.into_iter().chain(review.warning).collect();
                job.report.warn(&warnings.join("; "));
                review_at = clock.monotonic() + POLL;
            }
            positions.wait(POLL).await?;
        }
    }

    /// Writes all units before `open_unit`.
    async fn apply(&mut self, open_unit: i64) -> Result<(), RunError> {
        self.records.extend(open_unit).await?;
        let mut buffered = 0;
        let mut bytes = 0;
        while let Some((item, ends_unit)) = self.records.next().await? {
            buffered += 1;
            if let Payload::Bytes(value) = &item.value {
                bytes += value.len();
            }
            self.add(item).await?;

            let is_full = buffered >= BUFFER_RECORDS_MAX || bytes >= BUFFER_BYTES_MAX;
            if is_full || ends_unit && self.sink.has_uncommitted() {
                self.flush(ends_unit).await?;
                buffered = 0;
                bytes = 0;
            }
        }
        self.flush(true).await
    }

    /// Decodes, transforms and buffers a record.
    async fn add(&mut self, mut item: Item) -> Result<(), RunError> {
        let topic = TopicName::new(item.topic.as_str());
        if let Some(snapshot) = self.skips_to.get(&topic)
            && SnapshotMark::of(&item.headers).is_replaced_by(*snapshot, item.timestamp_ms)
        {
            self.counts.entry(topic.to_string()).or_default().filtered += 1;
            return Ok(());
        }

        let decoding = self.sink.decoding();
        let decoded =
            decode_for(&mut self.schemas, &mut item, decoding, &self.job.pipe.steps).await?;
        let schema = decoded.map_err(|error| rejection(&topic, &item, &error.to_string()))?;
        let carried = self.lookups.carry(&mut item);
        let is_kept = carried.map_err(|(_, reason)| rejection(&topic, &item, &reason))?;
        let schema = after_steps(&mut item, schema, decoding, &self.job.pipe.steps);
        let schema = schema.map_err(|error| rejection(&topic, &item, &error.to_string()))?;

        let counts = self.counts.entry(topic.to_string()).or_default();
        counts.written += u64::from(is_kept && !SnapshotMark::of(&item.headers).is_empty);
        counts.filtered += u64::from(!is_kept);
        if let Some(item) = if is_kept { Some(item) } else { snapshot_end(&item) } {
            self.buffer.records.entry(topic).or_default().push((item, schema));
        }
        Ok(())
    }

    /// Passes the buffered records to the sink, which may commit if they end a unit.
    async fn flush(&mut self, ends_unit: bool) -> Result<(), RunError> {
        self.job.permissions.check_inputs(&self.job.pipe)?;
        let positions = self.records.positions();
        let records = std::mem::take(&mut self.buffer.records);
        let wait = self.job.report.wait_for_destination();
        self.sink.write(OrderedBatch { records, positions: positions.clone(), ends_unit }).await?;
        drop(wait);
        if !ends_unit || self.sink.has_uncommitted() {
            return Ok(());
        }

        self.job.report.count(std::mem::take(&mut self.counts));
        let commit = |(at, offset): (TopicPartition, Offset)| {
            let topic_id = self.topics.get(&at.topic).map_or("", |(id, _)| id.as_str());
            let metadata = position_note(topic_id, self.sink.stored(&at));
            (at, OffsetAndMetadata { offset, metadata })
        };
        self.commits.send_replace(positions.into_iter().map(commit).collect());
        Ok(())
    }
}

/// The pipe's input topics that exist now, and their partitions.
async fn input_topics(
    job: &PipeContext,
) -> Result<(InputTopics, Vec<TopicPartition>), ClientError> {
    let names: Vec<TopicName> = job.pipe.consumed_topics().map(TopicName::new).collect();
    let metadata = job.worker.client.refresh_topics(names.clone(), false).await?;

    let mut topics = InputTopics::new();
    let mut partitions = Vec::new();
    for name in names {
        let Some(topic) = metadata.topics.get(&name) else { continue };
        partitions
            .extend(topic.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.index)));
        topics.insert(name, (topic.id.to_string(), topic.partitions.len()));
    }
    Ok((topics, partitions))
}

/// Finds the source of `topics` in the stored `positions` of all sources. Returns its first
/// incomplete unit, and a warning about a topic that has no source.
fn source_progress(
    positions: &BTreeMap<String, Value>,
    topics: &InputTopics,
) -> Result<(Option<i64>, Option<String>), RunError> {
    // A deleted pipe may have written to the same topic, so the newest description counts.
    let mut newest: BTreeMap<&str, (Option<i64>, &str)> = BTreeMap::new();
    for (key, table) in positions {
        let Some((pipe, name)) = key.split_once("/*/") else { continue };
        let Some(topic) = name.strip_prefix(KEY_PREFIX) else { continue };
        let found = (table["since_ms"].as_i64(), pipe);
        newest.entry(topic).and_modify(|known| *known = found.max(*known)).or_insert(found);
    }

    let mut sources = BTreeSet::new();
    let mut warning = None;
    for topic in topics.keys() {
        if let Some((_, pipe)) = newest.get(topic.as_str()) {
            sources.insert(*pipe);
        } else {
            warning = Some(format!(
                "no source of this cluster has written {topic}, so sink.transactions=true cannot \
                 order its records"
            ));
        }
    }
    if sources.len() > 1 {
        return Err(RunError::SeveralSources(Vec::from_iter(sources).join(" and ")));
    }

    let Some(source) = sources.pop_first() else { return Ok((None, warning)) };
    let counter = positions.get(&format!("{source}/*/{COUNTER_KEY}"));
    let counter = counter.and_then(|counter| OrderCounter::deserialize(counter).ok());
    let counter = counter.ok_or_else(|| RunError::Unnumbered(source.to_owned()))?;
    Ok((Some(counter.unit), warning))
}
