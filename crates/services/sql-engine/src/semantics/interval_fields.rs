//! The months, days and time of an interval as PostgreSQL keeps and prints them.

use datafusion::arrow::array::{Array, AsArray as _};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, DurationMicrosecondType, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit,
};
use datafusion::error::Result;

use super::intervals::{DAY_NANOS, INTERVAL, MONTH_DAYS};

const DAY_MICROS: i64 = DAY_NANOS / 1000;

/// 365.25 days.
const YEAR_MICROS: i64 = 365 * DAY_MICROS + DAY_MICROS / 4;

/// Each field has its own sign.
#[derive(Clone, Copy)]
pub(super) struct IntervalFields {
    months: i64,
    days: i64,
    micros: i64,
}

/// A duration is a difference of timestamps, in which PostgreSQL counts 24 hours as a day.
pub(super) fn read(values: &dyn Array) -> Result<Vec<Option<IntervalFields>>> {
    if matches!(values.data_type(), DataType::Duration(_)) {
        let split =
            |it: i64| IntervalFields { months: 0, days: it / DAY_MICROS, micros: it % DAY_MICROS };
        let durations = cast(values, &DataType::Duration(TimeUnit::Microsecond))?;
        let durations = durations.as_primitive::<DurationMicrosecondType>();
        return Ok(durations.iter().map(|it| it.map(split)).collect());
    }

    let widen = |it: IntervalMonthDayNano| IntervalFields {
        months: it.months.into(),
        days: it.days.into(),
        micros: it.nanoseconds / 1000,
    };
    let intervals = cast(values, &INTERVAL)?;
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    Ok(intervals.iter().map(|it| it.map(widen)).collect())
}

impl IntervalFields {
    pub(super) fn epoch_micros(self) -> i128 {
        let days = self.months % 12 * i64::from(MONTH_DAYS) + self.days;
        i128::from(self.months / 12) * i128::from(YEAR_MICROS)
            + i128::from(days) * i128::from(DAY_MICROS)
            + i128::from(self.micros)
    }

    /// As in `-1 years -2 mons +3 days 04:05:06.5`: a field after a negative one shows its sign.
    pub(super) fn text(self) -> String {
        let mut parts = Vec::new();
        let mut plus = "";
        for (count, unit) in
            [(self.months / 12, "year"), (self.months % 12, "mon"), (self.days, "day")]
        {
            if count != 0 {
                let sign = if count < 0 { "" } else { plus };
                let plural = if count == 1 { "" } else { "s" };
                parts.push(format!("{sign}{count} {unit}{plural}"));
                plus = if count < 0 { "+" } else { "" };
            }
        }

        if self.micros != 0 || parts.is_empty() {
            let sign = if self.micros < 0 { "-" } else { plus };
            let seconds = self.micros.unsigned_abs() / 1_000_000;
            let fraction = format!(".{:06}", self.micros.unsigned_abs() % 1_000_000);
            parts.push(format!(
                "{sign}{:02}:{:02}:{:02}{}",
                seconds / 3600,
                seconds / 60 % 60,
                seconds % 60,
                fraction.trim_end_matches(['0', '.'])
            ));
        }
        parts.join(" ")
    }
}
