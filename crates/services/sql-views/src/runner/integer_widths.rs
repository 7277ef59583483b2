//! Finds a source column whose new width changes a view's plan.
//!
//! With `postgres_types`, the `sum` of a `bigint` keeps its fraction in a quotient, and that of an
//! `integer` does not. No record shows such a migration, so the source's types are polled.

use std::sync::Arc;
use std::time::Duration;

use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::Query;
use keld_sql_engine::{Result, Semantics, Settings, StatementContext, with_current_widths};
use keld_transport::timer;

use super::Runner;
use crate::compile::{is_same_plan, wanted_semantics};

/// Each poll reads the stored tables of all pipes.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Describes the change, if there is one.
pub(super) async fn change(runner: &Runner, view: &View) -> Result<Option<String>> {
    if !may_change(view) {
        return Ok(None);
    }

    let context = StatementContext::new(&runner.client, Settings::default());
    let mut tables = view.tables.clone();
    let mut changed = Vec::new();
    for table in tables.values_mut() {
        let current = with_current_widths(&context, table).await?;
        let kinds = current.source_kinds.iter();
        let others = kinds.filter(|(name, kind)| table.source_kinds.get(*name) != Some(*kind));
        changed.extend(others.map(|(name, _)| format!("column {name} of {}", table.name)));
        *table = Arc::new(current);
    }
    if changed.is_empty() {
        return Ok(None);
    }

    let mut session = runner.engine.session(runner.client.clone(), "", Settings::default())?;
    let query = Query::of_view(view, wanted_semantics(view))?;
    let old = session.plan(&context, &query, &view.tables).await?;
    let new = session.plan(&context, &query, &tables).await?;
    let cause = format!(
        "the integer type of {} has changed, and with it a quotient",
        changed.join(" and ")
    );
    Ok((!is_same_plan(&old, &new)).then_some(cause))
}

/// Returns the description once there is a [`change`].
pub(super) async fn await_change(runner: &Runner, view: &View) -> String {
    while may_change(view) {
        timer::sleep(&*runner.client.env().clock, POLL_INTERVAL).await;
        match Box::pin(change(runner, view)).await {
            Ok(Some(cause)) => return cause,
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "cannot check the types of a view's source"),
        }
    }
    std::future::pending().await
}

fn may_change(view: &View) -> bool {
    wanted_semantics(view) >= Semantics::V6
        && view.query.contains('/')
        && view.tables.values().any(|table| !table.source_columns.is_empty())
}
