//! `ALTER … REBUILD`: computes a view again from the records that its inputs have now.
//!
//! A materialized view is replaced by its own query. A stream's topic is emptied, so the views that
//! consume it are rebuilt after it. `View::rebuild` stays set until the end, so that a server
//! finishes an interrupted rebuild.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use keld_client::{ClientError, Offset, TopicPartition};
use keld_sql_engine::definitions::{self, Definitions, View};
use keld_sql_engine::statement::{Name, Query};
use keld_sql_engine::table::{RowSource, TableSpec, Tables};
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::{
    ErrorKind, OffsetRange, Planned, Result, Retyping, Session, StatementContext, retyped,
    with_current_format, with_current_widths,
};
use keld_transport::timer;

use super::draft::{Draft, new_application};
use super::drop::{delete_application, readers};
use super::replace::materialized;
use super::stored::Stored;
use super::wait::await_report;
use super::{
    add_with_inputs, consumed_inputs, drop_permissions, find_view, has_members, pause,
    scheduled_query, widening,
};
use crate::compile::{newest_version, wanted_semantics};
use crate::complete_inputs::incomplete_input;
use crate::{claim, lineage, owner_acls};

/// How often a rebuild checks whether those of its inputs have ended.
const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the statement, as the user.
pub async fn rebuild(
    session: &mut Session,
    context: &Arc<StatementContext>,
    kind: &str,
    name: &Name,
) -> Result<()> {
    let (name, view) = find_view(context, kind, name).await?;
    drop_permissions::check(context, name, view).await?;
    let definitions = context.definitions().await?;
    if !view.is_materialized {
        drop_permissions::check_consumers(context, view, &consumers(definitions, name)).await?;
    }
    let has_readers = !readers(definitions, name, None).is_empty();

    let work = async {
        let mut current = Stored::read(context, name).await?;
        let mut draft = draft(session, context, &mut current, Retyping::AllColumns).await?;
        draft.may_change_columns =
            !has_readers || widening::are_wider(&current.columns, &draft.columns);
        current.check_readable(&draft)?;

        let gap = incomplete_input(context, &current.view).await?;
        run(session, context, current, draft).await?;
        if let Some(gap) = gap {
            context.progress().notice(format!("{gap}, so {name} now leaves them out"));
        }
        Ok(())
    };
    claim::exclusively(context, name, Box::pin(work)).await?;
    await_report(context, name).await;
    Ok(())
}

/// Fails unless the user who has set `View::rebuild` may empty the streams that are rebuilt after
/// `current`. The broker has checked only its own topic. This must precede the server's first write
/// of the definition, which makes the server its writer.
pub(super) async fn check_requester(context: &StatementContext, current: &Stored) -> Result<()> {
    let Stored { name, view, .. } = current;
    if view.is_materialized && view.replacement.as_ref().is_none_or(|it| it.view.is_materialized) {
        return Ok(());
    }

    let entries = definitions::read(context).await?;
    let Some(requester) = entries.owners.get(name) else { return Ok(()) };
    let mut streams = consumers(&entries.valid, name);
    streams.retain(|_, it| !it.is_materialized);
    let streams: Vec<&str> = streams.into_keys().collect();
    owner_acls::check_deletion(context, requester, &streams).await
}

/// Whether `view` is an old one that may have been created before `table` had shown that it has change events.
pub(crate) fn may_miss_envelope(view: &View, table: &TableSpec) -> bool {
    view.built_ms == 0
        && table.rows == RowSource::Latest
        && table.is_declared
        && table.has_registry_keys
        && !table.is_debezium
}

/// Plans the query of a view with the current types of its inputs.
pub(super) async fn replan(
    session: &mut Session,
    context: &Arc<StatementContext>,
    (name, view): (&str, &View),
    how: Retyping,
) -> Result<Planned> {
    let is_asked = how == Retyping::AllColumns;
    let mut tables = Tables::new();
    for (key, old) in &view.tables {
        let table = if is_asked || view.refresh_ms.is_some() {
            Arc::new(retyped(context, old, how).await?)
        } else if old.is_debezium {
            Arc::new(with_source_changes(context, old).await?)
        } else if may_miss_envelope(view, old) {
            Arc::new(with_current_format(context, old).await?)
        } else {
            Arc::clone(old)
        };
        tables.insert(key.clone(), table);
    }

    let query = Query::of_view(view, wanted_semantics(view))?;
    let planned = match session.plan(context, &query, &tables).await {
        // The list of valid fields must have the new name of a renamed column.
        Err(error) if error.kind == ErrorKind::Invalid && !is_asked => {
            for table in tables.values_mut() {
                *table = Arc::new(retyped(context, table, Retyping::AllColumns).await?);
            }
            let error = session.plan(context, &query, &tables).await.err().unwrap_or(error);
            return Err(error.with_hint("change the query with CREATE OR REPLACE"));
        }
        planned => planned?,
    };
    // The ACL checks cover only the inputs that the definition lists.
    if let Some(table) = planned.tables.keys().find(|key| !is_asked && !tables.contains_key(*key)) {
        return Err(ErrorKind::Denied.error(format!(
            "the query now also reads {table}: run {}",
            lineage::rebuild_statement(name, view)
        )));
    }
    Ok(planned)
}

/// Unasked, a table of change events changes its types only with a snapshot, and gets no source types
/// that its view was created without.
async fn with_source_changes(context: &StatementContext, old: &TableSpec) -> Result<TableSpec> {
    let now = retyped(context, old, Retyping::KnownColumns).await?;
    if now.snapshot <= old.snapshot || old.is_declared {
        return with_current_widths(context, old).await;
    }
    if !old.source_columns.is_empty() || !old.encodings.is_empty() {
        return Ok(now);
    }

    let mut table = TableSpec { snapshot: now.snapshot, ..old.clone() };
    table.columns.retain(|column| now.columns.iter().any(|it| it.name == column.name));
    for column in &mut table.columns {
        let current = now.columns.iter().find(|it| it.name == column.name);
        if let (ColumnType::Date | ColumnType::Timestamp | ColumnType::Decimal(..), Some(current)) =
            (&column.column_type, current.filter(|_| !now.source_columns.is_empty()))
        {
            column.column_type = current.column_type.clone();
            table
                .encodings
                .extend(now.encodings.get(&column.name).map(|it| (column.name.clone(), *it)));
        }
    }
    Ok(table)
}

/// The next incarnation of `current`, with the same query, options and evaluation rules. A replacement
/// that may have published its rows is completed first, so that the rebuild does not undo it.
pub(super) async fn draft(
    session: &mut Session,
    context: &Arc<StatementContext>,
    current: &mut Stored,
    how: Retyping,
) -> Result<Draft> {
    let Stored { name, view, .. } = &*current;
    if let Some(command) = &view.paused_by {
        return Err(
            ErrorKind::Invalid.error(format!("{name} is paused until `{command}` has finished"))
        );
    }
    let output_id = lineage::output_id(context, name, view).await?;
    let output_id = output_id.ok_or_else(|| lineage::lost_topic(name, view, name))?;

    Box::pin(materialized::finish_publication(session, context, current)).await?;
    let Stored { name, view, columns } = &*current;
    await_rebuilt_inputs(context, name).await?;

    let mut context = Arc::clone(context);
    if view.refresh_ms.is_some() {
        super::wait_for_inputs(&context, name, &view.tables).await?;
        context = scheduled_query::query_context(&context, &view.settings)?;
    }
    let mut planned = replan(session, &context, (name.as_str(), view), how).await?;
    if view.refresh_ms.is_none() {
        let query = Query::of_view(view, wanted_semantics(view))?;
        planned = widening::plan_exactly(session, &context, &query, planned).await?;
    }
    let mut next = View {
        application: new_application(&context, name),
        tables: planned.tables.clone(),
        source_kinds: planned.source_kinds(),
        topic_ids: BTreeMap::from([(name.clone(), output_id)]),
        replacement: None,
        rebuild: None,
        is_restored: false,
        wants_postgres_types: false,
        ..view.clone()
    };
    next.keep_former_inputs(view);
    if view.wants_postgres_types {
        newest_version(&planned).clone_into(&mut next.layout);
    }

    let mut draft = Box::pin(Draft::of_plan(session, &context, name, next, planned)).await?;
    if let Some(output) = draft.view.output.as_mut().filter(|_| draft.columns != *columns) {
        output.id = 0;
    }
    Ok(draft)
}

/// Makes `draft` the view's query. The caller must have the claim.
pub(super) async fn run(
    session: &mut Session,
    context: &Arc<StatementContext>,
    current: Stored,
    draft: Draft,
) -> Result<()> {
    match current.view.is_materialized {
        true => Box::pin(materialized::replace(session, context, current, draft)).await,
        false => Box::pin(rebuild_stream(context, current, draft)).await,
    }
}

/// A view must not read a stream whose old records are about to be deleted.
async fn await_rebuilt_inputs(context: &StatementContext, name: &str) -> Result<()> {
    loop {
        let definitions = definitions::read(context).await?.valid;
        let mut views = Vec::new();
        add_with_inputs(&definitions, name, &mut BTreeSet::new(), &mut views);
        if views
            .iter()
            .all(|(other, it)| *other == name || it.is_materialized || it.rebuild.is_none())
        {
            return Ok(());
        }
        timer::sleep(&*context.client().env().clock, INPUT_POLL_INTERVAL).await;
    }
}

async fn rebuild_stream(
    context: &StatementContext,
    mut current: Stored,
    mut draft: Draft,
) -> Result<()> {
    let name = current.name.clone();
    // A missing permission must fail the statement before the stream stops.
    delete_records(context, &name, |range| range.start).await?;
    draft.register_schema(context).await?;
    current.check_unchanged(context).await?;
    current.view.rebuild.get_or_insert_with(|| "ALTER STREAM has asked for it".to_owned());
    current.write(context).await?;

    let emptied = empty_stream(context, &current).await;
    emptied.map_err(|error| {
        error.with_hint(format!("{name} has stopped, and a server will finish the rebuild"))
    })?;
    let starts = context.offsets_now(&name).await?.ranges.iter().map(|it| it.start).sum();
    draft.view.input_starts.insert(name.clone(), starts);
    current.check_unchanged(context).await?;
    Stored { name, columns: draft.columns, view: draft.view }.write(context).await
}

async fn empty_stream(context: &StatementContext, stream: &Stored) -> Result<()> {
    stop_consumers(context, stream).await?;
    while has_members(context, &stream.view).await? {
        pause(context).await;
    }
    context.await_transactions(&stream.name).await?;
    delete_records(context, &stream.name, |range| range.end).await?;

    // A view that was created or replaced in the meantime may have read the old records too.
    stop_consumers(context, stream).await?;
    delete_application(context, &stream.view).await
}

/// Asks for a rebuild of each query that consumes `stream`, including pending replacements.
async fn stop_consumers(context: &StatementContext, stream: &Stored) -> Result<()> {
    let name = stream.name.as_str();
    // Each rebuild has its own reason, so that a reader cannot finish an earlier one in its place.
    let reason = Some(format!("its input {name} ({}) was rebuilt", stream.view.application));
    let mark = |query: &mut View| {
        if consumed_inputs(query).contains(name) {
            query.rebuild.clone_from(&reason);
        }
    };

    for (other, definition) in definitions::read(context).await?.valid {
        if !definition.view.is_some_and(|it| consumes(&it, name)) {
            continue;
        }
        let mut reader = Stored::read(context, &other).await?;
        let before = reader.view.clone();
        mark(&mut reader.view);
        if let Some(pending) = &mut reader.view.replacement {
            mark(&mut pending.view);
        }
        if reader.view != before {
            reader.write(context).await?;
        }
    }
    Ok(())
}

/// Whether the query of `view`, or its pending replacement, consumes `topic`.
fn consumes(view: &View, topic: &str) -> bool {
    !view.is_dropped && view.queries().any(|it| consumed_inputs(it).contains(topic))
}

/// The views that are rebuilt after the stream `name`, at any depth.
fn consumers<'d>(definitions: &'d Definitions, name: &'d str) -> BTreeMap<&'d str, &'d View> {
    let mut found = BTreeMap::new();
    let mut streams = vec![name];
    while let Some(stream) = streams.pop() {
        for (other, definition) in definitions {
            if let Some(view) = definition.view.as_ref().filter(|it| consumes(it, stream))
                && found.insert(other.as_str(), view).is_none()
                && !view.is_materialized
            {
                streams.push(other);
            }
        }
    }
    found
}

async fn delete_records(
    context: &StatementContext,
    topic: &str,
    before: fn(&OffsetRange) -> i64,
) -> Result<()> {
    let ranges = context.offsets_now(topic).await?.ranges;
    let offsets: BTreeMap<TopicPartition, Offset> =
        ranges.iter().map(|it| (it.partition.clone(), Offset::new(before(it)))).collect();
    for (partition, deleted) in context.admin().delete_records(&offsets).await? {
        let what = format!("deleting the records of {partition}");
        deleted.map_err(|error| ClientError::Api { what, error })?;
    }
    Ok(())
}
