//! Resolves table names to topics, declared tables and views.

use std::collections::BTreeMap;

use keld_client::{TopicListing, TopicName};

use crate::context::unknown_topic;
use crate::definitions::{self, Definition, Definitions};
use crate::envelope;
use crate::statement::{CreateTable, Name};
use crate::table::{RowSource, TableSpec};
use crate::types::{Column, ColumnType, type_at};
use crate::{ErrorKind, Result, StatementContext, numerals};

mod captured_table;
mod hidden_definitions;
mod refinement;
mod retyping;
mod sample;

pub use captured_table::{
    changed_source_column, load_source_table, source_column_names, with_current_widths,
};
pub use retyping::{Retyping, retyped, with_current_format};

static NO_DEFINITIONS: Definitions = BTreeMap::new();

/// The definitions, unless the user may not read them.
async fn permitted_definitions(context: &StatementContext) -> Result<Option<&Definitions>> {
    match context.definitions().await {
        Err(error) if error.kind == ErrorKind::Denied => Ok(None),
        definitions => definitions.map(Some),
    }
}

/// The definitions, or none if the user may not read them.
pub(crate) async fn visible_definitions(context: &StatementContext) -> Result<&Definitions> {
    Ok(permitted_definitions(context).await?.unwrap_or(&NO_DEFINITIONS))
}

/// The names and kinds of the tables whose topics the user may describe, without internal ones.
pub(crate) async fn list(context: &StatementContext) -> Result<BTreeMap<String, &'static str>> {
    let topics: Vec<TopicListing> = context.admin().list_topics(false).await?;
    let mut tables: BTreeMap<_, _> =
        topics.iter().map(|it| (it.name.to_string(), "topic")).collect();
    for (name, definition) in visible_definitions(context).await? {
        if tables.contains_key(&definition.topic) || definition.plain_query.is_some() {
            tables.insert(name.clone(), definition.kind());
        }
    }
    tables.retain(|name, _| !name.starts_with("_keld") && name != "_schemas");
    Ok(tables)
}

/// Returns the table called `name`, or its latest row per key.
pub(crate) async fn resolve(
    context: &StatementContext,
    name: &Name,
    is_latest: bool,
) -> Result<TableSpec> {
    let permitted = permitted_definitions(context).await?;
    let mut name = name.clone();
    if !permitted.is_some_and(|it| it.contains_key(&name.text))
        && let Err(error) = context.snapshot(&name.text).await
    {
        // A broker denies a name that does not exist, if the user has no ACL for it.
        let may_differ = matches!(error.kind, ErrorKind::UnknownTable | ErrorKind::Denied);
        let tables = if may_differ { list(context).await? } else { BTreeMap::new() };
        context.check_definition(&name.text)?;
        name.text = name.find(tables.keys().map(String::as_str)).ok_or(error)?.to_owned();
    }
    context.check_definition(&name.text)?;

    let definitions = match permitted {
        Some(definitions) => definitions,
        None => &Box::pin(hidden_definitions::of_topic(context, &name.text)).await?,
    };
    let definition = definitions.get(&name.text);
    let table = match definition {
        Some(Definition { view: Some(view), .. }) if view.is_dropped => {
            let error = ErrorKind::UnknownTable.error(format!("view {name} is being dropped"));
            return Err(error.with_hint("run DROP again if it was interrupted"));
        }
        Some(Definition { topic, columns, view: Some(view), .. }) if view.copies_values => {
            let mut table = of_topic(context, topic, is_latest, None).await?;
            add_known_columns(&mut table, columns);
            for input in view.tables.values() {
                table.inherit_widths(input);
            }
            mark_unknown_widths_in_events(&mut table);
            table
        }
        Some(Definition { columns, plain_query: Some(_), .. }) => TableSpec {
            columns: columns.clone(),
            rows: RowSource::View,
            is_declared: true,
            ..TableSpec::default()
        },
        Some(Definition { topic, columns, view: Some(view), .. }) => {
            let mut table = with_debezium_rows(TableSpec {
                topic: topic.clone(),
                columns: columns.clone(),
                rows: match (view.is_materialized, is_latest) {
                    (true, _) => RowSource::View,
                    (false, true) => RowSource::Latest,
                    (false, false) => RowSource::Records,
                },
                is_declared: true,
                is_stream_output: !view.is_materialized,
                has_registry_values: view.output.is_some(),
                source_kinds: view.source_kinds.clone(),
                ..TableSpec::default()
            });
            // An old view has stored no widths, and may have read change events.
            table.mark_unknown_widths();
            table
        }
        Some(Definition { topic, columns, .. }) => {
            of_topic(context, topic, is_latest, Some(columns)).await?
        }
        None => of_topic(context, &name.text, is_latest, None).await?,
    };
    let writer = definitions.get(&table.topic).and_then(|it| it.view.as_ref());
    let corrections = writer.and_then(|it| it.corrections).filter(|_| !is_latest);
    Ok(TableSpec { name: name.text, corrections, ..table })
}

/// Samples a topic. `declared` replaces the columns that the sample has.
async fn of_topic(
    context: &StatementContext,
    topic: &str,
    is_latest: bool,
    declared: Option<&[Column]>,
) -> Result<TableSpec> {
    let (table, sample) = sample::infer(context, topic, is_latest).await?;
    let rows = if is_latest { RowSource::Latest } else { RowSource::Records };
    let mut table =
        with_debezium_rows(TableSpec { rows, is_declared: declared.is_some(), ..table });
    refinement::apply(context, &mut table, &sample).await?;

    let Some(declared) = declared else {
        keep_fitting_kinds(&mut table);
        table.numeral_columns = numerals::columns(context, &table, &sample)?;
        return Ok(table);
    };

    // A declaration describes either the change event or the row in it.
    let row = envelope::debezium_columns(declared).filter(|_| is_latest);
    table.is_debezium |= row.is_some();
    table.columns = row.unwrap_or_else(|| declared.to_vec());
    table.mixed_fields.clear();
    table.has_registry_values = true;
    table
        .encodings
        .retain(|path, encoding| type_at(&table.columns, path).is_some_and(|it| encoding.fits(it)));
    keep_fitting_kinds(&mut table);
    table.take_declared_widths();
    Ok(table)
}

/// Forgets the source type of a column that a declaration or a transform has given another type.
fn keep_fitting_kinds(table: &mut TableSpec) {
    let TableSpec { source_kinds, columns, .. } = table;
    source_kinds.retain(|name, kind| {
        columns.iter().any(|it| it.name == *name && kind.fits(&it.column_type))
    });
    mark_unknown_widths_in_events(table);
}

/// An integer of any other record than a change event is a `bigint`.
fn mark_unknown_widths_in_events(table: &mut TableSpec) {
    if table.is_debezium || envelope::debezium_columns(&table.columns).is_some() {
        table.mark_unknown_widths();
    }
}

/// Makes `latest()` of change events return the rows in them.
fn with_debezium_rows(table: TableSpec) -> TableSpec {
    match envelope::debezium_columns(&table.columns).filter(|_| table.rows == RowSource::Latest) {
        Some(columns) => TableSpec { columns, is_debezium: true, ..table },
        None => table,
    }
}

/// Adds the columns that the input of a filtering stream had, which its own records may not show.
/// A text column there may have had only nulls, so the stream's records decide its type.
fn add_known_columns(table: &mut TableSpec, known: &[Column]) {
    let row = envelope::debezium_columns(known).filter(|_| table.rows == RowSource::Latest);
    table.is_debezium |= row.is_some();
    table.has_registry_values = true;

    let mut sampled = std::mem::replace(&mut table.columns, row.unwrap_or_else(|| known.to_vec()));
    for column in &mut table.columns {
        let Some(index) = sampled.iter().position(|it| it.name == column.name) else { continue };
        let found = sampled.remove(index).column_type;
        match (&column.column_type, &found) {
            (ColumnType::Text, ColumnType::Date | ColumnType::Timestamp)
            | (_, ColumnType::Text | ColumnType::Unknown) => {}
            (ColumnType::Text, _) => column.column_type = found,
            _ => column.column_type.widen(found),
        }
    }
    table.columns.extend(sampled);
}

/// Runs `CREATE TABLE`.
pub(crate) async fn declare(context: &StatementContext, create: &CreateTable) -> Result<()> {
    let CreateTable { name, topic, columns, .. } = create;
    match context.definitions().await?.get(&name.text) {
        Some(_) if create.if_not_exists => return Ok(()),
        Some(existing) if existing.kind() != "table" || !create.or_replace => {
            let error = ErrorKind::AlreadyExists
                .error(format!("{} {name} already exists", existing.kind()));
            return Err(
                error.with_hint("drop it first, or use CREATE OR REPLACE TABLE for a table")
            );
        }
        _ => {}
    }
    if !create.or_replace {
        context.check_definition(&name.text)?;
    }
    let topic = topic.as_ref().unwrap_or(&name.text);
    if topic.parse::<TopicName>().is_err() || context.describe(topic).await?.is_none() {
        return Err(unknown_topic(topic)
            .with_hint("CREATE TABLE declares the columns of a topic: create the topic first"));
    }
    if *topic != name.text && matches!(context.describe(&name.text).await, Ok(Some(_))) {
        return Err(ErrorKind::AlreadyExists.error(format!("the table would hide topic {name}")));
    }
    // An unquoted column takes the spelling of the field that it names.
    let sampled = sample::infer(context, topic, false).await?.0.columns;
    let row = envelope::debezium_columns(&sampled).unwrap_or_default();
    let fields = || sampled.iter().chain(&row).map(|column| column.name.as_str());
    let columns = columns.iter().map(|(name, column)| Column {
        name: name.find(fields()).unwrap_or(&name.text).to_owned(),
        ..column.clone()
    });
    let columns = crate::types::distinct(columns.collect())?;
    let definition = Definition {
        topic: topic.clone(),
        columns,
        marks_local_times: true,
        ..Definition::default()
    };
    definitions::write(context, &name.text, Some(&definition)).await
}
