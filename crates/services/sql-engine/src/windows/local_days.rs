//! Windows of one calendar day in a time zone, which have 23 or 25 hours when the clocks change.

use std::sync::Arc;

use chrono::{DateTime, NaiveDate, NaiveTime, TimeDelta, TimeZone as _};
use datafusion::arrow::array::AsArray as _;
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::datatypes::TimestampMicrosecondType;
use datafusion::common::{ScalarValue, exec_err};
use datafusion::logical_expr::ColumnarValue;

use crate::types::UTC;
use crate::{Result, time_zone};

/// `day_start(time, zone)` returns the first instant of the local day that contains `time`.
pub const DAY_START: &str = "day_start";

/// Like [`DAY_START`], for the next day.
pub const DAY_END: &str = "day_end";

/// The calendar days of a time zone.
#[derive(Clone, Copy, Debug)]
pub struct LocalDays(Tz);

impl LocalDays {
    /// The days of the zone with this name in the tz database.
    pub fn of(name: &str) -> Result<Self> {
        Ok(Self(time_zone::parse(name)?.as_deref().unwrap_or(UTC).parse::<Tz>()?))
    }

    /// The start and the end of the day that contains an instant, all in Unix microseconds.
    pub fn bounds(self, micros: i64) -> Option<[i64; 2]> {
        let date = DateTime::from_timestamp_micros(micros)?.with_timezone(&self.0).date_naive();
        Some([self.first_instant(date)?, self.first_instant(date.succ_opt()?)?])
    }

    /// Some zones skip midnight, and one has skipped a whole day.
    fn first_instant(self, date: NaiveDate) -> Option<i64> {
        let midnight = date.and_time(NaiveTime::MIN);
        (0..=24 * 4).find_map(|quarter| {
            let local = midnight.checked_add_signed(TimeDelta::minutes(15 * quarter))?;
            Some(self.0.from_local_datetime(&local).earliest()?.timestamp_micros())
        })
    }
}

/// The function that returns item `BOUND` of [`LocalDays::bounds`].
pub(super) fn day_bound<const BOUND: usize>(
    arguments: &[ColumnarValue],
) -> datafusion::error::Result<ColumnarValue> {
    let ColumnarValue::Scalar(ScalarValue::Utf8(Some(zone))) = &arguments[1] else {
        return exec_err!("the time zone of a window must be a constant");
    };
    let days = LocalDays::of(zone)?;
    let times = arguments[0].to_array(1)?;
    let bounds = times
        .as_primitive::<TimestampMicrosecondType>()
        .unary_opt::<_, TimestampMicrosecondType>(|time| Some(days.bounds(time)?[BOUND]));
    Ok(ColumnarValue::Array(Arc::new(bounds.with_timezone(UTC))))
}
