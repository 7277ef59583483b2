//! Compares and scales intervals by their length.
//!
//! Arrow compares months first, then days, then nanoseconds, and the difference of two timestamps
//! has only nanoseconds. So it would be shorter than one day, whatever its length.

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{ArrayRef, AsArray as _, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::try_binary;
use datafusion::arrow::datatypes::{
    DataType, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ScalarUDF, Volatility, cast, create_udf, lit,
};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::{constant_text, convert_compared, kernel, type_of};

pub(crate) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
pub(super) const DAY_NANOS: i64 = 86_400_000_000_000;
pub(super) const MONTH_DAYS: i32 = 30;
pub(super) const JUSTIFY_HOURS: &str = "justify_hours";
pub(super) const PRODUCT: &str = "interval_times";

/// Carries whole days out of the time, after which Arrow's order is that of the lengths.
pub(crate) static IN_DAYS: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let function = |arguments: &[ColumnarValue]| {
        let intervals = arguments[0].to_array(1)?;
        let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
        let converted: IntervalMonthDayNanoArray = intervals.try_unary(in_days)?;
        Ok(ColumnarValue::Array(Arc::new(converted)))
    };
    create_udf(
        "interval_in_days",
        vec![INTERVAL],
        INTERVAL,
        Volatility::Immutable,
        Arc::new(function),
    )
});

static SCALED: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let function = |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let intervals = arrays[0].as_primitive::<IntervalMonthDayNanoType>();
        let factors = arrays[1].as_primitive::<Float64Type>();
        let products: IntervalMonthDayNanoArray = try_binary(intervals, factors, scaled)?;
        Ok(ColumnarValue::Array(Arc::new(products)))
    };
    let arguments = vec![INTERVAL, DataType::Float64];
    create_udf(PRODUCT, arguments, INTERVAL, Volatility::Immutable, Arc::new(function))
});

/// Plans the product and the quotient of an interval and a number, and keeps the time of day in the
/// sum of a date and an interval.
#[derive(Debug)]
pub(super) struct Planner {
    /// The type of a timestamp in the session's time zone.
    pub(super) timestamp: DataType,
}

impl ExprPlanner for Planner {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Divide, Minus, Multiply, Plus};
        if !matches!(expr.op, Plus | Minus | Multiply | Divide) {
            return Ok(PlannerResult::Original(expr));
        }
        let right = type_of(&expr.right, schema);
        // The left side can be a long chain, whose type is expensive to find.
        if right.is_numeric() && matches!(expr.op, Plus | Minus) {
            return Ok(PlannerResult::Original(expr));
        }
        let left = type_of(&expr.left, schema);
        let float = |number| cast(number, DataType::Float64);
        let product = |interval, factor| {
            Ok(PlannerResult::Planned(SCALED.call(vec![cast(interval, INTERVAL), factor])))
        };
        match expr.op {
            Multiply if is_interval(&left) && right.is_numeric() => {
                return product(expr.left, float(expr.right));
            }
            Multiply if left.is_numeric() && is_interval(&right) => {
                return product(expr.right, float(expr.left));
            }
            Divide if is_interval(&left) && right.is_numeric() => {
                return product(expr.left, lit(1.0) / float(expr.right));
            }
            Plus | Minus if left == DataType::Date32 && has_time(&expr.right, &right) => {
                expr.left = cast(expr.left, self.timestamp.clone());
            }
            Plus if right == DataType::Date32 && has_time(&expr.left, &left) => {
                expr.right = cast(expr.right, self.timestamp.clone());
            }
            _ => {}
        }
        Ok(PlannerResult::Original(expr))
    }
}

pub(crate) fn is_interval(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

/// Whether `expr` is an interval that may not be whole days.
pub(super) fn has_time(expr: &Expr, data_type: &DataType) -> bool {
    match expr.as_literal() {
        Some(ScalarValue::IntervalMonthDayNano(Some(interval))) => interval.nanoseconds != 0,
        _ => is_interval(data_type),
    }
}

pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let in_days = |interval: &Expr| IN_DAYS.call(vec![cast(interval.clone(), INTERVAL)]);
    let Expr::ScalarFunction(call) = expr else {
        return convert_compared(expr, schema, |operand, own, all| {
            let is_convertible = is_interval(own) || own.is_string();
            (is_convertible && all.iter().any(is_interval)).then(|| in_days(operand))
        });
    };
    let types = || call.args.iter().map(|argument| type_of(argument, schema));
    let arguments = match (call.name(), &call.args[..]) {
        ("greatest" | "least", _) if type_of(expr, schema) == INTERVAL => {
            let convert =
                |(it, own): (&Expr, _)| if is_interval(&own) { in_days(it) } else { it.clone() };
            call.args.iter().zip(types()).map(convert).collect()
        }
        ("date_part", [part, value]) if matches!(type_of(value, schema), DataType::Duration(_)) => {
            if constant_text(part).is_some_and(|part| part.eq_ignore_ascii_case("epoch")) {
                let micros = cast(value.clone(), DataType::Duration(TimeUnit::Microsecond));
                return Ok(Some(cast(cast(micros, DataType::Int64), DataType::Float64) / lit(1e6)));
            }
            vec![part.clone(), in_days(value)]
        }
        _ => return Ok(None),
    };
    Ok(Some(Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&call.func), arguments))))
}

/// Carries whole days out of the time, and keeps the months.
pub(super) fn justify_hours(interval: Expr) -> Expr {
    let compute = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        let intervals = arrays[0].as_primitive::<IntervalMonthDayNanoType>();
        let justified: IntervalMonthDayNanoArray = intervals.try_unary(|it| {
            in_days(IntervalMonthDayNano { months: 0, ..it })
                .map(|rest| IntervalMonthDayNano { months: it.months, ..rest })
        })?;
        Ok(Arc::new(justified))
    };
    kernel::call(JUSTIFY_HOURS, compute, vec![cast(interval, INTERVAL)], INTERVAL)
}

/// With `postgres_types`, gives a result the months, days and time that it has in PostgreSQL.
pub(super) fn keep_fields(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let convert = |it: &Expr| match type_of(it, schema) {
        DataType::Duration(_) => justify_hours(it.clone()),
        _ => cast(it.clone(), INTERVAL),
    };
    let intervals = || call.args.iter().map(convert).collect::<Vec<Expr>>();
    Some(match (call.name(), &call.args[..]) {
        ("greatest", _) if type_of(expr, schema) == INTERVAL => {
            kernel::call("longest", |it| extreme(it, Ordering::Greater), intervals(), INTERVAL)
        }
        ("least", _) if type_of(expr, schema) == INTERVAL => {
            kernel::call("shortest", |it| extreme(it, Ordering::Less), intervals(), INTERVAL)
        }
        // `Planner` writes a quotient as the product with `1 / divisor`.
        (PRODUCT, [interval, Expr::BinaryExpr(factor)])
            if factor.op == Operator::Divide && *factor.left == lit(1.0) =>
        {
            let arguments = vec![interval.clone(), (*factor.right).clone()];
            kernel::call("interval_div", |it| scale_fields(it, |a, b| a / b), arguments, INTERVAL)
        }
        (PRODUCT, _) => {
            let arguments = call.args.clone();
            kernel::call("interval_mul", |it| scale_fields(it, |a, b| a * b), arguments, INTERVAL)
        }
        _ => return None,
    })
}

/// The first of the longest or the shortest intervals of each row.
fn extreme(arrays: &[ArrayRef], wanted: Ordering) -> Result<ArrayRef> {
    let mut results: Vec<Option<IntervalMonthDayNano>> = vec![None; arrays[0].len()];
    for array in arrays {
        let intervals = array.as_primitive::<IntervalMonthDayNanoType>();
        for (result, interval) in results.iter_mut().zip(intervals) {
            if let Some(interval) = interval
                && result.is_none_or(|it| length_nanos(interval).cmp(&length_nanos(it)) == wanted)
            {
                *result = Some(interval);
            }
        }
    }
    Ok(Arc::new(results.into_iter().collect::<IntervalMonthDayNanoArray>()))
}

/// Like `scaled`, but rounds the carried days and seconds to six places, as PostgreSQL does.
fn scale_fields(arrays: &[ArrayRef], operation: fn(f64, f64) -> f64) -> Result<ArrayRef> {
    const DAY_SECONDS: f64 = 86_400.0;
    let round = |it: f64| (it * 1e6).round_ties_even() / 1e6;
    let scale = |interval: IntervalMonthDayNano, number: f64| {
        let months = operation(f64::from(interval.months), number);
        let days = operation(f64::from(interval.days), number);
        let micros = operation((interval.nanoseconds / 1000) as f64, number);
        let carried = round(months.fract() * f64::from(MONTH_DAYS));
        let seconds = round((days.fract() + carried - carried.trunc()) * DAY_SECONDS);
        let days = days.trunc() + carried.trunc() + (seconds / DAY_SECONDS).trunc();
        checked(months, days, (micros + (seconds % DAY_SECONDS) * 1e6).round_ties_even())
    };

    let intervals = arrays[0].as_primitive::<IntervalMonthDayNanoType>();
    let numbers = arrays[1].as_primitive::<Float64Type>();
    let results: IntervalMonthDayNanoArray = try_binary(intervals, numbers, scale)?;
    Ok(Arc::new(results))
}

fn out_of_range() -> ArrowError {
    ArrowError::ComputeError("interval out of range".to_owned())
}

pub(crate) fn length_nanos(interval: IntervalMonthDayNano) -> i128 {
    let days = i128::from(interval.months) * i128::from(MONTH_DAYS) + i128::from(interval.days);
    days * i128::from(DAY_NANOS) + i128::from(interval.nanoseconds)
}

fn in_days(interval: IntervalMonthDayNano) -> Result<IntervalMonthDayNano, ArrowError> {
    let nanos = length_nanos(interval);
    let days = i32::try_from(nanos / i128::from(DAY_NANOS)).map_err(|_| out_of_range())?;
    Ok(IntervalMonthDayNano::new(0, days, (nanos % i128::from(DAY_NANOS)) as i64))
}

/// A fraction of a month becomes days, and a fraction of a day becomes time, in whole microseconds.
fn scaled(interval: IntervalMonthDayNano, factor: f64) -> Result<IntervalMonthDayNano, ArrowError> {
    let months = f64::from(interval.months) * factor;
    let days = f64::from(interval.days) * factor + months.fract() * f64::from(MONTH_DAYS);
    let micros = (interval.nanoseconds as f64 * factor + days.fract() * DAY_NANOS as f64) / 1e3;
    checked(months, days, micros)
}

fn checked(months: f64, days: f64, micros: f64) -> Result<IntervalMonthDayNano, ArrowError> {
    let fits = |whole: f64| whole.abs() < f64::from(i32::MAX);
    let nanos = (micros.round() as i64).checked_mul(1000).filter(|_| fits(months) && fits(days));
    Ok(IntervalMonthDayNano::new(months as i32, days as i32, nanos.ok_or_else(out_of_range)?))
}
