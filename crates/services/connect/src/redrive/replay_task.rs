//! Does a pipe's part of `keld replay` (`docs/design/replay.md#tasks`).
//!
//! The progress is in the offsets of the redrive's group, with the replay's ID as their metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_client::{Consumer, GroupOffset};
use keld_pipes::Item;
use keld_pipes::replay::{HEADER, PartitionRanges, ReplayScope, ReplayTask, RowIdentity};
use keld_types::{TopicName, TopicPartition};

use super::progress::Progress;
use super::replaced_rows::ReplacedRows;
use super::to_sink::SinkTarget;
use crate::lookup_table_loader::Lookups;
use crate::pipe_context::{PipeContext, group_id, redrive_group_id};
use crate::pipe_error::PipeError;
use crate::replay::{TimeOrderedScan, committed_offsets};
use crate::sink_positions::{Offsets, TopicOrigins};
use crate::topic_copier;

/// A round ends after this many records or bytes, so that it fits a transaction's timeout.
const ROUND_RECORDS_MAX: usize = 10_000;
const ROUND_BYTES_MAX: usize = 16 << 20;

type TopicRanges = BTreeMap<String, PartitionRanges>;

/// Asks the destination how it identifies the rows of `topics`.
pub(super) async fn inspect(
    job: &PipeContext,
    (lookups, origins): (&Arc<Lookups>, &Arc<TopicOrigins>),
    topics: &[String],
) -> Result<BTreeMap<String, RowIdentity>, PipeError> {
    let mut target = SinkTarget::open(job, lookups, origins).await?;
    let mut identities = BTreeMap::new();
    for topic in topics.iter().filter(|topic| job.pipe.consumes(topic)) {
        let identity = target.sink.row_identity(&TopicName::new(topic.as_str())).await?;
        identities.insert(topic.clone(), identity);
    }
    Ok(identities)
}

/// Works on `task`, while `inputs` keeps the other nodes from consuming.
pub(super) async fn run(
    job: &PipeContext,
    (lookups, origins): (&Arc<Lookups>, &Arc<TopicOrigins>),
    (inputs, progress): (&mut Consumer, &mut Progress<'_>),
    task: &ReplayTask,
) -> Result<(), PipeError> {
    let Some(mut scope) = task.scope().cloned() else { return Ok(()) };
    // The pipe's owner can store any request.
    scope.offsets.retain(|topic, _| job.pipe.consumes(topic));
    job.permissions.check_inputs(&job.pipe)?;

    let client = &job.worker.client;
    let topics: Vec<String> = scope.offsets.keys().cloned().collect();
    let mut reached =
        committed_offsets(client, redrive_group_id(&job.pipe).as_str(), &topics).await?;
    reached.retain(|_, offset| offset.metadata == scope.id);
    if job.pipe.target_topic().is_some() {
        return Box::pin(copy_again(job, lookups, progress, (&scope, &reached))).await;
    }

    let consumed = committed_offsets(client, group_id(&job.pipe).as_str(), &topics).await?;
    for topic in &topics {
        let mut target = Box::pin(SinkTarget::open(job, lookups, origins)).await?;
        let identity = target.sink.row_identity(&TopicName::new(topic.as_str())).await?;
        let rewrites = matches!(task, ReplayTask::Rewrite(_));
        let found = ReplacedRows::find(job, (&scope, topic), identity, (rewrites, &consumed));
        let mut rows = Box::pin(found).await?;

        // A delete goes before the writes, because two different keys can name one row in a
        // database.
        let ranges = TopicRanges::from([(topic.clone(), rows.rewritten_offsets())]);
        let mut scan = TimeOrderedScan::open(client, &remaining(ranges, &reached)).await?;
        Box::pin(rows.remove(&mut target, inputs, &reached)).await?;

        // The first round is empty, and records that the deletes are done.
        let mut items = Some(Vec::new());
        while let Some(round) = items {
            let letters = Box::pin(target.write(inputs, round, progress)).await?;
            progress.end_round_at(positions(&scan, &scope));
            progress.commit(letters).await?;
            job.permissions.check_inputs(&job.pipe)?;
            items = next_round(&mut scan, |item| rows.is_rewritten(item)).await?;
        }
    }
    Ok(())
}

/// Appends the corrected records to the pipe's targets, each round in one transaction.
async fn copy_again(
    job: &PipeContext,
    lookups: &Lookups,
    progress: &mut Progress<'_>,
    (scope, reached): (&ReplayScope, &Offsets),
) -> Result<(), PipeError> {
    let ranges = remaining(scope.offsets.clone(), reached);
    let mut scan = TimeOrderedScan::open(&job.worker.client, &ranges).await?;
    while let Some(mut items) = next_round(&mut scan, |item| scope.covers_item(item)).await? {
        for item in &mut items {
            item.headers.retain(|(name, _)| name != HEADER);
            item.headers.push((HEADER.into(), Some(scope.id.clone().into())));
        }
        job.permissions.check_inputs(&job.pipe)?;

        progress.end_round_at(positions(&scan, scope));
        let consumed = progress.consumed()?;
        let transactions = &mut progress.transactions;
        Box::pin(topic_copier::write_again(job, lookups, transactions, items, &consumed)).await?;
    }
    Ok(())
}

/// The parts of `ranges` that follow the offsets which an interrupted attempt has `reached`.
fn remaining(mut ranges: TopicRanges, reached: &Offsets) -> TopicRanges {
    for (TopicPartition { topic, partition }, next) in reached {
        let known = ranges.get_mut(topic.as_str()).and_then(|it| it.get_mut(&partition.get()));
        if let Some(range) = known {
            range.start = range.start.max(next.offset.get());
        }
    }
    ranges
}

fn positions(scan: &TimeOrderedScan, scope: &ReplayScope) -> Offsets {
    scan.positions().map(|(at, next)| (at, GroupOffset::new(next, scope.id.as_str()))).collect()
}

/// The next records that are wanted, or `None` if there are no more.
async fn next_round(
    scan: &mut TimeOrderedScan,
    is_wanted: impl Fn(&Item) -> bool,
) -> Result<Option<Vec<Item>>, PipeError> {
    let mut items = Vec::new();
    let mut bytes = 0;
    while items.len() < ROUND_RECORDS_MAX
        && bytes < ROUND_BYTES_MAX
        && let Some(record) = scan.next().await?
    {
        if is_wanted(&record.item) {
            bytes += record.item.bytes().map_or(0, |value| value.len());
            items.push(record.item);
        }
    }
    Ok((!items.is_empty()).then_some(items))
}
