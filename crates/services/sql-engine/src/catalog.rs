//! Resolves table names to topics, declared tables and views.

use std::collections::BTreeMap;

use keld_client::{TopicListing, TopicName};

use crate::context::unknown_topic;
use crate::decode::envelope;
use crate::definitions::{self, Definition, Definitions};
use crate::statement::{CreateTable, Name};
use crate::table::{RowSource, TableSpec};
use crate::types::Column;
use crate::{ErrorKind, Result, StatementContext};

mod sample;

static NO_DEFINITIONS: Definitions = BTreeMap::new();

/// The definitions, or none with a warning if the user may not read them.
async fn visible_definitions(context: &StatementContext) -> Result<&Definitions> {
    match context.definitions().await {
        Err(error) if error.kind == ErrorKind::Denied => {
            context.progress().notice(format!(
                "declared tables and views are read as plain topics, because you lack Read on topic {}",
                definitions::TOPIC
            ));
            Ok(&NO_DEFINITIONS)
        }
        definitions => definitions,
    }
}

/// The names and kinds of the tables whose topics the user may describe, without internal ones.
pub(crate) async fn list(context: &StatementContext) -> Result<BTreeMap<String, &'static str>> {
    let topics: Vec<TopicListing> = context.admin().list_topics(false).await?;
    let mut tables: BTreeMap<_, _> =
        topics.iter().map(|it| (it.name.to_string(), "topic")).collect();
    for (name, definition) in visible_definitions(context).await? {
        if tables.contains_key(&definition.topic) {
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
    let definitions = visible_definitions(context).await?;
    let mut name = name.clone();
    if !definitions.contains_key(&name.text)
        && let Err(error) = context.snapshot(&name.text).await
    {
        // A broker denies a name that does not exist, if the user has no ACL for it.
        let may_differ = matches!(error.kind, ErrorKind::UnknownTable | ErrorKind::Denied);
        let tables = if may_differ { list(context).await? } else { BTreeMap::new() };
        name.text = name.find(tables.keys().map(String::as_str)).ok_or(error)?.to_owned();
    }
    let definition = definitions.get(&name.text);
    let mut table = match definition {
        Some(Definition { view: Some(view), .. }) if view.is_dropped => {
            let error = ErrorKind::UnknownTable.error(format!("view {name} is being dropped"));
            return Err(error.with_hint("run DROP again if it was interrupted"));
        }
        Some(Definition { topic, columns, view: Some(view) }) => TableSpec {
            topic: topic.clone(),
            columns: columns.clone(),
            rows: if view.is_materialized { RowSource::View } else { RowSource::Records },
            ..TableSpec::default()
        },
        Some(Definition { topic, .. }) => sample::infer(context, topic).await?,
        None => sample::infer(context, &name.text).await?,
    };
    let declared = definition.filter(|it| it.view.is_none()).map(|it| &it.columns);
    if is_latest && table.rows == RowSource::Records {
        table.rows = RowSource::Latest;
        if let Some(row) = envelope::debezium_columns(&table.columns) {
            (table.columns, table.is_debezium) = (row, true);
        }
    }
    if let Some(declared) = declared {
        // A declaration describes either the change event or the row in it.
        let row = envelope::debezium_columns(declared).filter(|_| is_latest);
        table.is_debezium |= row.is_some();
        table.columns = row.unwrap_or_else(|| declared.clone());
        table.has_registry_values = true;
    }
    Ok(TableSpec { name: name.text, is_declared: definition.is_some(), ..table })
}

/// Runs `CREATE TABLE`.
pub(crate) async fn declare(context: &StatementContext, create: &CreateTable) -> Result<()> {
    let CreateTable { name, topic, columns, .. } = create;
    match context.definitions().await?.get(&name.text) {
        Some(_) if create.if_not_exists => return Ok(()),
        Some(existing) if existing.view.is_some() || !create.or_replace => {
            let error = ErrorKind::AlreadyExists
                .error(format!("{} {name} already exists", existing.kind()));
            return Err(
                error.with_hint("drop it first, or use CREATE OR REPLACE TABLE for a table")
            );
        }
        _ => {}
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
    let sampled = sample::infer(context, topic).await?.columns;
    let row = envelope::debezium_columns(&sampled).unwrap_or_default();
    let fields = || sampled.iter().chain(&row).map(|column| column.name.as_str());
    let columns = columns.iter().map(|(name, column_type)| {
        Column::new(name.find(fields()).unwrap_or(&name.text), column_type.clone())
    });
    let columns = crate::types::distinct(columns.collect())?;
    let definition = Definition { topic: topic.clone(), columns, view: None };
    definitions::write(context, &name.text, Some(&definition)).await
}
