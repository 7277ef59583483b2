//! The time zone of a session. Timestamps are instants, so it changes only their Arrow type, by
//! which functions and output formats find the local time.

use std::sync::Arc;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, cast};

use crate::table::TableSpec;
use crate::types::{Column, ColumnType, LOCAL_TIME, UTC, mark_local_times};
use crate::{ErrorKind, Planned, Result, Semantics};

/// The zone of a view's column of local times, which are stored as if they were in UTC.
const NO_ZONE: &str = "none";

/// Returns the zone that `SET timezone` names, or `None` for UTC.
pub(crate) fn parse(name: &str) -> Result<Option<String>> {
    let is_utc = |it: &&str| name.eq_ignore_ascii_case(it);
    if ["utc", "etc/utc", "gmt", "z", "+00:00", "local"].iter().any(is_utc) {
        return Ok(None);
    }

    // PostgreSQL reads '+02:00' as west of Greenwich, and Arrow as east.
    if name.starts_with(char::is_alphabetic) && name.parse::<Tz>().is_ok() {
        return Ok(Some(name.to_owned()));
    }
    Err(ErrorKind::Invalid
        .error(format!("unknown timezone {name}"))
        .with_hint("use a name of the tz database with its capitals, such as 'Europe/Warsaw'"))
}

/// The type with all its timestamps in `zone`.
pub(crate) fn localized(data_type: &DataType, zone: &str) -> DataType {
    match data_type {
        DataType::Timestamp(unit, Some(_)) => DataType::Timestamp(*unit, Some(zone.into())),
        DataType::List(item) => DataType::List(localized_field(item, zone)),
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().map(|field| localized_field(field, zone)).collect())
        }
        other => other.clone(),
    }
}

pub(crate) fn localized_field(field: &Field, zone: &str) -> FieldRef {
    Arc::new(field.clone().with_data_type(localized(field.data_type(), zone)))
}

/// The zone of a timestamp type, unless it is UTC.
pub(crate) fn of_type(data_type: &DataType) -> Option<&str> {
    match data_type {
        DataType::Timestamp(_, Some(zone)) if ![UTC, "UTC"].contains(&&**zone) => Some(zone),
        _ => None,
    }
}

impl Planned {
    /// Whether a view of this query has a column of local times. Earlier rules made them instants.
    fn keeps_local_times(&self) -> bool {
        let mut fields = self.plan.schema().fields().iter();
        self.semantics >= Semantics::V6 && fields.any(|it| has_local_time(it.data_type(), &[]))
    }
}

/// Whether there is a local time at `path`, or below it.
fn has_local_time(data_type: &DataType, path: &[&str]) -> bool {
    match (data_type, path) {
        (DataType::List(item), _) => has_local_time(item.data_type(), path),
        (DataType::Struct(fields), []) => {
            fields.iter().any(|it| has_local_time(it.data_type(), path))
        }
        (DataType::Struct(fields), [name, rest @ ..]) => {
            fields.find(name).is_some_and(|(_, it)| has_local_time(it.data_type(), rest))
        }
        _ => matches!(data_type, DataType::Timestamp(_, None)),
    }
}

/// The type of a column whose instants are in `zone`, and whose local times have none.
fn with_local_times(column_type: &ColumnType, is_local: bool, zone: &str) -> DataType {
    let field = |it: &Column| {
        it.field().with_data_type(with_local_times(&it.column_type, it.is_local, zone))
    };
    match column_type {
        ColumnType::Timestamp if is_local => LOCAL_TIME,
        ColumnType::List(item) => DataType::new_list(with_local_times(item, is_local, zone), true),
        ColumnType::Struct(fields) => DataType::Struct(fields.iter().map(field).collect()),
        other => localized(&other.arrow(), zone),
    }
}

/// Notes in a view's `columns` the zones that they have in its query. The topic holds only instants.
pub fn keep_zones(columns: &mut [Column], query: &Planned) {
    if query.keeps_local_times() {
        let row = DataType::Struct(query.plan.schema().fields().clone());
        mark_local_times(columns, &[], &|path| Some(has_local_time(&row, path)));
    }

    // As in PostgreSQL, each reader sees an instant in the zone of its own session.
    let session_zone = query.state.config_options().execution.time_zone.as_deref();
    let is_chosen = |zone: &&str| query.semantics < Semantics::V6 || Some(*zone) != session_zone;
    for column in columns {
        let Some((_, field)) = query.plan.schema().fields().find(&column.name) else { continue };
        column.zone = match field.data_type() {
            DataType::Timestamp(_, None) if query.keeps_local_times() => Some(NO_ZONE.to_owned()),
            other => of_type(other).filter(is_chosen).map(str::to_owned),
        };
    }
}

/// Gives the columns of a view's `table` the zones that [`keep_zones`] has noted. With
/// `postgres_types`, timestamps without a time zone are local times.
pub(crate) fn with_column_zones(
    name: &str,
    table: Arc<dyn TableProvider>,
    spec: &TableSpec,
    session_zone: &str,
) -> Result<Arc<dyn TableProvider>> {
    let types = spec.columns.iter().map(|column| match column.zone.as_deref() {
        Some(NO_ZONE) => Some(LOCAL_TIME),
        Some(zone) => Some(localized(&ColumnType::Timestamp.arrow(), zone)),
        None => Some(with_local_times(&column.column_type, column.is_local, session_zone))
            .filter(|it| spec.reads_local_times && has_local_time(it, &[])),
    });
    let types: Vec<Option<DataType>> = types.collect();
    if types.iter().all(Option::is_none) {
        return Ok(table);
    }

    let rows =
        LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(table), None)?;
    let fields = rows.schema().iter().enumerate().map(|(index, (qualifier, field))| {
        let stored = Expr::from((qualifier, field));
        match types.get(index).cloned().flatten() {
            None => stored,
            Some(wanted) => {
                cast(cast(stored, localized(field.data_type(), UTC)), wanted).alias(field.name())
            }
        }
    });
    let fields: Vec<Expr> = fields.collect();
    Ok(Arc::new(ViewTable::new(rows.project(fields)?.build()?, None)))
}
