//! Replaces the query of a stream. The application stays, so the new query continues at the
//! committed offsets with the same state, and each record is processed by exactly one of the two.

use std::sync::Arc;

use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::Query;
use keld_sql_engine::{Result, Session, StatementContext};

use super::{Stored, refusal};
use crate::compile::{Compiled, compile, version};
use crate::statements::draft::Draft;
use crate::statements::pause;
use crate::statements::progress::consumed_inputs;
use crate::status::Statuses;

/// Longer than the status of a killed server counts as live.
const RESTART_TIMEOUT_MS: i64 = 45_000;

pub(super) async fn replace(
    session: &mut Session,
    context: &Arc<StatementContext>,
    current: Stored,
    mut draft: Draft,
) -> Result<()> {
    current.check_readable(&draft)?;
    let inputs = |view: &View| -> Vec<Option<String>> {
        consumed_inputs(view).into_iter().map(|topic| view.topic_ids.get(topic).cloned()).collect()
    };
    if inputs(&current.view) != inputs(&draft.view) {
        return Err(refusal(&current.name, "a stream must keep reading the same topics"));
    }
    if !(current.view.repartition_topics.is_empty() && draft.view.repartition_topics.is_empty()) {
        check_state(session, context, &current, &draft).await?;
    }

    // Without Read on the statuses, the statement must fail before it changes anything.
    Statuses::read(context).await?;
    draft.register_schema(context).await?;
    current.check_unchanged(context).await?;
    // The stream keeps its rows, and so still depends on the records that it has read.
    for (topic, starts) in &current.view.input_starts {
        if current.view.topic_ids.get(topic) == draft.view.topic_ids.get(topic) {
            draft.view.input_starts.insert(topic.clone(), *starts);
        }
    }
    let view = View {
        revision: current.view.revision.wrapping_add(1),
        rebuild: current.view.rebuild,
        first_arguments: current.view.first_arguments,
        ..draft.view
    };
    let next = Stored { name: current.name, columns: draft.columns, view };
    next.write(context).await?;
    await_restart(context, &next).await
}

/// Fails unless the stream's state means the same to the new query.
async fn check_state(
    session: &mut Session,
    context: &Arc<StatementContext>,
    current: &Stored,
    draft: &Draft,
) -> Result<()> {
    let Stored { name, view, .. } = current;
    let query = Query::of_view(view, version(view).1)?;
    let planned = session.plan(context, &query, &view.tables).await?;
    let Compiled { state_expressions, .. } = compile(&planned, view, name, context)?;

    let next = &draft.view;
    // Later rules differ only in the expressions, which are compared below.
    if version(view).1 < keld_sql_engine::Semantics::V4 {
        return Err(refusal(name, "its state follows the evaluation rules of an earlier version"));
    }
    if view.time_zone() != next.time_zone() {
        let zone = view.settings.get("timezone").map_or("UTC", String::as_str);
        let cause = format!("a stream with state must keep its time zone, {zone}");
        return Err(refusal(name, &cause).with_hint(format!("run SET timezone = '{zone}' first")));
    }
    if view.layout.strip_prefix(version(view).0) != next.layout.strip_prefix(version(next).0)
        || state_expressions != draft.state_expressions
        || (view.grace_ms, view.keep_ms, &view.time_field)
            != (next.grace_ms, next.keep_ms, &next.time_field)
    {
        return Err(refusal(
            name,
            "a stream with state must keep its windows, joins and aggregates, their column types, \
             the options grace, lateness, time and keep, and whether it sets _key",
        ));
    }
    Ok(())
}

/// Waits until no server runs the old query, so that it processes no later record.
async fn await_restart(context: &StatementContext, next: &Stored) -> Result<()> {
    let clock = &context.client().env().clock;
    let deadline_ms = clock.wall_ms() + RESTART_TIMEOUT_MS;
    while clock.wall_ms() < deadline_ms {
        let statuses = Statuses::read(context).await?;
        let runners = statuses.live(&next.view.application, clock.wall_ms());
        if runners.iter().all(|status| status.revision >= next.view.revision) {
            return Ok(());
        }
        pause(context).await;
    }

    context.progress().notice(format!(
        "a server still runs the old query of {}: upgrade or restart it",
        next.name
    ));
    Ok(())
}
