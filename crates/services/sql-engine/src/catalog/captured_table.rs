//! The columns that a `postgres` or `mysql` pipe stores beside its position, and their changes.
//!
//! A change of a type starts a snapshot, whose ID in each record is thus the version of the types.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_definitions::PIPE_POSITIONS_TOPIC;
use keld_schemas::{SourceColumnType, TypeTree, Zone};
use keld_transport::timer;
use serde::Deserialize;

use crate::table::TableSpec;
use crate::types::ColumnType;
use crate::types::from_tree::SqlType;
use crate::{ErrorKind, Result, Semantics, SourceKind, StatementContext, definitions};

/// Bounds the wait for open transactions in the positions topic, which may be those of other pipes.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The newest columns of a captured table, which a pipe stores under `<pipe>/*/table/<topic>`.
#[derive(Debug, Default, Deserialize)]
pub(super) struct CapturedTable {
    columns: Vec<CapturedColumn>,
    /// The declared columns of a MySQL table.
    #[serde(default)]
    definition: serde_json::Value,
    /// The OID of `citext`, if a column has that type.
    citext: Option<u32>,
    since_ms: i64,
    /// The ID of the table's newest repeated snapshot. Earlier records may have had other types.
    #[serde(default)]
    snapshot: i64,
}

#[derive(Debug, Deserialize)]
struct CapturedColumn {
    name: String,
    #[serde(rename = "type")]
    of: SourceColumnType,
}

impl CapturedTable {
    /// The table whose events are in `topic`.
    pub(super) async fn read(context: &StatementContext, topic: &str) -> Result<Option<Self>> {
        let suffix = format!("/table/{topic}");
        let is_wanted = |key: &str| key.ends_with(&suffix);
        let stored =
            definitions::read_keys::<Self>(context, PIPE_POSITIONS_TOPIC, is_wanted).await?;
        // A deleted pipe may have written to the same topic.
        Ok(stored.valid.into_values().max_by_key(|it| it.since_ms))
    }

    /// Like [`Self::read`]. The table has no columns if it is missing or the user may not read it.
    async fn visible(context: &StatementContext, topic: &str) -> Result<Self> {
        match Self::read(context, topic).await {
            Err(error) if error.kind == ErrorKind::Denied => Ok(Self::default()),
            stored => Ok(stored?.unwrap_or_default()),
        }
    }

    /// The types of a row. An array keeps the type of its JSON.
    pub(super) fn row_types(&self) -> TypeTree {
        let columns = self.columns.iter().map(|it| (&*it.name, TypeTree::of_captured(it.of, None)));
        TypeTree::object(
            columns.filter(|(_, types)| types.declaration().is_some()),
            &TypeTree::Plain,
        )
    }

    /// Notes in `table` the source's columns, their kinds and their zones.
    pub(super) fn describe(&self, table: &mut TableSpec) {
        let types = self.sql_types();
        for column in &mut table.columns {
            column.is_local =
                types.get(&column.name).is_some_and(|it| it.zone == Some(Zone::Local));
        }

        for (name, SqlType { column_type, kind, .. }) in types {
            // MySQL's `TIME` is stored as an `interval`, and only its JSON tells them apart.
            let is_count = table
                .columns
                .iter()
                .any(|it| it.name == name && it.column_type == ColumnType::BigInt);
            let kind = match kind {
                Some(SourceKind::Interval) if is_count => Some(SourceKind::Duration),
                kind => kind,
            };
            table.source_kinds.extend(kind.map(|kind| (name.clone(), kind)));
            table.source_columns.insert(name, column_type);
        }
    }

    fn sql_types(&self) -> BTreeMap<String, SqlType> {
        let types = self.columns.iter().map(|CapturedColumn { name, of }| {
            // An enum of MySQL has an order of its own, and is otherwise the text that it is stored as.
            let mysql_kind = self.definition["columns"][name.to_lowercase()]["kind"].as_str();
            let kind = match self.citext == Some(of.id) {
                true => Some(SourceKind::Caseless),
                false => SqlType::of(&TypeTree::of_captured(*of, mysql_kind)).kind,
            };
            (name.clone(), SqlType { kind, ..SqlType::of(&TypeTree::of_captured(*of, None)) })
        });
        types.collect()
    }
}

/// Loads the column types that the source of `topic` has now, for its records from `version` on.
/// Without access to them, those records are read like the earlier ones.
pub async fn load_source_table(
    context: &StatementContext,
    topic: &str,
    version: i64,
) -> Result<()> {
    let table = CapturedTable::visible(context, topic).await?;
    context.schemas().set_source_types(topic, version, table.snapshot, table.row_types());
    Ok(())
}

/// Describes the first of the columns `projection` that the source of `table` has since removed or
/// given another type. Returns `None` without access to the source's types.
pub async fn changed_source_column(
    context: &StatementContext,
    table: &TableSpec,
    projection: &[usize],
    semantics: Semantics,
) -> Result<Option<String>> {
    // The source commits its types with the records, but each topic sees a commit at its own time.
    let clock = &*context.client().env().clock;
    let deadline = clock.monotonic() + COMMIT_TIMEOUT;
    timer::until(clock, deadline, context.await_transactions(PIPE_POSITIONS_TOPIC)).await.ok();

    let current = CapturedTable::visible(context, &table.topic).await?.sql_types();
    if current.is_empty() {
        return Ok(None);
    }

    for column in projection.iter().filter_map(|index| table.columns.get(*index)) {
        let subject = format!("column {} of {}", column.name, table.name);
        let current = current.get(&column.name);
        let (before, now) =
            match (table.source_columns.get(&column.name), current.map(|it| &it.column_type)) {
                (Some(_), None) => return Ok(Some(format!("{subject} was renamed or dropped"))),
                (Some(Some(before)), Some(Some(now))) => (before, now),
                // An old view has stored only the column's own type.
                (None, Some(Some(now)))
                    if !table.is_declared
                        && now.is_logical()
                        && column.column_type.is_logical() =>
                {
                    (&column.column_type, now)
                }
                _ => continue,
            };
        let fits = match (before, now) {
            (ColumnType::Decimal(_, before), ColumnType::Decimal(_, now)) => now <= before,
            _ => before == now,
        };
        if !fits {
            return Ok(Some(format!("{subject} has changed from {before} to {now}")));
        }
        if semantics >= Semantics::V6
            && !table.is_declared
            && !table.source_columns.is_empty()
            && let Some(zone) = current.and_then(|it| it.zone)
            && (zone == Zone::Local) != column.is_local
        {
            return Ok(Some(format!("{subject} has gained or lost its time zone")));
        }
    }
    Ok(None)
}

/// `table` with the widths that its integers now have at the source, as far as they are known. A
/// source sends no snapshot for a wider integer, because the values stay.
pub async fn with_current_widths(
    context: &StatementContext,
    table: &TableSpec,
) -> Result<TableSpec> {
    let mut current = table.clone();
    if table.is_declared || table.source_columns.is_empty() {
        return Ok(current);
    }

    for (name, now) in CapturedTable::visible(context, &table.topic).await?.sql_types() {
        if let Some(width) = now.kind.and_then(SourceKind::width)
            && let Some(SourceKind::Integer(known)) = current.source_kinds.get_mut(&name)
        {
            *known = width;
        }
    }
    Ok(current)
}

/// The columns that the source of `topic` has now, as far as they are known.
pub async fn source_column_names(context: &StatementContext, topic: &str) -> Result<Vec<String>> {
    Ok(CapturedTable::visible(context, topic)
        .await?
        .columns
        .into_iter()
        .map(|it| it.name)
        .collect())
}
