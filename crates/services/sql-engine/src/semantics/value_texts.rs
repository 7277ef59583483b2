//! Prints times, intervals, floating-point numbers, booleans and lists as PostgreSQL does.

use std::fmt::{Display, LowerExp};
use std::sync::Arc;

use chrono::{DateTime, Datelike as _, NaiveTime, Offset as _};
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{Array, ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Float32Type, Float64Type, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use datafusion::arrow::temporal_conversions::time64us_to_time;
use datafusion::error::Result;

use super::interval_fields::{self, IntervalFields};
use super::intervals::is_interval;
use super::lists::item_type;
use crate::ErrorKind;
use crate::types::UTC;

#[derive(Clone, Copy)]
pub(super) enum TimeStyle {
    /// `2026-01-02 12:30:00.5+00`
    Text,
    /// `2026-01-02T12:30:00.5+00:00`
    Json,
}

/// Converts intervals, or lists of them, to PostgreSQL's text. Other values stay as they are.
pub fn print_intervals(values: &ArrayRef) -> crate::Result<ArrayRef> {
    Ok(if is_interval(item_type(values.data_type())) { print(values)? } else { Arc::clone(values) })
}

/// Whether this is a timestamp, a time of day or an interval.
pub(super) fn is_time(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(..) | DataType::Time32(_) | DataType::Time64(_))
        || is_interval(data_type)
}

pub(super) fn print(values: &ArrayRef) -> Result<ArrayRef> {
    let texts: StringArray = match values.data_type() {
        DataType::Boolean => {
            values.as_boolean().iter().map(|it| Some(if it? { "t" } else { "f" })).collect()
        }
        DataType::Float32 => {
            let floats = values.as_primitive::<Float32Type>().iter();
            floats.map(|it| Some(float_text(it?, f32::DIGITS))).collect()
        }
        DataType::Float64 => {
            let floats = values.as_primitive::<Float64Type>().iter();
            floats.map(|it| Some(float_text(it?, f64::DIGITS))).collect()
        }
        DataType::List(_) => {
            let lists = values.as_list::<i32>().iter();
            lists.map(|it| it.as_ref().map(list_text).transpose()).collect::<Result<_>>()?
        }
        own if is_time(own) => times(values.as_ref(), TimeStyle::Text)?,
        _ => return Ok(cast(values, &DataType::Utf8)?),
    };
    Ok(Arc::new(texts))
}

pub(super) fn times(values: &dyn Array, style: TimeStyle) -> Result<StringArray> {
    if is_interval(values.data_type()) {
        let intervals = interval_fields::read(values)?;
        return Ok(intervals.into_iter().map(|it| it.map(IntervalFields::text)).collect());
    }

    let DataType::Timestamp(_, name) = values.data_type() else {
        let times = cast(values, &DataType::Time64(TimeUnit::Microsecond))?;
        let times = times.as_primitive::<Time64MicrosecondType>().iter();
        return texts(times, |micros| time64us_to_time(micros).map(time_text));
    };

    let zone: Tz = name.as_deref().unwrap_or(UTC).parse()?;
    let times = cast(values, &DataType::Timestamp(TimeUnit::Microsecond, name.clone()))?;
    texts(times.as_primitive::<TimestampMicrosecondType>().iter(), |micros| {
        let time = DateTime::from_timestamp_micros(micros)?.with_timezone(&zone);
        let offset = name.as_ref().map(|_| time.offset().fix().to_string()).unwrap_or_default();
        let (separator, offset) = match style {
            TimeStyle::Text => (' ', offset.trim_end_matches(":00")),
            TimeStyle::Json => ('T', offset.as_str()),
        };
        let (is_common_era, year) = time.year_ce();
        let era = if is_common_era { "" } else { " BC" };
        let clock = time_text(time.time());
        Some(format!(
            "{year:04}-{:02}-{:02}{separator}{clock}{offset}{era}",
            time.month(),
            time.day()
        ))
    })
}

fn texts(
    micros: impl Iterator<Item = Option<i64>>,
    print: impl Fn(i64) -> Option<String>,
) -> Result<StringArray> {
    let text = |micros| print(micros).ok_or_else(|| ErrorKind::Data.error("time out of range"));
    let texts: crate::Result<StringArray> = micros.map(|it| it.map(text).transpose()).collect();
    Ok(texts?)
}

fn time_text(time: NaiveTime) -> String {
    let text = time.to_string();
    if text.contains('.') { text.trim_end_matches('0').to_owned() } else { text }
}

/// The text has an exponent below 0.0001, and with more than `digits_max` digits before the point.
fn float_text(value: impl Display + LowerExp, digits_max: u32) -> String {
    let scientific = format!("{value:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or_default();
    match exponent.parse::<i64>() {
        Ok(exponent) if (-4..i64::from(digits_max)).contains(&exponent) => value.to_string(),
        Ok(exponent) => format!("{digits}e{exponent:+03}"),
        Err(_) => scientific.replace("inf", "Infinity"),
    }
}

fn list_text(items: &ArrayRef) -> Result<String> {
    let needs_quotes = |text: &str| {
        text.is_empty()
            || text.eq_ignore_ascii_case("null")
            || text.contains(['{', '}', ',', '"', '\\', ' ', '\t', '\n', '\r', '\x0b', '\x0c'])
    };
    let texts = print(items)?;
    let quoted = texts.as_string::<i32>().iter().map(|text| match text {
        Some(text) if !items.data_type().is_nested() && needs_quotes(text) => {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
        }
        other => other.unwrap_or("NULL").to_owned(),
    });
    Ok(format!("{{{}}}", quoted.collect::<Vec<_>>().join(",")))
}
