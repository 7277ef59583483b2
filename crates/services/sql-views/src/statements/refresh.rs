//! Materialized views that run their whole query again, on a schedule or at `REFRESH`.

use std::sync::Arc;

use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::Name;
use keld_sql_engine::{ErrorKind, Result, Retyping, Session, StatementContext};

use super::publication::{self, Publication};
use super::rebuild::replan;
use super::scheduled_query::{compute, query_context};
use super::stored::Stored;
use super::{find_view, wait_for, wait_for_inputs, widening};
use crate::status::{self, Statuses};
use crate::{claim, lineage};

/// Runs `REFRESH MATERIALIZED VIEW`. An incremental view only has to catch up.
pub async fn refresh(
    session: &mut Session,
    context: &Arc<StatementContext>,
    name: &Name,
) -> Result<()> {
    let (found, view) = find_view(context, "materialized view", name).await?;
    match view.refresh_ms {
        Some(_) => {
            refresh_if_older(session, context, (found.as_str(), view), i64::MAX).await.map(|_| ())
        }
        None => wait_for(context, name).await,
    }
}

/// The time of the data that a view which is not incremental has.
pub(crate) fn refreshed_ms(view: &View, statuses: &Statuses) -> Option<i64> {
    view.refresh_ms.map(|_| statuses.current_ms(&view.application).max(view.built_ms))
}

/// Refreshes a view, unless its data is newer than `stale_ms`. Returns the time of its data.
pub(crate) async fn refresh_if_older(
    session: &mut Session,
    context: &Arc<StatementContext>,
    (name, view): (&str, &View),
    stale_ms: i64,
) -> Result<i64> {
    let work = async {
        let known_ms = refreshed_ms(view, &Statuses::read(context).await?).unwrap_or(0);
        if known_ms > stale_ms {
            return Ok(known_ms);
        }

        let started_ms = context.client().env().clock.wall_ms();
        let defects = publish(session, context, name, view).await?;
        status::write_current(context, &view.application, started_ms, defects).await?;
        Ok(started_ms)
    };
    claim::exclusively(context, name, Box::pin(context.within_timeout(work))).await
}

/// Returns the defects of the new rows.
async fn publish(
    session: &mut Session,
    context: &Arc<StatementContext>,
    name: &str,
    view: &View,
) -> Result<Vec<String>> {
    // From here on no earlier refresh can commit, and a replacement would fence this one.
    let producer = publication::producer(context, view).await?;
    let mut stored = Stored::read(context, name).await?;
    if stored.view.application != view.application
        || stored.view.replacement.as_ref().is_some_and(|it| it.is_publishing)
    {
        return Err(ErrorKind::Invalid.error(format!("{name} is being replaced: try again")));
    }
    if lineage::output_id(context, name, view).await?.is_none() {
        return Err(lineage::lost_topic(name, view, name));
    }

    wait_for_inputs(context, name, &view.tables).await?;
    let reader = query_context(context, &view.settings)?;
    let mut planned = replan(session, &reader, (name, view), Retyping::KnownColumns).await?;
    let memory = session.memory("REFRESH");
    let (columns, records) = compute(session, &reader, view, &mut planned, &memory).await?;
    // Readers must know the wider types first. The new definition restarts a server's refresh.
    if columns != stored.columns
        && view.output.is_none()
        && widening::are_wider(&stored.columns, &columns)
    {
        stored.check_unchanged(context).await?;
        stored.view.tables = planned.tables;
        stored.columns.clone_from(&columns);
        stored.write(context).await?;
    }
    if columns != stored.columns {
        return Err(ErrorKind::Invalid.error(format!(
            "the result of the query now has other columns or types: run {}",
            lineage::rebuild_statement(name, view)
        )));
    }

    let rows: publication::Rows =
        records.into_iter().map(|it| (it.key.unwrap_or_default(), (0, it.value))).collect();
    Publication::of_rows(producer, context, name, rows, &memory).await?.commit(context).await?;

    let defects = reader.progress().defects();
    for defect in &defects {
        context.progress().notice(defect.clone());
    }
    Ok(defects)
}
