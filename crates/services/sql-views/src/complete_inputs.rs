//! Checks whether a view can read its inputs again without losing what it has counted.

use keld_sql_engine::definitions::View;
use keld_sql_engine::table::{RowSource, TableSpec};
use keld_sql_engine::{RangeReader, Result, StatementContext, TopicSnapshot, lost_rows};

/// Describes an input that no longer has all the records that `view` may have counted.
pub(crate) async fn incomplete_input(
    context: &StatementContext,
    view: &View,
) -> Result<Option<String>> {
    for table in view.tables.values().filter(|_| view.refresh_ms.is_none()) {
        let read = context.offsets_now(&table.topic).await?;
        if let Some(cause) = lost_records(context, view, table, &read).await? {
            return Ok(Some(cause));
        }
    }
    Ok(None)
}

/// Describes the records of `table` that `view` may have used, and that the offsets `read` lack.
pub(crate) async fn lost_records(
    context: &StatementContext,
    view: &View,
    table: &TableSpec,
    read: &TopicSnapshot,
) -> Result<Option<String>> {
    let topic = &table.topic;
    // A negative sum stands for records that were lost before their offsets changed.
    let known = view.input_starts.get(topic).copied().unwrap_or(0);
    let starts: i64 = read.ranges.iter().map(|it| it.start).sum();
    if table.rows == RowSource::View {
        return Ok(None);
    }
    if table.is_debezium && known >= 0 {
        return lost_rows::find(context, table, read).await;
    }

    if starts > known
        && Some(starts) > lost_rows::rebuilt_starts(context, topic).await?
        && (known < 0 || !have_expired(context, view, table, read).await?)
    {
        return Ok(Some(format!("topic {topic} no longer has its oldest records")));
    }
    // Compaction removes only the rows that a stream has replaced.
    let is_compacted = table.rows == RowSource::Records
        && table.corrections.is_none_or(|it| !it.has_row_keys)
        && lost_rows::is_compacted_within(context, topic, &read.ranges).await?;
    Ok(is_compacted.then(|| format!("compaction has removed records of topic {topic}")))
}

/// Whether the deleted records are too old to count in a materialized view with the option `keep`.
async fn have_expired(
    context: &StatementContext,
    view: &View,
    table: &TableSpec,
    read: &TopicSnapshot,
) -> Result<bool> {
    let keep_ms = view.keep_ms.filter(|_| view.is_materialized && table.rows == RowSource::Records);
    let Some(keep_ms) = keep_ms else { return Ok(false) };

    let expired_ms = context.client().env().clock.wall_ms() - keep_ms;
    for range in read.ranges.iter().filter(|range| range.start > 0) {
        let oldest = RangeReader::new(context.client(), range.clone()).next().await?;
        if oldest.iter().flatten().next().is_none_or(|it| it.timestamp > expired_ms) {
            return Ok(false);
        }
    }
    Ok(true)
}
