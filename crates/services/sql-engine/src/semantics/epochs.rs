//! `extract(epoch …)` with all its microseconds, and with PostgreSQL's year of 365.25 days.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Decimal128Array};
use datafusion::arrow::compute::cast as cast_array;
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::functions::datetime::date_part;
use datafusion::logical_expr::{Expr, cast, lit};

use super::interval_fields::{self, IntervalFields};
use super::intervals::is_interval;
use super::value_texts::is_time;
use super::{constant_text, kernel, type_of};

/// Holds the seconds of the longest interval.
const PRECISION: u8 = 22;
const SECONDS: DataType = DataType::Decimal128(PRECISION, 6);

/// The epoch of `time` as a decimal. A date's has no places.
pub(super) fn exact(time: Expr, own: &DataType) -> Expr {
    if is_time(own) {
        return kernel::call("epoch", seconds, vec![time], SECONDS);
    }

    let double = date_part().call(vec![lit("epoch"), time]);
    if *own == DataType::Date32 { cast(double, DataType::Decimal128(PRECISION, 0)) } else { double }
}

/// DataFusion's `date_part` gives each year of an interval 360 days.
pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let (field, time) = extracted(expr)?;
    let own = type_of(time, schema);
    (field == "epoch" && matches!(own, DataType::Interval(_)))
        .then(|| cast(exact(time.clone(), &own), DataType::Float64))
}

/// The lowercase field and the operand of `extract` or `date_part`.
pub(super) fn extracted(expr: &Expr) -> Option<(String, &Expr)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let ("date_part", [field, time]) = (call.name(), &call.args[..]) else { return None };
    Some((constant_text(field)?.trim_matches('\'').to_lowercase(), time))
}

fn seconds(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let times = &arrays[0];
    let micros: Decimal128Array = if is_interval(times.data_type()) {
        let intervals = interval_fields::read(times.as_ref())?;
        intervals.into_iter().map(|it| it.map(IntervalFields::epoch_micros)).collect()
    } else {
        let wanted = match times.data_type() {
            DataType::Timestamp(_, zone) => {
                DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
            }
            _ => DataType::Time64(TimeUnit::Microsecond),
        };
        let counts = cast_array(&cast_array(times, &wanted)?, &DataType::Int64)?;
        counts.as_primitive::<Int64Type>().unary(i128::from)
    };
    Ok(Arc::new(micros.with_data_type(SECONDS)))
}
