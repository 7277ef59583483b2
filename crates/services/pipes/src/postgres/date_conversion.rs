//! Converts PostgreSQL's dates and timestamps to and from numbers, over their whole range.
//!
//! PostgreSQL covers 4713 BC to 5874897 AD, and `jiff` only four-digit years. The Gregorian calendar
//! repeats every 400 years, so each date is moved into the cycle that starts in 2000.

use jiff::Span;
use jiff::civil::Date;

use crate::timestamps;

pub(super) const DAY_US: i64 = 86_400_000_000;

const CYCLE_YEARS: i64 = 400;
const CYCLE_DAYS: i64 = 146_097;
const CYCLE_START: Date = Date::constant(2000, 1, 1);

/// The days from the Unix epoch to [`CYCLE_START`].
const CYCLE_START_DAYS: i64 = 10_957;

/// Splits text such as `0044-03-15 BC` into the year as ISO 8601 counts it, in which 1 BC is 0, and
/// the text between the year and the era.
fn split_year(text: &str) -> Option<(i64, &str)> {
    let (text, is_bc) = text.strip_suffix(" BC").map_or((text, false), |text| (text, true));
    let (year, rest) = text.split_once('-')?;
    let year = i64::from(year.parse::<u32>().ok()?);
    Some((if is_bc { 1 - year } else { year }, rest))
}

/// Formats an ISO 8601 year and the text that follows it as PostgreSQL does.
fn join_year(year: i64, rest: &str) -> String {
    if year > 0 { format!("{year:04}-{rest}") } else { format!("{:04}-{rest} BC", 1 - year) }
}

/// The days from the Unix epoch to `month_day`, such as `03-15`, of `year`.
fn days(year: i64, month_day: &str) -> Option<i64> {
    let (month, day) = month_day.split_once('-')?;
    let moved = i16::try_from(2000 + year.rem_euclid(CYCLE_YEARS)).ok()?;
    let date = Date::new(moved, month.parse().ok()?, day.parse().ok()?).ok()?;
    let cycles = (year - 2000).div_euclid(CYCLE_YEARS);
    Some(CYCLE_START_DAYS + cycles * CYCLE_DAYS + date.duration_since(CYCLE_START).as_hours() / 24)
}

/// Parses a date into days since the Unix epoch.
pub(super) fn parse_days(text: &str) -> Option<i64> {
    let (year, month_day) = split_year(text)?;
    days(year, month_day)
}

/// Parses a timestamp without a zone into microseconds since the Unix epoch.
pub(super) fn parse_us(text: &str) -> Option<i64> {
    timestamps::us_of_text(text).or_else(|| {
        let (year, rest) = split_year(text)?;
        let (month_day, time) = rest.split_once(' ')?;
        let time_us = timestamps::us_of_text(&format!("1970-01-01 {time}"))?;
        days(year, month_day)?.checked_mul(DAY_US)?.checked_add(time_us)
    })
}

/// Formats the date `days` days after the Unix epoch as PostgreSQL does. The text `time` is
/// inserted after the date and before any ` BC` suffix.
pub(super) fn format_date(days: i64, time: &str) -> Option<String> {
    let days = days.checked_sub(CYCLE_START_DAYS)?;
    let within = Span::new().try_days(days.rem_euclid(CYCLE_DAYS)).ok()?;
    let date = CYCLE_START.checked_add(within).ok()?;
    let year = i64::from(date.year()) + days.div_euclid(CYCLE_DAYS) * CYCLE_YEARS;
    Some(join_year(year, &format!("{:02}-{:02}{time}", date.month(), date.day())))
}

/// Formats a time of day that is given in microseconds.
pub(super) fn format_time(us: i64) -> Option<String> {
    timestamps::civil_of_us(us).map(timestamps::time_of_day)
}

/// Converts a `timestamptz` in UTC to ISO 8601 with `digits` fractional digits. As in Java, a year
/// outside 0 to 9999 has a sign.
pub(super) fn to_iso(text: &str, digits: usize) -> Option<String> {
    let (year, rest) = split_year(text)?;
    let (month_day, time) = rest.strip_suffix("+00")?.split_once(' ')?;
    let (seconds, fraction) = time.split_once('.').unwrap_or((time, ""));
    let sign = match year {
        ..0 => "-",
        0..=9999 => "",
        _ => "+",
    };
    let point = if digits == 0 { "" } else { "." };
    Some(format!("{sign}{:04}-{month_day}T{seconds}{point}{fraction:0<digits$}Z", year.abs()))
}

/// Rewrites an ISO 8601 timestamp whose year PostgreSQL would not accept. Returns `None` for others.
pub(super) fn from_iso(text: &str) -> Option<String> {
    if !text.starts_with(['+', '-']) && !text.starts_with("0000-") {
        return None;
    }
    let (year, rest) = text.split_at_checked(1 + text.get(1..)?.find('-')?)?;
    Some(join_year(year.parse::<i32>().ok()?.into(), rest.get(1..)?))
}
