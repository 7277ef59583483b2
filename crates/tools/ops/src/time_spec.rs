//! Parses human-friendly times: `10m` or `2d` (ago), `14:30`, `yesterday`, `2026-05-01`.
//!
//! A date or time without a zone is in the local time zone. [`shown`] prints the zone that was
//! used.

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use crate::command_error::Failure;

/// The smallest number without a unit that is accepted as a time in epoch milliseconds. A smaller
/// number is assumed to be in epoch seconds, or a duration whose unit the user forgot.
const MILLISECONDS_MIN: i64 = 100_000_000_000;

/// The same time in epoch seconds. As a duration, it would be three years even in seconds.
const SECONDS_MIN: i64 = MILLISECONDS_MIN / 1000;

/// A point in time that was parsed from a command-line argument.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeSpec {
    /// Milliseconds since the Unix epoch.
    pub ms: i64,
    /// Whether the user gave the time without a time zone, so that it was interpreted in the local
    /// zone.
    pub is_local: bool,
}

/// Converts `wall_ms`, in epoch milliseconds, to a date and time in the system's time zone.
pub fn now(wall_ms: i64) -> ZonedDateTime {
    Timestamp::from_millisecond(wall_ms).unwrap_or_default().to_zoned_datetime(TimeZone::system())
}

/// Formats a time with its zone abbreviation.
pub fn shown(ms: i64, now: &ZonedDateTime) -> String {
    let time = Timestamp::from_millisecond(ms).unwrap_or_default();
    time.to_zoned_datetime(now.time_zone().clone()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string()
}

impl TimeSpec {
    /// Parses a point in time that the user typed. Relative times, such as a duration or a time of
    /// day, are resolved against `now`.
    pub fn parse(text: &str, now: &ZonedDateTime) -> Result<Self, Failure> {
        let text = text.trim();
        let exactly = |ms| Self { ms, is_local: false };
        if let Ok(ms) = text.parse::<i64>() {
            return if ms.saturating_abs() >= MILLISECONDS_MIN {
                Ok(exactly(ms))
            } else if ms >= SECONDS_MIN {
                Err(Failure::usage(format!(
                    "`{text}` looks like Unix seconds, but a timestamp must be in milliseconds: \
                     write {text}000"
                )))
            } else {
                Err(Failure::usage(format!("`{text}` has no unit: write {text}m or {text}h")))
            };
        }
        if let Ok(time) = text.parse::<Timestamp>() {
            return Ok(exactly(time.as_millisecond()));
        }
        if let Some(back) = duration_ms(text) {
            return Ok(exactly(now.timestamp().as_millisecond().saturating_sub(back.abs())));
        }
        civil(text, now)
            .and_then(|time| time.to_zoned_datetime(now.time_zone().clone()).ok())
            .map(|time| Self { ms: time.timestamp().as_millisecond(), is_local: true })
            .ok_or_else(|| {
                Failure::usage(format!(
                    "invalid time `{text}`: expected a duration (10m, 2h30m, 3d), a time of day (14:30), \
                     yesterday, or a date (2026-05-01, 2026-05-01T14:30, with Z for UTC)"
                ))
            })
    }
}

/// Parses a date or a time of day. A time of day means its most recent occurrence.
fn civil(text: &str, now: &ZonedDateTime) -> Option<DateTime> {
    let today = now.date();
    match text {
        "now" => return Some(now.datetime()),
        "today" => return Some(today.into()),
        "yesterday" => return Some(today.yesterday().ok()?.into()),
        _ => {}
    }
    if text.contains(':') && !text.contains(['-', 'T', ' ']) {
        let time = text.parse::<Time>().ok()?;
        let day = if time > now.time() { today.yesterday().ok()? } else { today };
        return Some(day.to_datetime(time));
    }
    text.parse().ok()
}

/// Parses an ISO 8601 date and time to epoch milliseconds. Without an offset it is in UTC.
pub fn utc_ms(text: &str) -> Option<i64> {
    let in_utc =
        || Some(text.parse::<DateTime>().ok()?.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp());
    let time = text.parse::<Timestamp>().ok().or_else(in_utc);
    time.filter(|_| text.contains('T')).map(Timestamp::as_millisecond)
}

/// Parses a duration such as `1h30m`, `2 days` or ISO 8601. The largest unit is weeks.
pub fn duration_ms(text: &str) -> Option<i64> {
    let span: jiff::Span = text.parse().ok()?;
    let relative = jiff::SpanRelativeTo::days_are_24_hours();
    let total = span.total((jiff::Unit::Millisecond, relative)).ok()?;
    // Beyond this an `f64` cannot represent milliseconds exactly, and no log is that old.
    if !total.is_finite() || total.abs() > 9e15 {
        return None;
    }
    #[allow(clippy::cast_possible_truncation, reason = "bounded on the line above")]
    Some(total as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Noon on 2 May 2026 in a zone two hours ahead of UTC.
    fn noon() -> ZonedDateTime {
        let time: Timestamp = "2026-05-02T10:00:00Z".parse().expect("a time");
        time.to_zoned_datetime(TimeZone::fixed(jiff::tz::offset(2)))
    }

    fn moment(text: &str) -> (String, bool) {
        let moment = TimeSpec::parse(text, &noon()).expect(text);
        (Timestamp::from_millisecond(moment.ms).expect("a time").to_string(), moment.is_local)
    }

    #[test]
    fn relative_and_absolute_times_are_parsed() {
        for (text, time, is_local) in [
            ("10m", "2026-05-02T09:50:00Z", false),
            ("2h30m", "2026-05-02T07:30:00Z", false),
            ("3d", "2026-04-29T10:00:00Z", false),
            ("1 week", "2026-04-25T10:00:00Z", false),
            ("PT1H", "2026-05-02T09:00:00Z", false),
            ("1777716000000", "2026-05-02T10:00:00Z", false),
            ("2026-05-01T00:00:00Z", "2026-05-01T00:00:00Z", false),
            ("2026-05-01T00:00:00+01:00", "2026-04-30T23:00:00Z", false),
            ("now", "2026-05-02T10:00:00Z", true),
            ("today", "2026-05-01T22:00:00Z", true),
            ("yesterday", "2026-04-30T22:00:00Z", true),
            ("11:30", "2026-05-02T09:30:00Z", true),
            ("23:00", "2026-05-01T21:00:00Z", true),
            ("2026-05-01", "2026-04-30T22:00:00Z", true),
            ("2026-05-01 14:30", "2026-05-01T12:30:00Z", true),
            ("2026-05-01T14:30:05", "2026-05-01T12:30:05Z", true),
        ] {
            assert_eq!(moment(text), (time.to_owned(), is_local), "{text}");
        }
    }

    #[test]
    fn an_invalid_time_is_rejected_with_examples() {
        for text in ["soon", "", "1x", "25:00", "2026-13-01"] {
            let failure = TimeSpec::parse(text, &noon()).expect_err(text);
            assert!(failure.message().contains("a date (2026-05-01"), "{}", failure.message());
        }
        let failure = TimeSpec::parse("90", &noon()).expect_err("no unit");
        assert_eq!(failure.message(), "`90` has no unit: write 90m or 90h");
        let failure = TimeSpec::parse("1777716000", &noon()).expect_err("seconds");
        assert!(failure.message().ends_with("must be in milliseconds: write 1777716000000"));
    }

    #[test]
    fn a_time_is_shown_with_its_zone() {
        assert_eq!(shown(1_777_716_000_000, &noon()), "2026-05-02 12:00:00 +02");
    }
}
