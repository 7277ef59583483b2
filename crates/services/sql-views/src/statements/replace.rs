//! `CREATE OR REPLACE` of a stream or a materialized view. Both keep their topic, so readers and
//! other views continue.

use std::collections::BTreeSet;
use std::sync::Arc;

use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::{CreateView, Query};
use keld_sql_engine::types::Column;
use keld_sql_engine::{
    ErrorKind, Result, Semantics, Session, SqlError, StatementContext, lost_rows,
};

use super::draft::{Draft, new_application};
use super::progress::add_with_inputs;
use super::show_create::has_postgres_types;
use super::stored::Stored;
use super::topic_configs::is_topic_config;
use super::wait::await_report;
use super::{drop_permissions, scheduled_query};
use crate::compile::{is_same_plan, wanted_semantics};
use crate::complete_inputs::incomplete_input;
use crate::{claim, lineage};

pub(super) mod materialized;
mod stream;

/// Replaces the query of `view`, whose kind is that of `create`.
pub(super) async fn replace(
    session: &mut Session,
    context: &Arc<StatementContext>,
    create: &CreateView,
    columns: &[Column],
    view: &View,
) -> Result<()> {
    let name = &create.name.text;
    let topic_id = lineage::output_id(context, name, view).await?;
    if view.is_dropped || topic_id.is_none() {
        return Err(refusal(name, "its topic is being deleted or has been deleted"));
    }
    if let Some(option) =
        create.options.keys().find(|it| *it == "partitions" || is_topic_config(it))
    {
        return Err(ErrorKind::Invalid
            .error(format!("{name} keeps its topic, so the option {option} has no effect"))
            .with_hint("leave it out, and change the topic with `keld topic`"));
    }

    let application = match view.is_materialized {
        true => new_application(context, name),
        false => view.application.clone(),
    };
    // Readers and a stream's state depend on the view's types, unless the statement frees its columns.
    let mut stored = scheduled_query::session_settings(&view.settings)?;
    if create.may_change_columns {
        stored.set("postgres_types", None)?;
        stored.set("source_types", None)?;
    } else {
        stored.semantics = Some(Box::pin(kept_semantics(session, context, view)).await?);
    }
    let mut planner = session.with_settings(session.settings.with_default_types(&stored));
    let mut draft = Draft::new(&mut planner, context, create, application.clone()).await?;
    if view.lateness_ms == 0
        && draft.view.lateness_ms > 0
        && !create.options.contains_key("lateness")
    {
        // The state and the consumers of a stream without corrections do not expect any.
        let mut kept = create.clone();
        kept.options.insert("lateness".to_owned(), "0 seconds".to_owned());
        draft = Box::pin(Draft::new(&mut planner, context, &kept, application)).await?;
        draft.view.options.clone_from(&create.options);
    }
    draft.may_change_columns = create.may_change_columns;
    draft.view.keep_former_inputs(view);
    check_no_cycle(context, name, &draft.view).await?;
    draft.view.topic_ids.extend(topic_id.map(|id| (name.clone(), id)));

    let notices = std::mem::take(&mut draft.notices);
    if view.is_materialized && !draft.view.accepts_lost_records() {
        check_totals(context, name, view, &draft.view).await?;
    }
    if view.is_materialized {
        drop_permissions::check(context, name, view).await?;
    }
    let current = Stored { name: name.clone(), columns: columns.to_vec(), view: view.clone() };
    let needs_rebuild = view.queries().any(|it| it.rebuild.is_some());
    if view.is_materialized && needs_rebuild {
        let work = Box::pin(materialized::replace(session, context, current, draft));
        claim::exclusively(context, name, work).await?;
    } else if view.is_materialized {
        materialized::replace(session, context, current, draft).await?;
    } else {
        stream::replace(session, context, current, draft).await?;
    }
    if view.is_materialized {
        await_report(context, name).await;
    }
    notices.into_iter().for_each(|notice| context.progress().notice(notice));
    Ok(())
}

/// Fails if the query `next` would lack records that `view` has counted from the same topics.
async fn check_totals(
    context: &StatementContext,
    name: &str,
    view: &View,
    next: &View,
) -> Result<()> {
    let mut kept = View { keep_ms: next.keep_ms, ..view.clone() };
    kept.tables.retain(|_, table| {
        let id = next.topic_ids.get(&table.topic);
        id.is_some() && id == view.topic_ids.get(&table.topic)
    });
    match incomplete_input(context, &kept).await? {
        Some(cause) => Err(lost_rows::refusal(format!(
            "{name} cannot be replaced without losing what it has counted, because {cause}"
        ))),
        None => Ok(()),
    }
}

impl Stored {
    /// Fails unless the view's readers can also read the records of `draft`.
    pub(super) fn check_readable(&self, draft: &Draft) -> Result<()> {
        let format = |view: &View| view.output.map(|output| output.format);
        if format(&self.view) != format(&draft.view) {
            return Err(refusal(&self.name, "the option format differs"));
        }
        // The columns of copied values only reflect a sample.
        if self.view.copies_values && draft.view.copies_values || draft.may_change_columns {
            return Ok(());
        }

        let is_kept = |(index, column): &(usize, &Column)| {
            draft.columns.get(*index).is_some_and(|it| {
                it.name == column.name && it.column_type.arrow() == column.column_type.arrow()
            })
        };
        match self.columns.iter().enumerate().find(|it| !is_kept(it)) {
            Some((index, Column { name, column_type, .. })) => Err(refusal(
                &self.name,
                &format!(
                    "column {} must stay {name} {column_type}, and new ones come last",
                    index + 1
                ),
            )),
            None => Ok(()),
        }
    }
}

/// The newest rules under which the query of `view` keeps its types, and a stream its state.
async fn kept_semantics(
    session: &mut Session,
    context: &Arc<StatementContext>,
    view: &View,
) -> Result<Semantics> {
    match wanted_semantics(view) {
        _ if !has_postgres_types(view) => return Ok(Semantics::V5),
        Semantics::V6 => {}
        newest => return Ok(newest),
    }

    let context = &scheduled_query::query_context(context, &view.settings)?;
    let query = Query::of_view(view, Semantics::V6)?;
    let old = session.plan(context, &query, &view.tables).await;
    let new = session.plan(context, &query.with_semantics(Semantics::V7), &view.tables).await;
    let is_same = old.ok().zip(new.ok()).is_some_and(|(old, new)| {
        match view.is_materialized || view.repartition_topics.is_empty() {
            true => old.plan.schema().has_equivalent_names_and_types(new.plan.schema()).is_ok(),
            false => is_same_plan(&old, &new),
        }
    });
    Ok(if is_same { Semantics::V7 } else { Semantics::V6 })
}

async fn check_no_cycle(context: &StatementContext, name: &str, view: &View) -> Result<()> {
    let definitions = context.definitions().await?;
    let mut inputs = Vec::new();
    let mut seen = BTreeSet::new();
    for table in view.tables.values() {
        add_with_inputs(definitions, &table.topic, &mut seen, &mut inputs);
    }

    if inputs.iter().any(|(input, _)| *input == name) {
        return Err(ErrorKind::Invalid.error(format!("{name} would read itself")));
    }
    Ok(())
}

fn refusal(name: &str, reason: &str) -> SqlError {
    ErrorKind::Unsupported
        .error(format!("{name} cannot be replaced: {reason}"))
        .with_hint("create a view with another name, move the readers, and drop the old one")
}
