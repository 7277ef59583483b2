//! Gives columns the types that they have at their source, where JSON does not show them.
//!
//! The types come from Kafka Connect's schema in each record, or from the list of columns that a
//! `postgres` pipe stores beside its position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keld_record::Record;
use serde::Deserialize;

use crate::decode::logical_types::{SourceType, UNSCALED_DECIMAL, connect_types};
use crate::decode::{RecordDecoder, envelope};
use crate::table::{FieldEncoding, TableSpec};
use crate::types::ColumnType;
use crate::{ErrorKind, Result, StatementContext, definitions};

/// The topic in which a `postgres` pipe stores each table under `<pipe>/*/table/<topic>`.
const POSITIONS_TOPIC: &str = keld_definitions::PIPE_POSITIONS_TOPIC;

#[derive(Deserialize)]
struct CapturedTable {
    columns: Vec<CapturedColumn>,
    since_ms: i64,
}

#[derive(Deserialize)]
struct CapturedColumn {
    name: String,
    #[serde(rename = "type")]
    postgres_type: PostgresType,
}

#[derive(Clone, Copy, Deserialize)]
struct PostgresType {
    /// The OID.
    id: u32,
    modifier: i64,
}

/// Changes the types of `table`'s columns, except where that would make a record of `sample` invalid.
/// A transform may have masked a field, and PostgreSQL has values such as `infinity`.
pub(super) async fn apply(
    context: &StatementContext,
    table: &mut TableSpec,
    sample: &[Record],
) -> Result<()> {
    if context.settings().disable_source_types {
        return Ok(());
    }

    let types = match table.has_connect_envelope {
        true => of_connect_schemas(table, sample),
        false if table.is_debezium && is_from_pipe(sample) => of_pipe(context, table).await?,
        false => return Ok(()),
    };
    let changes = table.columns.iter().enumerate().filter_map(|(index, column)| {
        let wanted = types.get(&column.name)?;
        (wanted.0 != column.column_type || wanted.1.is_some()).then_some((index, wanted))
    });
    let changes: Vec<(usize, &SourceType)> = changes.collect();

    if changes.is_empty() || try_changes(context, table, &changes, sample)? {
        return Ok(());
    }
    for change @ (index, (wanted, _)) in changes {
        if !try_changes(context, table, &[change], sample)? && !table.is_declared {
            let column = &table.columns[index];
            context.progress().notice(format!(
                "column {} of topic {} is read as {}, because some values do not fit its source \
                 type {wanted}",
                column.name, table.topic, column.column_type
            ));
        }
    }
    Ok(())
}

/// Applies `changes`, unless fewer records of `sample` could then be decoded.
fn try_changes(
    context: &StatementContext,
    table: &mut TableSpec,
    changes: &[(usize, &SourceType)],
    sample: &[Record],
) -> Result<bool> {
    let mut changed = table.clone();
    for (index, (column_type, encoding)) in changes {
        let column = &mut changed.columns[*index];
        column.column_type = column_type.clone();
        changed.encodings.extend(encoding.map(|encoding| (column.name.clone(), encoding)));
    }

    let projection: Vec<usize> = changes.iter().map(|(index, _)| *index).collect();
    let failures = |table: &TableSpec| -> Result<usize> {
        let mut decoder =
            RecordDecoder::new(&Arc::new(table.clone()), &projection, context.schemas())?;
        Ok(sample.iter().filter(|record| decoder.push(0, record).is_err()).count())
    };
    let new_failures = failures(&changed)?;
    let fits = new_failures == 0 || new_failures <= failures(table)?;
    if fits {
        *table = changed;
    }
    Ok(fits)
}

fn of_connect_schemas(table: &TableSpec, sample: &[Record]) -> BTreeMap<String, SourceType> {
    let values = sample.iter().filter_map(|record| record.value.as_deref());
    let schemas: BTreeSet<&[u8]> =
        values.filter_map(|value| envelope::fields(value, ["schema"])?[0]).collect();

    let mut types: BTreeMap<String, SourceType> = BTreeMap::new();
    for (name, found) in schemas.into_iter().flat_map(|it| connect_types(it, table.is_debezium)) {
        types.entry(name).and_modify(|known| known.0.widen(found.0.clone())).or_insert(found);
    }
    types
}

fn is_from_pipe(sample: &[Record]) -> bool {
    let version = |record: &Record| {
        let source = envelope::fields(record.value.as_deref()?, ["source"])?[0]?;
        Some(envelope::fields(source, ["version"])?[0]?.starts_with(b"\"keld-"))
    };
    sample.iter().find_map(version) == Some(true)
}

async fn of_pipe(
    context: &StatementContext,
    table: &TableSpec,
) -> Result<BTreeMap<String, SourceType>> {
    let suffix = format!("/table/{}", table.topic);
    let stored =
        definitions::read_keys(context, POSITIONS_TOPIC, |key| key.ends_with(&suffix)).await;
    let (tables, cause) = match stored {
        Err(error) if error.kind == ErrorKind::Denied => {
            (BTreeMap::new(), format!("you lack Read on topic {POSITIONS_TOPIC}"))
        }
        stored => (stored?.valid, "no pipe of this cluster writes it".to_owned()),
    };

    // A deleted pipe may have written to the same topic.
    let Some(captured) = tables.into_values().max_by_key(|it: &CapturedTable| it.since_ms) else {
        if !table.is_declared {
            context.progress().notice(format!(
                "the source types of topic {} are unknown, because {cause}: numeric columns are \
                 read as text, and dates and timestamps as numbers",
                table.topic
            ));
        }
        return Ok(BTreeMap::new());
    };
    let typed = |column: CapturedColumn| Some((column.name, column.postgres_type.source_type()?));
    Ok(captured.columns.into_iter().filter_map(typed).collect())
}

impl PostgresType {
    fn source_type(self) -> Option<SourceType> {
        let column_type = match self.id {
            16 => ColumnType::Boolean,
            17 => ColumnType::Bytes,
            20 | 21 | 23 => ColumnType::BigInt,
            25 | 1042 | 1043 => ColumnType::Text,
            700 | 701 => ColumnType::Double,
            1082 => ColumnType::Date,
            // A `timestamp` with more than three fractional digits is written in microseconds.
            1114 if !(0..=3).contains(&self.modifier) => {
                return Some((ColumnType::Timestamp, Some(FieldEncoding::Micros)));
            }
            1114 | 1184 => ColumnType::Timestamp,
            1700 if self.modifier < 4 => {
                return Some((UNSCALED_DECIMAL, Some(FieldEncoding::DecimalText)));
            }
            // The modifier of a `numeric` is 4 more than its precision and its 11 bits of scale.
            1700 => {
                let bits = self.modifier - 4;
                ColumnType::decimal((bits >> 16).unsigned_abs(), bits & 0x7ff)?
            }
            _ => return None,
        };
        Some((column_type, None))
    }
}
