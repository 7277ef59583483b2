//! Detects that a source table has lost a column which a view reads, so that it writes no nulls
//! for it.
//!
//! A definition stores the fields that the table had when its query was written. A pipe describes its
//! table. Of another source only the events are known, and some of those leave null fields out.

use std::collections::{BTreeMap, BTreeSet};

use keld_sql_engine::change_events::row_fields;
use keld_sql_engine::definitions::{RowFields, View};
use keld_sql_engine::table::{TableSpec, Tables};
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::{
    ErrorKind, OffsetRange, Planned, RangeReader, Result, StatementContext, source_column_names,
};

use crate::event_fields::fields_read;

/// How far back the newest event with a row is sought, past deletes and transaction markers.
const TAIL_OFFSETS: i64 = 64;

/// The names of an event's fields, and whether each is null.
type EventFields = BTreeMap<String, bool>;

/// The current fields of those `tables` that have change events.
pub(crate) async fn current(
    context: &StatementContext,
    tables: &Tables,
) -> Result<BTreeMap<String, RowFields>> {
    let mut all = BTreeMap::new();
    for table in tables.values().filter(|it| it.is_debezium || it.has_change_events()) {
        let names = BTreeSet::from_iter(source_column_names(context, &table.topic).await?);
        let fields = match names.is_empty() {
            true => newest_event(context, table).await?.map(|(time_ms, fields)| RowFields {
                names: fields.into_keys().collect(),
                time_ms,
                is_captured: false,
            }),
            false => {
                let time_ms = context.client().env().clock.wall_ms();
                Some(RowFields { names, time_ms, is_captured: true })
            }
        };
        all.extend(fields.map(|it| (table.name.clone(), it)));
    }
    Ok(all)
}

/// Fails if a table has lost a column that the scheduled `view` reads.
pub(crate) async fn check_refresh(
    context: &StatementContext,
    view: &View,
    planned: &Planned,
) -> Result<()> {
    if view.row_fields.is_empty() {
        return Ok(());
    }

    for (table, read) in fields_read(planned)? {
        let Some(known) = view.row_fields.get(&table.name) else { continue };
        let names = source_column_names(context, &table.topic).await?;
        let missing = match names.is_empty() {
            true => newest_event(context, &table)
                .await?
                .and_then(|(_, event)| missing_from_event(&table, known, &read, &event)),
            false => read.intersection(&known.names).find(|name| !names.contains(name)),
        };
        if let Some(name) = missing {
            return Err(ErrorKind::Data.error(lost_column(&table, name)));
        }
    }
    Ok(())
}

/// The first of the fields `read` that `event` shows to be gone. Unless it is a pipe's, the event must
/// either have a null, which its source then does not leave out, or a field with a new name.
pub(crate) fn missing_from_event<'r>(
    table: &TableSpec,
    known: &RowFields,
    read: &'r BTreeSet<String>,
    event: &EventFields,
) -> Option<&'r String> {
    let missing = read.iter().find(|it| known.names.contains(*it) && !event.contains_key(*it))?;

    let after = table.columns.iter().find(|it| !table.is_debezium && it.name == "after");
    let columns = match after.map(|it| &it.column_type) {
        Some(ColumnType::Struct(fields)) => fields,
        _ => &table.columns,
    };
    let is_new =
        |name: &String| !known.names.contains(name) && columns.iter().all(|it| it.name != *name);
    (known.is_captured || event.iter().any(|(name, is_null)| *is_null || is_new(name)))
        .then_some(missing)
}

/// The error of a view that reads the column `name`.
pub(crate) fn lost_column(table: &TableSpec, name: &str) -> String {
    let first = if table.is_declared { "declare the table again, and then " } else { "" };
    format!(
        "column {name} of {} was renamed or dropped: {first}change the query with CREATE OR REPLACE",
        table.name
    )
}

/// The timestamp and the fields of the newest event with a row.
async fn newest_event(
    context: &StatementContext,
    table: &TableSpec,
) -> Result<Option<(i64, EventFields)>> {
    let mut records = Vec::new();
    for range in context.offsets_now(&table.topic).await?.ranges {
        let start = range.start.max(range.end - TAIL_OFFSETS);
        let mut reader = RangeReader::new(context.client(), OffsetRange { start, ..range });
        let mut newest = None;
        while let Some(chunk) = reader.next().await? {
            let schemas = context.schemas();
            schemas.load(schemas.missing_for(table, chunk.iter())).await?;
            let mut events = chunk.iter().rev();
            newest = events
                .find_map(|it| Some((it.timestamp, row_fields(table, schemas, it)?)))
                .or(newest);
        }
        records.extend(newest);
    }
    Ok(records.into_iter().max())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_gone_only_if_the_event_cannot_have_left_out_a_null() {
        let names: BTreeSet<String> = ["id", "phone", "note"].map(str::to_owned).into();
        let known = RowFields { names, time_ms: 0, is_captured: false };
        let read: BTreeSet<String> = ["phone", "older"].map(str::to_owned).into();
        let is_gone = |fields: &[(&str, bool)]| {
            let event = fields.iter().map(|(name, is_null)| ((*name).to_owned(), *is_null));
            missing_from_event(&TableSpec::default(), &known, &read, &event.collect()).is_some()
        };

        assert!(is_gone(&[("id", false), ("mobile", false)]));
        assert!(is_gone(&[("id", false), ("note", true)]));
        assert!(!is_gone(&[("id", false), ("note", false)]));
        assert!(!is_gone(&[("phone", true), ("mobile", false)]));
    }
}
