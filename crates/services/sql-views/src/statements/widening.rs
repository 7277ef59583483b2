//! Gives a view the wider types that a record of its input needs.
//!
//! The view keeps its application, so it continues at its committed offsets with its state. See
//! `docs/design/sql-column-types.md`.

use std::sync::Arc;

use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::Query;
use keld_sql_engine::table::{TableSpec, Tables};
use keld_sql_engine::types::{Column, ColumnType, type_nulls};
use keld_sql_engine::{Planned, Result, Session, StatementContext, exact_tables, widen_table};

use super::output_schema;
use super::stored::Stored;
use crate::compile::{compile, continued_arguments, version};
use crate::output_formats::schema_text;

/// Gives `current` the types of `wider`. Returns whether its state is valid for them; otherwise only
/// its inputs have changed, and it must be rebuilt.
pub(super) async fn widen(
    session: &mut Session,
    context: &Arc<StatementContext>,
    current: &mut Stored,
    wider: &TableSpec,
) -> Result<bool> {
    let Stored { name, view, .. } = current;
    let before = view.tables.clone();
    widen_table(&mut view.tables, wider);
    let mut without_nulls = before.clone();
    for (old, new) in without_nulls.values_mut().zip(view.tables.values()) {
        type_nulls(&mut Arc::make_mut(old).columns, &new.columns);
    }

    let query = Query::of_view(view, version(view).1)?;
    let old = session.plan(context, &query, &before).await?;
    let typed = session.plan(context, &query, &without_nulls).await?;
    let new = session.plan(context, &query, &view.tables).await?;
    let columns = {
        let compile = |planned| compile(planned, view, name, context);
        let (old_compiled, typed_compiled) = (compile(&old)?, compile(&typed)?);
        let compiled = compile(&new)?;
        let plans = [(&old, &old_compiled), (&typed, &typed_compiled), (&new, &compiled)];
        let Some(first) = continued_arguments(view, plans)? else { return Ok(false) };

        view.first_arguments = first;
        view.layout = compiled.layout;
        view.source_kinds = new.source_kinds();
        compiled.columns
    };
    set_columns(context, current, columns).await?;
    Ok(true)
}

/// Gives `current` wider `columns`, and a schema for them if it has one.
pub(super) async fn set_columns(
    context: &StatementContext,
    current: &mut Stored,
    columns: Vec<Column>,
) -> Result<()> {
    if let Some(output) = current.view.output.as_mut().filter(|_| columns != current.columns) {
        let text = schema_text(output.format, &current.name, &columns)?;
        output.id =
            output_schema::register(context.client(), &current.name, output.format, &text).await?;
    }
    current.columns = columns;
    Ok(())
}

/// Whether `new` are the columns `old`, with types that hold all of their values.
pub(super) fn are_wider(old: &[Column], new: &[Column]) -> bool {
    let mut joined = TableSpec { columns: old.to_vec(), ..TableSpec::default() };
    joined.keep_types(&TableSpec { columns: new.to_vec(), ..TableSpec::default() });
    // The number of digits does not count, because a record that came first may have made it 38.
    let holds = |old: &Column, new: &Column| match (&old.column_type, &new.column_type) {
        (ColumnType::Decimal(_, places), ColumnType::Decimal(_, new_places)) => {
            new_places >= places
        }
        _ => false,
    };
    old.len() == new.len()
        && old.iter().zip(&joined.columns).zip(new).all(|((old, joined), new)| {
            old.name == new.name && (joined.column_type == new.column_type || holds(old, new))
        })
}

/// `tables`, with the types that `earlier`, the view that they replace, has for the same JSON.
pub(super) fn with_earlier_types(tables: &Tables, earlier: &View) -> Tables {
    let mut tables = tables.clone();
    let is_sampled = |it: &TableSpec| it.is_plain_json() && it.source_columns.is_empty();
    for (key, table) in tables.iter_mut().filter(|(_, it)| is_sampled(it)) {
        if let Some(old) =
            earlier.tables.get(key).filter(|it| it.topic == table.topic && is_sampled(it))
        {
            Arc::make_mut(table).keep_types(old);
        }
    }
    tables
}

/// Plans `query` with the types of all records. A backfill beside the running view cannot widen them.
pub(super) async fn plan_exactly(
    session: &mut Session,
    context: &Arc<StatementContext>,
    query: &Query,
    planned: Planned,
) -> Result<Planned> {
    let tables = Box::pin(exact_tables(context, &planned)).await?;
    if tables == planned.tables {
        return Ok(planned);
    }
    session.plan(context, query, &tables).await
}
