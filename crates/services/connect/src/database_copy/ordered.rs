//! Runs a sink with `sink.transactions=true`: one node reads all partitions in the
//! source's commit order, and commits only between the source's transactions.
//!
//! | a table fails, and | action |
//! |---|---|
//! | it has a later snapshot | start again, and skip its records up to that snapshot |
//! | `sink.isolate.tables=true` | start again without it; a second writer retries it, so that a failure discards nothing of the others |
//! | neither | the pipe fails |

mod batches;
mod records;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_client::ClientError;
use keld_pipes::commit_order::{COUNTER_KEY, OrderCounter};
use keld_types::{TopicName, TopicPartition};
use serde::Deserialize as _;
use serde_json::Value;
use tokio::sync::watch;

use self::writer::OrderedWriter;
use super::failed_tables::FailedTables;
use super::schema_follower::SchemaFollower;
use crate::config_store::make_topic;
use crate::connector_traits::SinkContext;
use crate::leader_election::run_as_leader;
use crate::lookup_table_loader::Lookups;
use crate::ordered_sink::{InputTopics, WriteError};
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::KEY_PREFIX;
use crate::sink_positions::{Offsets, TopicOrigins};
use crate::source_offsets::{self, PositionReader};
use crate::status::TableReporter;

/// How often the sink reviews its destination, and how long it waits for the source.
const POLL: Duration = Duration::from_secs(1);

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
            make_topic(&job.worker.client, source_offsets::TOPIC).await?;
            let mut positions = PositionReader::new(&job.worker.client, "").await?;
            positions.is_wanted = |key| key.contains(KEY_PREFIX) || key.ends_with(COUNTER_KEY);
            let mut runner = OrderedRunner {
                job,
                lookups,
                ctx,
                positions,
                skips_to: BTreeMap::new(),
                failed: FailedTables::new(job),
                schemas: SchemaFollower::default(),
            };
            loop {
                let mut writer = runner.writer().await?;
                writer.commits = Some(commits);
                if let Err(error) = Box::pin(runner.copy(&mut writer)).await {
                    runner.recover(writer, error, Duration::ZERO).await?;
                }
            }
        })
    };
    run_as_leader(job, &start, Some(committed)).await
}

struct OrderedRunner<'a> {
    job: &'a PipeContext,
    lookups: &'a Lookups,
    ctx: &'a SinkContext,
    positions: PositionReader,
    skips_to: BTreeMap<TopicName, i64>,
    failed: FailedTables<'a>,
    schemas: SchemaFollower,
}

impl<'a> OrderedRunner<'a> {
    async fn writer(&self) -> Result<OrderedWriter<'a>, PipeError> {
        let mut writer = Box::pin(OrderedWriter::new(self.job, self.lookups, self.ctx)).await?;
        writer.batches.skips_to.clone_from(&self.skips_to);
        Ok(writer)
    }

    /// Copies until the input topics change, a table returns, or the destination is restored.
    async fn copy(&mut self, writer: &mut OrderedWriter<'a>) -> Result<(), WriteError> {
        let job = &writer.job.clone();
        let (topics, mut partitions) = input_topics(job, &self.ctx.origins).await?;
        partitions.retain(|partition| !self.failed.contains(&partition.topic));
        writer.begin(topics.clone(), partitions).await?;
        job.report.opened();
        self.lookups.ready().await;

        let clock = &*job.worker.env.clock;
        let mut applied = None;
        let mut review_at = clock.monotonic();
        loop {
            self.positions.catch_up().await?;
            let (open_unit, warning) = source_progress(&self.positions.known, &topics)?;
            let is_due = clock.monotonic() >= review_at;
            // A topic or a partition that is new now may have records of the complete units.
            if (is_due || open_unit != applied)
                && input_topics(job, &self.ctx.origins).await?.0 != topics
            {
                return writer.finish().await;
            }

            if let Some(unit) = open_unit.filter(|_| open_unit != applied) {
                writer.apply(unit).await?;
                applied = open_unit;
            } else if writer.sink.has_uncommitted() {
                writer.flush().await?;
            }

            if is_due {
                if !self.review(writer, warning).await? {
                    tracing::warn!(
                        pipe = job.pipe.name,
                        "the database has lost records: rewinding"
                    );
                    return Ok(());
                }
                let has_new_topics = !Arc::ptr_eq(&job.pipe, &job.current_pipe());
                if Box::pin(self.retry_tables(applied.unwrap_or(0))).await? || has_new_topics {
                    return writer.finish().await;
                }
                review_at = clock.monotonic() + POLL;
            }
            self.positions.wait(POLL).await?;
        }
    }

    /// Updates the status and the tables' columns. Returns false if the destination was restored.
    async fn review(
        &mut self,
        writer: &mut OrderedWriter<'a>,
        warning: Option<String>,
    ) -> Result<bool, PipeError> {
        let report = &self.job.report;
        let wait = report.wait_for_destination();
        let review = writer.sink.tables().review().await?;
        drop(wait);
        if !review.rewinds.is_empty() {
            self.schemas = SchemaFollower::default();
            return Ok(false);
        }

        self.failed.report();
        report.set_tables(TableReporter::Review, review.tables);
        report.differs(review.difference);
        let warnings: Vec<String> = warning.into_iter().chain(review.warning).collect();
        report.warn(&warnings.join("; "));
        self.schemas.follow(&writer.job, writer.sink.tables()).await;
        Ok(true)
    }

    /// Writes the due tables that are set aside up to `open_unit`, until one fails. Returns whether
    /// any has caught up.
    async fn retry_tables(&mut self, open_unit: i64) -> Result<bool, PipeError> {
        let job = self.job;
        let mut has_caught_up = false;
        while let Some(topic) = self.failed.due() {
            let began = job.worker.env.clock.monotonic();
            let mut writer = self.writer().await?;
            let (topics, mut partitions) = input_topics(&writer.job, &self.ctx.origins).await?;
            partitions.retain(|partition| partition.topic == topic);

            let attempt = async {
                writer.begin(topics, partitions).await?;
                writer.apply(open_unit).await?;
                writer.finish().await
            };
            let written = attempt.await;
            if let Err(error) = written {
                self.recover(writer, error, job.worker.env.clock.monotonic() - began).await?;
                break;
            }

            tracing::info!(pipe = job.pipe.name, "{topic} has caught up");
            self.failed.remove(&topic);
            has_caught_up = true;
        }
        Ok(has_caught_up)
    }

    /// Prepares the next attempt after `writer` has failed, or fails if the pipe must stop.
    async fn recover(
        &mut self,
        mut writer: OrderedWriter<'a>,
        error: WriteError,
        spent: Duration,
    ) -> Result<(), PipeError> {
        let (topic, reason) = match error {
            WriteError::Table { topic, reason } => (topic, reason),
            WriteError::Failed(reason) => return Err(reason),
        };
        let replaces_rows = writer.sink.tables().replaces_rows(&topic);
        let snapshot = self.failed.repairing_snapshot(&topic, &reason, replaces_rows).await?;
        if snapshot > self.skips_to.get(&topic).copied().unwrap_or(0)
            && !writer.sink.tables().may_be_change_log(&topic).await
        {
            self.skips_to.insert(topic, snapshot);
            return Ok(());
        }
        self.failed.add(&topic, reason, spent).map(drop)
    }
}

/// The pipe's input topics that exist now, and their partitions.
async fn input_topics(
    job: &PipeContext,
    origins: &TopicOrigins,
) -> Result<(InputTopics, Vec<TopicPartition>), ClientError> {
    let names: Vec<TopicName> = job.pipe.consumed_topics().map(TopicName::new).collect();
    let metadata = job.worker.client.refresh_topics(names.clone(), false).await?;

    let mut topics = InputTopics::new();
    let mut partitions = Vec::new();
    for name in names {
        let Some(topic) = metadata.topics.get(&name) else { continue };
        partitions
            .extend(topic.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.index)));
        let log_id = origins.log_id(&name, topic.id);
        topics.insert(name, (log_id, topic.partitions.len()));
    }
    Ok((topics, partitions))
}

/// Finds the source of `topics` in the stored `positions` of all sources. Returns its first
/// incomplete unit, and a warning about a topic that has no source.
fn source_progress(
    positions: &BTreeMap<String, Value>,
    topics: &InputTopics,
) -> Result<(Option<i64>, Option<String>), PipeError> {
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
        let names = Vec::from_iter(sources).join(" and ");
        return Err(PipeError::config(format!(
            "sink.transactions=true needs the topics of one source, but these are from {names}"
        )));
    }

    let Some(source) = sources.pop_first() else { return Ok((None, warning)) };
    let counter = positions.get(&format!("{source}/*/{COUNTER_KEY}"));
    let counter = counter.and_then(|counter| OrderCounter::deserialize(counter).ok());
    let counter = counter.ok_or_else(|| {
        PipeError::config(format!(
            "sink.transactions=true needs source.transactions=true in pipe {source}, which must be \
             a postgres or mysql source"
        ))
    })?;
    Ok((Some(counter.unit), warning))
}
