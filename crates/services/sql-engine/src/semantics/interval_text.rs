//! Parses intervals as PostgreSQL prints them. Arrow's parser lacks the form `04:05:06`.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, cast};

use crate::semantics::intervals::INTERVAL;
use crate::semantics::kernel;

/// The interval that `text` spells.
pub(super) fn parsed(text: Expr) -> Expr {
    kernel::call("interval_of_text", parse_all, vec![cast(text, DataType::Utf8)], INTERVAL)
}

fn parse_all(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let intervals = arguments[0].as_string::<i32>().iter().map(|text| text.map(parse).transpose());
    Ok(Arc::new(intervals.collect::<Result<IntervalMonthDayNanoArray>>()?))
}

pub(super) fn parse(text: &str) -> Result<IntervalMonthDayNano> {
    let mut words = Vec::new();
    for word in text.split_whitespace().map(|word| word.trim_start_matches('+')) {
        if !word.contains(':') {
            words.push(word.to_owned());
            continue;
        }

        let (sign, clock) = word.strip_prefix('-').map_or(("", word), |rest| ("-", rest));
        let parts = clock.splitn(3, ':').zip(["hours", "minutes", "seconds"]);
        words.extend(parts.map(|(count, unit)| format!("{sign}{count} {unit}")));
    }
    Ok(parse_interval_month_day_nano(&words.join(" "))?)
}
