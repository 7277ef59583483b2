//! The time zone of a session. Timestamps are instants, so it changes only their Arrow type, by
//! which functions and output formats find the local time.

use std::sync::Arc;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};

use crate::{ErrorKind, Result};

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
