//! Decides whether a topic still has the records from which `latest()` and `as_of()` take their rows.

use std::collections::BTreeSet;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use keld_client::{ConfigResource, ConfigResourceType, IsolationLevel, Offset, SharedLog, TopicId};
use keld_definitions::PIPE_POSITIONS_TOPIC;
use serde::Deserialize;

use crate::rewrite::temporal::VALID_TO;
use crate::table::{RowSource, TableSpec};
use crate::{
    ErrorKind, OffsetRange, Planned, Result, SqlError, StatementContext, TopicSnapshot, definitions,
};

const FETCH_BYTES: i32 = 2 << 20;

/// The part of a source's description of a table that locates its newest snapshot.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredSnapshot {
    since_ms: i64,
    is_snapshot_open: bool,
    topic: SnapshotTopic,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SnapshotTopic {
    id: Option<String>,
    snapshot_offsets: Vec<i64>,
}

/// The error of a statement whose result would be wrong for this `reason`.
pub fn refusal(reason: String) -> SqlError {
    ErrorKind::Data.error(reason).with_hint(
        "to use the records that are left, run SET lost_records = 'accept', or give a view the \
         option lost_records = 'accept'",
    )
}

/// Fails if an input of a view's query has lost records that its rows depend on.
pub async fn check_inputs(context: &StatementContext, planned: &Planned) -> Result<()> {
    for table in planned.tables.values() {
        check_table(context, table).await?;
    }
    check_versions(context, planned).await
}

/// Fails if `latest()` of `table` lacks rows of its source.
pub(crate) async fn check_table(context: &StatementContext, table: &TableSpec) -> Result<()> {
    if table.rows != RowSource::Latest {
        return Ok(());
    }
    let read = context.snapshot(&table.topic).await?;
    find(context, table, &read).await?.map(refusal).map_or(Ok(()), Err)
}

/// Fails if compaction has removed versions from a topic of `as_of()`.
pub(crate) async fn check_versions(context: &StatementContext, planned: &Planned) -> Result<()> {
    for topic in versioned_topics(planned)? {
        let ranges = &context.snapshot(topic).await?.ranges;
        if let Some(reason) = lost_versions(context, topic, ranges).await? {
            return Err(refusal(reason));
        }
    }
    Ok(())
}

/// The topics that the plan reads with `as_of()`.
pub fn versioned_topics(planned: &Planned) -> Result<BTreeSet<&str>> {
    let is_end = |expr: &Expr| matches!(expr, Expr::Alias(alias) if alias.name == VALID_TO);
    let mut topics = BTreeSet::new();
    planned.plan.apply_with_subqueries(|node| {
        if matches!(node, LogicalPlan::Projection(it) if it.expr.iter().any(is_end)) {
            node.apply_with_subqueries(|below| {
                if let LogicalPlan::TableScan(scan) = below {
                    let table = planned.tables.get(scan.table_name.table());
                    topics.extend(table.map(|it| it.topic.as_str()));
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(topics)
}

/// Why `as_of()` cannot use the `ranges` of `topic`, if it cannot.
pub async fn lost_versions(
    context: &StatementContext,
    topic: &str,
    ranges: &[OffsetRange],
) -> Result<Option<String>> {
    Ok(is_compacted_within(context, topic, ranges).await?.then(|| {
        format!(
            "compaction has removed older versions from topic {topic}, so as_of() would miss rows: \
             join latest() instead, or keep the versions in a topic without compaction"
        )
    }))
}

/// Whether compaction has removed a record from the `ranges` of `topic`. It reads the batches of a
/// compacted topic, and looks for missing offsets.
pub async fn is_compacted_within(
    context: &StatementContext,
    topic: &str,
    ranges: &[OffsetRange],
) -> Result<bool> {
    let resources = [ConfigResource::new(ConfigResourceType::Topic, topic)];
    let policies = context.admin().describe_config(&resources, "cleanup.policy").await?;
    if !policies.into_values().filter_map(|it| it.value).any(|it| it.contains("compact")) {
        return Ok(false);
    }

    for range in ranges {
        let log = SharedLog::sharing(context.client(), range.partition.clone(), FETCH_BYTES);
        let mut transactional = BTreeSet::new();
        let mut expected = range.start;
        let mut next = Offset::new(range.start);
        while next.get() < range.end {
            let fetched = log.stored_batches_for(next, IsolationLevel::ReadUncommitted).await?;
            for header in fetched.batches.iter().map(|batch| batch.header()) {
                transactional.extend(header.is_transactional().then_some(header.producer_id));
                // The reader skips markers. A producer can have a second one, after an empty abort.
                let markers_max = 2 * i64::try_from(transactional.len()).unwrap_or(0);
                if header.base_offset.get() - expected > markers_max
                    || header.record_count <= header.last_offset_delta
                {
                    return Ok(true);
                }
                expected = header.next_offset().get();
            }
            if fetched.next <= next {
                break;
            }
            next = fetched.next;
        }
    }
    Ok(false)
}

/// Why `latest()` of `table` lacks rows of its source if it has only the offsets `read`, with the
/// next step.
pub async fn find(
    context: &StatementContext,
    table: &TableSpec,
    read: &TopicSnapshot,
) -> Result<Option<String>> {
    let topic = &table.topic;
    let starts: i64 = read.ranges.iter().map(|range| range.start).sum();
    // A step of a pipe can have taken the rows out of their change events.
    if table.rows != RowSource::Latest || !table.is_debezium && starts == 0 {
        return Ok(None);
    }

    let trimmed = format!("retention or a trim has deleted the oldest changes of topic {topic}");
    let Some(stored) = stored_snapshot(context, topic).await? else {
        let is_lost = table.is_debezium
            && starts > 0
            && starts > rebuilt_starts(context, topic).await?.unwrap_or(0);
        return Ok(is_lost.then(|| {
            format!(
                "{trimmed}, so rows may be missing: let the source write its table to a new, \
                 compacted topic, or grant Read on {PIPE_POSITIONS_TOPIC} if the source is a pipe"
            )
        }));
    };
    let lost = |cause: &str| {
        Ok(Some(format!("{cause}, so rows may be missing: run `keld pipe resync {topic}`")))
    };

    let written = stored.topic.id.as_ref().and_then(|id| id.parse().ok()).map(TopicId::new);
    if written.is_some_and(|id| id != read.id && !read.id.continues(id)) {
        return lost(&format!(
            "topic {topic} was recreated or restored after its table's snapshot"
        ));
    }

    let mut is_reached = false;
    for range in &read.ranges {
        let index = usize::try_from(range.partition.partition.get()).unwrap_or(usize::MAX);
        let first = stored.topic.snapshot_offsets.get(index).copied().unwrap_or(0);
        if range.start > first {
            return lost(&trimmed);
        }
        is_reached |= range.end > first;
    }
    let is_pending = starts > 0 && (stored.is_snapshot_open || !is_reached);
    Ok(is_pending.then(|| format!("{trimmed}, and its new snapshot has not finished: try again")))
}

/// The sum of the start offsets of the stream `topic` after its last rebuild, which has written the
/// deleted records again.
pub async fn rebuilt_starts(context: &StatementContext, topic: &str) -> Result<Option<i64>> {
    match definitions::read(context).await {
        Err(error) if error.kind == ErrorKind::Denied => Ok(None),
        entries => {
            let view = entries?.valid.remove(topic).and_then(|it| it.view);
            Ok(view.and_then(|it| it.input_starts.get(topic).copied()))
        }
    }
}

async fn stored_snapshot(
    context: &StatementContext,
    topic: &str,
) -> Result<Option<StoredSnapshot>> {
    let suffix = format!("/table/{topic}");
    let is_wanted = |key: &str| key.ends_with(&suffix);
    match definitions::read_keys::<StoredSnapshot>(context, PIPE_POSITIONS_TOPIC, is_wanted).await {
        Err(error) if error.kind == ErrorKind::Denied => Ok(None),
        stored => Ok(stored?.valid.into_values().max_by_key(|it| it.since_ms)),
    }
}
