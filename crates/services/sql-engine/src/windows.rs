//! The functions behind `TUMBLE`, `HOP`, `SESSION` and `as_of`. Fixed windows are aligned to the Unix epoch.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, AsArray as _, BooleanArray, ListBuilder, TimestampMicrosecondBuilder,
};
use datafusion::arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;
use datafusion::arrow::datatypes::{DataType, TimestampMicrosecondType};
use datafusion::common::{ScalarValue, exec_err};
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

use crate::time_zone::localized;
use crate::types::{ColumnType, UTC};
use crate::{ErrorKind, Result};

mod local_days;
mod sessions;

use local_days::day_bound;
pub use local_days::{DAY_END, DAY_START, LocalDays};
pub(crate) use sessions::session_functions;

/// `session_start(time, gap_ms) OVER (ORDER BY time)` returns the first time of the row's session.
pub const SESSION_START: &str = "session_start";

/// Like [`SESSION_START`], for the session's last time plus the gap.
pub const SESSION_END: &str = "session_end";

/// `tumble_start(time, size_ms)` returns the start of the window that contains `time`.
pub const TUMBLE_START: &str = "tumble_start";

/// `hop_starts(time, slide_ms, size_ms)` returns the starts of the windows that contain `time`.
pub const HOP_STARTS: &str = "hop_starts";

/// `valid_at(time, start, end)` tests whether `time` is from `start` to before `end`, or `end` is null.
pub const VALID_AT: &str = "valid_at";

/// The most hopping windows that one record can be in.
pub(crate) const OVERLAP_MAX: i64 = 1000;

pub(crate) const DAY_MS: i64 = 86_400_000;

/// About 100 years, which keeps all window arithmetic far from overflow.
const INTERVAL_MS_MAX: i64 = 36_500 * DAY_MS;

/// Parses a duration such as `5 minutes` into milliseconds.
pub fn interval_ms(text: &str) -> Result<i64> {
    let invalid =
        |reason: &str| ErrorKind::Invalid.error(format!("the interval '{text}' {reason}"));
    let has_unit = text.contains(char::is_alphabetic);
    let interval = parse_interval_month_day_nano(text).ok().filter(|_| has_unit);
    let interval = interval.ok_or_else(|| invalid("is not a duration such as '5 minutes'"))?;
    if interval.months != 0 {
        return Err(
            invalid("has no fixed length").with_hint("group by date_trunc for calendar units")
        );
    }
    let millis = i64::from(interval.days) * DAY_MS + interval.nanoseconds / 1_000_000;
    if interval.nanoseconds % 1_000_000 != 0 || !(0..=INTERVAL_MS_MAX).contains(&millis) {
        return Err(invalid("must be whole milliseconds, from 0 to 100 years"));
    }
    Ok(millis)
}

/// The functions for a session in the time zone `zone`.
pub(crate) fn functions(zone: &str) -> [ScalarUDF; 5] {
    type Bounds = fn(&[ColumnarValue]) -> datafusion::error::Result<ColumnarValue>;
    let time = ColumnType::Timestamp;
    let bounds = |name: &str, arguments: Vec<DataType>, result: ColumnType, function: Bounds| {
        let result = localized(&result.arrow(), zone);
        let local = result.clone();
        let call = move |arguments: &[ColumnarValue]| function(arguments)?.cast_to(&local, None);
        create_udf(name, arguments, result, Volatility::Immutable, Arc::new(call))
    };

    let list = ColumnType::List(Box::new(time.clone()));
    [
        bounds(TUMBLE_START, vec![time.arrow(), DataType::Int64], time.clone(), tumble_start),
        bounds(DAY_START, vec![time.arrow(), DataType::Utf8], time.clone(), day_bound::<0>),
        bounds(DAY_END, vec![time.arrow(), DataType::Utf8], time.clone(), day_bound::<1>),
        bounds(HOP_STARTS, vec![time.arrow(), DataType::Int64, DataType::Int64], list, hop_starts),
        create_udf(
            VALID_AT,
            vec![time.arrow(); 3],
            DataType::Boolean,
            Volatility::Immutable,
            Arc::new(valid_at),
        ),
    ]
}

fn micros(argument: &ColumnarValue) -> datafusion::error::Result<i64> {
    match argument {
        ColumnarValue::Scalar(ScalarValue::Int64(Some(millis @ 1..=INTERVAL_MS_MAX))) => {
            Ok(millis * 1000)
        }
        _ => exec_err!("the size of a window must be a positive constant"),
    }
}

fn valid_at(arguments: &[ColumnarValue]) -> datafusion::error::Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let times = |index: usize| arrays[index].as_primitive::<TimestampMicrosecondType>().iter();
    let is_valid = |((time, start), end): ((Option<i64>, Option<i64>), Option<i64>)| {
        let time = time?;
        Some(start? <= time && end.is_none_or(|end| time < end))
    };
    let results: BooleanArray = times(0).zip(times(1)).zip(times(2)).map(is_valid).collect();
    Ok(ColumnarValue::Array(Arc::new(results)))
}

fn tumble_start(arguments: &[ColumnarValue]) -> datafusion::error::Result<ColumnarValue> {
    let (times, size) = (arguments[0].to_array(1)?, micros(&arguments[1])?);
    let times = times.as_primitive::<TimestampMicrosecondType>();
    let starts = times
        .unary::<_, TimestampMicrosecondType>(|time| time.saturating_sub(time.rem_euclid(size)));
    Ok(ColumnarValue::Array(Arc::new(starts.with_timezone(UTC))))
}

fn hop_starts(arguments: &[ColumnarValue]) -> datafusion::error::Result<ColumnarValue> {
    let (times, slide, size) =
        (arguments[0].to_array(1)?, micros(&arguments[1])?, micros(&arguments[2])?);
    if size > slide.saturating_mul(OVERLAP_MAX) {
        return exec_err!("a record can be in at most {OVERLAP_MAX} windows");
    }
    let mut starts = ListBuilder::new(TimestampMicrosecondBuilder::new().with_timezone(UTC));
    for time in times.as_primitive::<TimestampMicrosecondType>() {
        if let Some(time) = time {
            let ages = (time.rem_euclid(slide)..size).step_by(slide.unsigned_abs() as usize);
            ages.for_each(|age| starts.values().append_value(time.saturating_sub(age)));
        }
        starts.append(true);
    }
    Ok(ColumnarValue::Array(Arc::new(starts.finish()) as ArrayRef))
}
