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
use crate::types::{Column, ColumnType, LOCAL_TIME, UTC};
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
    pub fn keeps_local_times(&self) -> bool {
        let is_local = |field: &FieldRef| matches!(field.data_type(), DataType::Timestamp(_, None));
        self.semantics == Semantics::V6 && self.plan.schema().fields().iter().any(is_local)
    }
}

/// Notes in a view's `columns` the zones that they have in its query. The topic holds only instants.
pub fn keep_zones(columns: &mut [Column], query: &Planned) {
    for column in columns {
        let Some((_, field)) = query.plan.schema().fields().find(&column.name) else { continue };
        column.zone = match field.data_type() {
            DataType::Timestamp(_, None) if query.keeps_local_times() => Some(NO_ZONE.to_owned()),
            other => of_type(other).map(str::to_owned),
        };
    }
}

/// Gives the columns of a view's `table` the zones that [`keep_zones`] has noted. With
/// `postgres_types`, a source's timestamps without a time zone are local times.
pub(crate) fn with_column_zones(
    name: &str,
    table: Arc<dyn TableProvider>,
    spec: &TableSpec,
    semantics: Semantics,
) -> Result<Arc<dyn TableProvider>> {
    let zones = spec.columns.iter().map(|column| {
        let is_local = semantics == Semantics::V6
            && column.column_type == ColumnType::Timestamp
            && spec.local_times.contains(&column.name);
        if is_local { Some(NO_ZONE) } else { column.zone.as_deref() }
    });
    let zones: Vec<Option<&str>> = zones.collect();
    if zones.iter().all(Option::is_none) {
        return Ok(table);
    }

    let rows =
        LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(table), None)?;
    let utc = ColumnType::Timestamp.arrow();
    let fields = rows.schema().iter().enumerate().map(|(index, (qualifier, field))| {
        let stored = Expr::from((qualifier, field));
        match zones.get(index).copied().flatten() {
            None => stored,
            Some(NO_ZONE) => cast(cast(stored, utc.clone()), LOCAL_TIME).alias(field.name()),
            Some(zone) => cast(stored, localized(&utc, zone)).alias(field.name()),
        }
    });
    let fields: Vec<Expr> = fields.collect();
    Ok(Arc::new(ViewTable::new(rows.project(fields)?.build()?, None)))
}
