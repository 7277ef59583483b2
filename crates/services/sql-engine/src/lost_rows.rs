//! Decides whether a topic of change events still has every row of its table.

use keld_client::TopicId;
use keld_definitions::PIPE_POSITIONS_TOPIC;
use serde::Deserialize;

use crate::table::Tables;
use crate::{ErrorKind, Result, StatementContext, TopicSnapshot, definitions};

/// The finding that a topic lacks rows.
#[derive(Debug)]
pub struct LostRows {
    /// The cause and the next step.
    pub reason: String,
    /// A snapshot with a higher ID brings the rows back.
    pub snapshot: i64,
}

/// The part of a source's description of a table that locates its newest snapshot.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredSnapshot {
    since_ms: i64,
    snapshot: i64,
    is_snapshot_open: bool,
    topic: SnapshotTopic,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SnapshotTopic {
    id: Option<String>,
    snapshot_offsets: Vec<i64>,
}

/// Adds a defect to the statement for each of `tables` that lacks rows.
pub async fn report_all(context: &StatementContext, tables: &Tables) -> Result<()> {
    for table in tables.values() {
        if table.is_debezium {
            report(context, &table.topic).await?;
        }
    }
    Ok(())
}

pub(crate) async fn report(context: &StatementContext, topic: &str) -> Result<()> {
    let read = context.snapshot(topic).await?;
    if let Some(lost) = find(context, topic, &read).await? {
        context.progress().defect(lost.reason);
    }
    Ok(())
}

/// Finds the rows that a reader of `topic` misses if it has only the offsets `read`.
pub async fn find(
    context: &StatementContext,
    topic: &str,
    read: &TopicSnapshot,
) -> Result<Option<LostRows>> {
    let is_trimmed = read.ranges.iter().any(|range| range.start > 0);
    let trimmed = format!("retention or a trim has deleted the oldest changes of topic {topic}");
    let Some(stored) = stored_snapshot(context, topic).await? else {
        return Ok(is_trimmed.then(|| LostRows {
            reason: format!(
                "{trimmed}, so rows may be missing: let the source write its table to a new, \
                 compacted topic, or grant Read on {PIPE_POSITIONS_TOPIC} if the source is a pipe"
            ),
            // The ID of a snapshot is its time.
            snapshot: context.client().env().clock.wall_ms(),
        }));
    };
    let lost = |cause: &str, snapshot: i64| LostRows {
        reason: format!("{cause}, so rows may be missing: run `keld pipe resync {topic}`"),
        snapshot,
    };

    let written = stored.topic.id.as_ref().and_then(|id| id.parse().ok()).map(TopicId::new);
    if written.is_some_and(|id| id != read.id && !read.id.continues(id)) {
        let cause = format!("topic {topic} was recreated or restored after its table's snapshot");
        return Ok(Some(lost(&cause, stored.snapshot)));
    }

    let mut is_reached = false;
    for range in &read.ranges {
        let index = usize::try_from(range.partition.partition.get()).unwrap_or(usize::MAX);
        let first = stored.topic.snapshot_offsets.get(index).copied().unwrap_or(0);
        if range.start > first {
            return Ok(Some(lost(&trimmed, stored.snapshot)));
        }
        is_reached |= range.end > first;
    }
    let is_pending = is_trimmed && (stored.is_snapshot_open || !is_reached);
    Ok(is_pending.then(|| LostRows {
        reason: format!("{trimmed}, and its new snapshot has not finished"),
        snapshot: stored.snapshot - 1,
    }))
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
