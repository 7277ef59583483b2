//! Checks what can have expired while no server ran a view. `keld-streams` checks the offsets of a
//! view with state, its changelogs, and the retention of its inputs.

use keld_client::GroupId;
use keld_sql_engine::definitions::View;
use keld_sql_engine::table::RowSource;
use keld_sql_engine::{RangeReader, Result, StatementContext, with_current_format};

use crate::lineage::topic_config;
use crate::statements::{has_members, may_miss_envelope, unprocessed};
use crate::status::Statuses;

/// Whether `view` consumes a topic in which it must not miss a tombstone.
pub(super) fn needs_tombstones(view: &View) -> bool {
    view.is_materialized && view.tables.values().any(|table| table.rows != RowSource::Records)
}

/// The reason why the view `name` cannot continue where it stopped, if there is one.
pub(super) async fn obstacle(
    context: &StatementContext,
    name: &str,
    view: &View,
) -> Result<Option<String>> {
    for table in view.tables.values() {
        if view.is_materialized
            && may_miss_envelope(view, table)
            && with_current_format(context, table).await?.is_debezium
        {
            return Ok(Some(format!(
                "the view has read the change events of {} as rows",
                table.name
            )));
        }
    }

    if needs_tombstones(view) {
        let caveats = Statuses::read(context).await?.caveats(view, 0);
        if let Some(gap) = caveats.into_iter().find(|it| it.until_after.is_some()) {
            return Ok(Some(gap.reason));
        }
    }

    let cause = match view.is_materialized {
        true => missed_tombstones(context, view).await?,
        false => expired_offsets(context, name, view).await?,
    };
    // Otherwise there was no pause, and a commit may be half visible.
    Ok(if cause.is_some() && !has_members(context, view).await? { cause } else { None })
}

async fn expired_offsets(
    context: &StatementContext,
    name: &str,
    view: &View,
) -> Result<Option<String>> {
    let group = GroupId::new(view.application.as_str());
    let ranges = context.offsets_now(name).await?.ranges;
    if ranges.iter().all(|range| range.offsets() == 0)
        || !context.admin().list_group_offsets(&group, None).await?.is_empty()
    {
        return Ok(None);
    }

    for range in ranges {
        // The records may all be aborted. A server that may not read them must assume that they are not.
        if !matches!(RangeReader::new(context.client(), range).next().await, Ok(None)) {
            return Ok(Some(format!(
                "the offsets of group {group} have expired or were deleted, and the stream continues \
                 once you set them"
            )));
        }
    }
    Ok(None)
}

async fn missed_tombstones(context: &StatementContext, view: &View) -> Result<Option<String>> {
    for table in view.tables.values() {
        let topic = &table.topic;
        if table.rows == RowSource::Records {
            continue;
        }
        let ranges = context.offsets_now(topic).await?.ranges;
        let unread = unprocessed(context, view, &ranges).await?;
        // A view that has read nothing of a partition has no row to delete.
        if unread.iter().all(|range| ranges.contains(range))
            || !topic_config(context, topic, "cleanup.policy")
                .await?
                .is_some_and(|it| it.contains("compact"))
        {
            continue;
        }

        let retention = topic_config(context, topic, "delete.retention.ms").await?;
        let retention_ms: i64 = retention.and_then(|it| it.parse().ok()).unwrap_or(i64::MAX);
        let ran_ms = last_run_ms(&Statuses::read(context).await?, view);
        if ran_ms > 0 && context.client().env().clock.wall_ms() - ran_ms > retention_ms {
            return Ok(Some(format!(
                "the view was stopped for longer than delete.retention.ms of topic {topic}, so it may \
                 have missed deletions"
            )));
        }
    }
    Ok(None)
}

/// When a server last ran `view`, or 0 if that is unknown.
fn last_run_ms(statuses: &Statuses, view: &View) -> i64 {
    let reports = statuses.of(&view.application).map(|(_, status)| status);
    let running = reports.filter(|status| status.error.is_none() && !status.is_rebuilding);
    running.map(|status| status.written_ms.max(status.current_ms)).max().unwrap_or(0)
}
