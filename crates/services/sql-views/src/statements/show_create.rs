//! `SHOW CREATE`.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::sql::sqlparser::keywords::ALL_KEYWORDS;
use keld_sql_engine::definitions::{Definition, OutputFormat, View};
use keld_sql_engine::statement::Name;
use keld_sql_engine::types::{Column, ColumnType};
use keld_sql_engine::windows::interval_ms;
use keld_sql_engine::{IntegerWidth, Result, Rows, Semantics, StatementContext};

use super::{DEFAULT_GRACE, DEFAULT_IDLE_TIMEOUT, find, unknown};
use crate::compile::wanted_semantics;

/// Returns the statement that creates the declared table or the view `name`.
pub async fn show_create(context: &Arc<StatementContext>, name: &Name) -> Result<Rows> {
    let definitions = context.definitions().await?;
    context.check_definition(&name.text)?;
    let (name, definition) =
        find(definitions, name).ok_or_else(|| unknown("declared table or view", name))?;

    let kind = definition.kind().to_uppercase();
    let statement = match definition {
        Definition { view: Some(view), .. } => {
            for table in view.tables.values() {
                if definitions.get(&table.name).map_or(&table.name, |it| &it.topic) != &table.topic
                {
                    let notice =
                        format!("{} in this query is now topic {}", table.name, table.topic);
                    context.progress().notice(notice);
                }
            }
            let is_on = has_postgres_types(view);
            if is_on != (context.settings().semantics() >= Semantics::V6) {
                let value = if is_on { "on" } else { "off" };
                context.progress().notice(format!(
                    "for the same results as {name}, run SET postgres_types = {value} before this statement"
                ));
            }
            if view.time_zone() != context.settings().time_zone() {
                let zone = view.settings.get("timezone").map_or("UTC", String::as_str);
                context.progress().notice(format!(
                    "for the same results as {name}, run SET timezone = '{zone}' before this statement"
                ));
            }
            let options =
                if view.options.is_empty() { implied_options(view) } else { view.options.clone() };
            view_statement(&kind, name, &options, &view.query)
        }
        Definition { plain_query: Some(query), .. } => {
            view_statement(&kind, name, &BTreeMap::new(), query)
        }
        Definition { topic, columns, .. } => {
            let option = (topic != name).then(|| ("topic".to_owned(), topic.clone()));
            let options = with_clause(&option.into_iter().collect());
            format!("CREATE TABLE {} ({}){options}", identifier(name), column_list(columns))
        }
    };
    Rows::of_texts(context, ["name", "statement"], vec![[name.clone(), statement]])
}

pub(super) fn has_postgres_types(view: &View) -> bool {
    match view.refresh_ms {
        Some(_) => view.settings.get("postgres_types").is_some_and(|it| it == "on"),
        None => wanted_semantics(view) >= Semantics::V6,
    }
}

pub(super) fn view_statement(
    kind: &str,
    name: &str,
    options: &BTreeMap<String, String>,
    query: &str,
) -> String {
    format!("CREATE {kind} {}{} AS {}", identifier(name), with_clause(options), query.trim())
}

/// The options of a view whose definition has only their effects.
pub(super) fn implied_options(view: &View) -> BTreeMap<String, String> {
    let duration = |millis: i64| format!("{millis} milliseconds");
    let unless_default =
        |millis: i64, default: &str| (interval_ms(default) != Ok(millis)).then(|| duration(millis));
    let format = view.output.map(|output| match output.format {
        OutputFormat::Avro => "avro".to_owned(),
        OutputFormat::Protobuf => "protobuf".to_owned(),
    });

    let options = [
        ("format", format),
        ("grace", unless_default(view.grace_ms, DEFAULT_GRACE)),
        ("idle_timeout", unless_default(view.idle_timeout_ms, DEFAULT_IDLE_TIMEOUT)),
        ("keep", view.keep_ms.map(duration)),
        ("time", view.time_field.clone()),
    ];
    options.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

fn with_clause(options: &BTreeMap<String, String>) -> String {
    let option = |(name, value): (&String, &String)| {
        let name = if name.contains('.') { identifier(name) } else { name.clone() };
        format!("{name} = '{}'", value.replace('\'', "''"))
    };
    let options: Vec<String> = options.iter().map(option).collect();
    if options.is_empty() { String::new() } else { format!(" WITH ({})", options.join(", ")) }
}

fn column_list(columns: &[Column]) -> String {
    let column =
        |it: &Column| format!("{} {}", identifier(&it.name), type_name(&it.column_type, it));
    columns.iter().map(column).collect::<Vec<_>>().join(", ")
}

fn type_name(column_type: &ColumnType, column: &Column) -> String {
    match column_type {
        ColumnType::List(item) => format!("{}[]", type_name(item, column)),
        ColumnType::BigInt if column.width == Some(IntegerWidth::Integer) => "integer".to_owned(),
        ColumnType::Timestamp if !column.is_local => "timestamptz".to_owned(),
        ColumnType::Struct(fields) => format!("struct<{}>", column_list(fields)),
        other => other.to_string(),
    }
}

fn identifier(name: &str) -> String {
    let is_plain = name.starts_with(|it: char| it.is_ascii_lowercase())
        && name.chars().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '_')
        && !ALL_KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(name));
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}
