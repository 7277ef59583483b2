//! Converts single values that are text: a CSV cell with a date to ISO 8601, and a logfmt value to
//! the type that it spells.

use std::str::FromStr;

use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use serde_json::{Map, Value};

use crate::error::RecordError;
use crate::log_layout::dates::LogZone;
use crate::pipe_record::{DecimalMark, Item, Payload};

/// The `strptime` format of the dates or times in one column, written as `COLUMN=FORMAT`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DateColumn {
    column: String,
    format: String,
    /// The zone of times without an offset.
    zone: TimeZone,
}

/// A [`DateColumn`] without a column or a format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected COLUMN=FORMAT, such as day=%d.%m.%Y")]
pub struct InvalidDateColumn;

impl FromStr for DateColumn {
    type Err = InvalidDateColumn;

    fn from_str(text: &str) -> Result<Self, InvalidDateColumn> {
        let parts = text.rsplit_once('=').filter(|(_, format)| format.contains('%'));
        let (column, format) = parts.ok_or(InvalidDateColumn)?;
        Ok(Self { column: column.to_owned(), format: format.to_owned(), zone: TimeZone::UTC })
    }
}

impl DateColumn {
    /// Reads times without an offset in `zone` instead of UTC.
    #[must_use]
    pub fn in_zone(self, zone: LogZone) -> Self {
        Self { zone: zone.zone, ..self }
    }

    pub(crate) fn column(&self) -> &str {
        &self.column
    }

    /// Rewrites this column of a CSV row as ISO 8601. An empty cell stays empty.
    pub fn convert(&self, row: &mut Item) -> Result<(), RecordError> {
        let refused = |reason| RecordError::Cell { column: self.column.clone(), reason };
        let cell = cells(row).and_then(|cells| cells.get_mut(&self.column));
        let cell = cell.ok_or_else(|| refused("the input has no such column".to_owned()))?;
        let Some(text) = cell.as_str().map(str::trim).filter(|it| !it.is_empty()) else {
            return Ok(());
        };

        let mismatch =
            |error| refused(format!("`{text:.40}` does not match {}: {error}", self.format));
        let converted = self.iso_8601(text).map_err(mismatch)?;

        // `%Y` also takes a year of two digits, and means it literally.
        let year = strtime::parse(&self.format, text).ok().and_then(|parsed| parsed.year());
        let early_year = year.filter(|year| (0..1000).contains(year));
        if let Some(year) = early_year.filter(|year| !text.contains(&format!("{year:04}"))) {
            return Err(refused(format!(
                "`{text:.40}` would be in the year {year}; use %y for years of two digits"
            )));
        }
        *cell = converted.into();
        Ok(())
    }

    fn iso_8601(&self, text: &str) -> Result<String, jiff::Error> {
        let parsed = strtime::parse(&self.format, text)?;
        Ok(if let Ok(time) = parsed.to_timestamp() {
            time.to_string()
        } else if parsed.hour().is_some() {
            parsed.to_datetime()?.to_zoned_datetime(self.zone.clone())?.timestamp().to_string()
        } else {
            parsed.to_date()?.to_string()
        })
    }
}

fn cells(row: &mut Item) -> Option<&mut Map<String, Value>> {
    match &mut row.value {
        Payload::Json(value) => value.as_object_mut(),
        _ => None,
    }
}

pub(crate) fn inferred(text: &str, mark: DecimalMark) -> Option<Value> {
    if text.is_empty() {
        return Some(Value::Null);
    }
    if let Ok(flag) = text.to_ascii_lowercase().parse::<bool>() {
        return Some(flag.into());
    }

    // JSON's grammar leaves `007` and `+48` alone. `12E3` is more often a code than a number.
    let point = if mark == DecimalMark::Comma { ',' } else { '.' };
    let is_plain = text.chars().all(|it| it.is_ascii_digit() || it == '-' || it == point);
    is_plain.then(|| text.replace(point, ".").parse().ok().map(Value::Number))?
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_cells_that_lose_nothing_become_numbers() {
        for (text, mark, expected) in [
            ("9.50", DecimalMark::Point, Some("9.50")),
            ("-12345678901234567890123", DecimalMark::Point, Some("-12345678901234567890123")),
            ("1,5", DecimalMark::Comma, Some("1.5")),
            ("TRUE", DecimalMark::Point, Some("true")),
            ("", DecimalMark::Point, Some("null")),
            ("1.500", DecimalMark::Comma, None),
            ("007", DecimalMark::Point, None),
            ("+48", DecimalMark::Point, None),
            ("12E3", DecimalMark::Point, None),
            ("2026-01-02", DecimalMark::Point, None),
        ] {
            let found = inferred(text, mark).map(|it| it.to_string());
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn dates_and_times_become_iso_8601() {
        let converted = |option: &str, cell: &str| {
            let mut row = Item::new(json!({ "at": cell }), 0);
            let result = option.parse::<DateColumn>().unwrap().convert(&mut row);
            result.map_or_else(|error| error.to_string(), |()| row.text().into_owned())
        };
        for (option, cell, expected) in [
            ("at=%d.%m.%Y", "02.01.2026", r#""2026-01-02""#),
            ("at=%m/%d/%Y %H:%M", "01/02/2026 03:04", r#""2026-01-02T03:04:00Z""#),
            ("at=%F %R %z", "2026-01-02 03:04 +0100", r#""2026-01-02T02:04:00Z""#),
            ("at=%d.%m.%Y", "", r#""at":"""#),
            ("at=%d.%m.%Y", "30.02.2026", "`30.02.2026` does not match"),
            ("at=%d.%m.%Y", "01.02.26", "in the year 26; use %y"),
            ("at=%d.%m.%y", "01.02.26", r#""2026-02-01""#),
            ("at=%F", "0001-01-01", r#""0001-01-01""#),
            ("day=%F", "", "no such column"),
        ] {
            let found = converted(option, cell);
            assert!(found.contains(expected), "{found}");
        }

        let local =
            "at=%F %R".parse::<DateColumn>().unwrap().in_zone(LogZone::parse("+02:00").unwrap());
        assert_eq!(local.iso_8601("2026-01-02 03:04").unwrap(), "2026-01-02T01:04:00Z");
    }
}
