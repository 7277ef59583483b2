//! Converts between instants and local times, also in the hours that a clock change skips or repeats.

use std::sync::Arc;

use chrono::{DateTime, Datelike as _, NaiveDateTime, Offset as _, TimeDelta, TimeZone as _};
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{
    ArrayRef, AsArray as _, IntervalMonthDayNanoArray, StringArray, TimestampMicrosecondArray,
};
use datafusion::arrow::compute::try_binary;
use datafusion::arrow::datatypes::{
    DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit, TimestampMicrosecondType,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, LogicalPlan, Operator, cast, lit};

use super::intervals::{DAY_NANOS, INTERVAL};
use super::lists::{item_type, map_items, with_item_type};
use super::{convert_compared, convert_operands, kernel, type_of};
use crate::ErrorKind;
use crate::types::{ColumnType, LOCAL_TIME, UTC};

/// The time that the clocks of `zone` show at `instant`.
pub(super) fn local_time(instant: Expr, zone: Expr) -> Expr {
    let compute = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        Ok(Arc::new(convert(arrays, |_, utc, zone| to_local(utc, zone))?))
    };
    let arguments = vec![cast(instant, ColumnType::Timestamp.arrow()), cast(zone, DataType::Utf8)];
    kernel::call("local_time", compute, arguments, LOCAL_TIME)
}

/// The instant at which the clocks of `zone` show `local`.
pub(super) fn instant(local: Expr, zone: Expr) -> Expr {
    let compute = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        Ok(Arc::new(convert(arrays, |_, local, zone| to_utc(local, zone))?.with_timezone(UTC)))
    };
    let arguments = vec![cast(local, LOCAL_TIME), cast(zone, DataType::Utf8)];
    kernel::call("instant", compute, arguments, ColumnType::Timestamp.arrow())
}

/// The months, days and time from `start` to `end`.
pub(super) fn age(end: Expr, start: Expr) -> Expr {
    let compute = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        let times = |index: usize| arrays[index].as_primitive::<TimestampMicrosecondType>();
        let ages: IntervalMonthDayNanoArray = try_binary(times(0), times(1), |end, start| {
            calendar_distance(end, start).ok_or_else(out_of_range)
        })?;
        Ok(Arc::new(ages))
    };
    kernel::call("age", compute, vec![cast(end, LOCAL_TIME), cast(start, LOCAL_TIME)], INTERVAL)
}

/// Corrects the expressions on timestamps whose zone is not UTC.
pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let corrected = match expr {
        Expr::Cast(Cast { expr: operand, field }) if field.data_type().is_temporal() => {
            match (&type_of(operand, schema), field.data_type()) {
                (own, DataType::Timestamp(_, None)) => {
                    local_time((**operand).clone(), zone_of(own)?)
                }
                (DataType::Timestamp(_, None) | DataType::Date32, wanted) => {
                    instant((**operand).clone(), zone_of(wanted)?)
                }
                _ => return None,
            }
        }
        Expr::Cast(Cast { expr: list, field })
            if matches!(item_type(field.data_type()), DataType::Timestamp(_, None)) =>
        {
            let own = type_of(list, schema);
            zone_of(item_type(&own))?;
            let result = with_item_type(&own, LOCAL_TIME);
            kernel::call(
                "local_items",
                |it| map_items(&it[0], without_zone),
                vec![(**list).clone()],
                result,
            )
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::Plus | Operator::Minus),
            right,
        }) if may_have_days(right, schema) => {
            let zone = zone_of(&type_of(left, schema))?;
            let interval = if *op == Operator::Plus {
                (**right).clone()
            } else {
                Expr::Negative(right.clone())
            };
            let utc = ColumnType::Timestamp.arrow();
            kernel::call(
                "add_interval",
                add_intervals,
                vec![cast((**left).clone(), utc.clone()), zone, interval],
                utc,
            )
        }
        // DataFusion would count from midnight in the session's zone.
        Expr::ScalarFunction(call) => {
            let unit = match call.name() {
                "to_timestamp" | "to_timestamp_seconds" => TimeUnit::Second,
                "to_timestamp_millis" => TimeUnit::Millisecond,
                "to_timestamp_micros" => TimeUnit::Microsecond,
                "to_timestamp_nanos" => TimeUnit::Nanosecond,
                _ => return None,
            };
            zone_of(&type_of(expr, schema))?;
            let count = call.args.first().filter(|it| type_of(it, schema).is_integer())?;
            cast(cast(count.clone(), DataType::Int64), DataType::Timestamp(unit, Some(UTC.into())))
        }
        _ => return None,
    };
    Some(cast(corrected, type_of(expr, schema)))
}

/// Reads a local time that is compared or combined with an instant in that instant's zone, instead
/// of in UTC.
pub(super) fn correct_mixed(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let is_time = |it: &Expr| matches!(type_of(it, schema), DataType::Timestamp(..));
    let convert = |operand: &Expr, own: &DataType, all: &[DataType]| {
        let (zoned, zone) = all.iter().find_map(|it| Some((it, zone_of(it)?)))?;
        matches!(own, DataType::Timestamp(_, None))
            .then(|| cast(instant(operand.clone(), zone), zoned.clone()))
    };
    match expr {
        Expr::BinaryExpr(it) if it.op == Operator::Minus && is_time(&it.right) => {}
        Expr::ScalarFunction(it) if matches!(it.name(), "coalesce" | "greatest" | "least") => {}
        _ => return convert_compared(expr, schema, convert),
    }
    Ok(convert_operands(expr, schema, convert)?.map(|it| cast(it, type_of(expr, schema))))
}

/// Makes all results of a `CASE` instants, if one is.
pub(super) fn widen_case(mut expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::Case(case) = &mut expr else { return expr };
    let results = case.when_then_expr.iter_mut().map(|(_, result)| result);
    let results: Vec<_> = results.chain(&mut case.else_expr).collect();
    let types: Vec<DataType> = results.iter().map(|result| type_of(result, schema)).collect();

    let zoned = types.iter().find(|it| matches!(it, DataType::Timestamp(_, Some(_))));
    for (result, own) in results.into_iter().zip(&types) {
        if let (DataType::Timestamp(_, None), Some(zoned)) = (own, zoned) {
            **result = cast((**result).clone(), zoned.clone());
        }
    }
    expr
}

/// Refuses a `UNION` that is planned with the local times of its first branch, but returns instants.
pub(super) fn check_union(node: &LogicalPlan) -> Result<()> {
    let LogicalPlan::Union(union) = node else { return Ok(()) };
    let branches = union.inputs.iter().map(|input| input.schema().fields());
    for (planned, own) in branches.flat_map(|it| union.schema.fields().iter().zip(it.iter())) {
        if let (DataType::Timestamp(_, None), DataType::Timestamp(_, Some(_))) =
            (planned.data_type(), own.data_type())
        {
            let message =
                format!("column {} of a UNION has local times and instants", planned.name());
            let error = ErrorKind::Unsupported.error(message);
            return Err(error.with_hint("cast the local times to timestamptz").into());
        }
    }
    Ok(())
}

fn zone_of(data_type: &DataType) -> Option<Expr> {
    crate::time_zone::of_type(data_type).map(lit)
}

fn may_have_days(expr: &Expr, schema: &DFSchema) -> bool {
    match expr.as_literal() {
        Some(ScalarValue::IntervalMonthDayNano(Some(it))) => it.months != 0 || it.days != 0,
        _ => type_of(expr, schema) == INTERVAL,
    }
}

/// Applies `step` to the number, the time and the zone of each row without a null.
fn convert(
    arrays: &[ArrayRef],
    step: impl Fn(usize, NaiveDateTime, Tz) -> Option<NaiveDateTime>,
) -> Result<TimestampMicrosecondArray> {
    let times = arrays[0].as_primitive::<TimestampMicrosecondType>();
    let names = arrays[1].as_string::<i32>();
    let mut zone = (UTC, UTC.parse::<Tz>()?);

    let convert_row = |row: usize| -> Result<Option<i64>> {
        if arrays.iter().any(|array| array.is_null(row)) {
            return Ok(None);
        }
        let name = names.value(row);
        if zone.0 != name {
            zone = (name, name.parse()?);
        }

        let time = date_time(times.value(row)).and_then(|time| step(row, time, zone.1));
        Ok(Some(time.ok_or_else(out_of_range)?.and_utc().timestamp_micros()))
    };
    (0..times.len()).map(convert_row).collect()
}

/// The local times of `instants` in the zone of their type.
fn without_zone(instants: &ArrayRef) -> Result<ArrayRef> {
    let zone = crate::time_zone::of_type(instants.data_type()).unwrap_or(UTC);
    let zones: ArrayRef = Arc::new(StringArray::from(vec![zone; instants.len()]));
    let micros = datafusion::arrow::compute::cast(instants, &ColumnType::Timestamp.arrow())?;
    Ok(Arc::new(convert(&[micros, zones], |_, utc, zone| to_local(utc, zone))?))
}

fn date_time(micros: i64) -> Option<NaiveDateTime> {
    Some(DateTime::from_timestamp_micros(micros)?.naive_utc())
}

fn to_local(utc: NaiveDateTime, zone: Tz) -> Option<NaiveDateTime> {
    utc.checked_add_offset(zone.offset_from_utc_datetime(&utc).fix())
}

/// A repeated time is the later one, and a skipped time has the offset before the change.
fn to_utc(local: NaiveDateTime, zone: Tz) -> Option<NaiveDateTime> {
    let offset = match zone.offset_from_local_datetime(&local).latest() {
        Some(offset) => offset,
        None => zone.offset_from_utc_datetime(&local.checked_sub_signed(TimeDelta::days(1))?),
    };
    local.checked_sub_offset(offset.fix())
}

/// Months and days keep the local time. The rest of an interval is elapsed time.
fn add_intervals(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let intervals = arrays[2].as_primitive::<IntervalMonthDayNanoType>();
    let sums = convert(arrays, |row, mut utc, zone| {
        let IntervalMonthDayNano { months, days, nanoseconds } = intervals.value(row);
        if months != 0 {
            let (local, count) = (to_local(utc, zone)?, chrono::Months::new(months.unsigned_abs()));
            let moved = if months > 0 {
                local.checked_add_months(count)
            } else {
                local.checked_sub_months(count)
            };
            utc = to_utc(moved?, zone)?;
        }
        if days != 0 {
            utc = to_utc(
                to_local(utc, zone)?.checked_add_signed(TimeDelta::days(days.into()))?,
                zone,
            )?;
        }
        utc.checked_add_signed(TimeDelta::nanoseconds(nanoseconds))
    })?;
    Ok(Arc::new(sums.with_timezone(UTC)))
}

/// Subtracts field by field. A borrowed month is as long as the month of the earlier time.
fn calendar_distance(end: i64, start: i64) -> Option<IntervalMonthDayNano> {
    if end < start {
        return calendar_distance(end.max(start), end.min(start))?.checked_neg();
    }

    let (end, start) = (date_time(end)?, date_time(start)?);
    let mut nanos = (end.time() - start.time()).num_nanoseconds()?;
    let mut days = end.day().cast_signed() - start.day().cast_signed();
    let mut months =
        (end.year() - start.year()) * 12 + end.month().cast_signed() - start.month().cast_signed();
    if nanos < 0 {
        nanos += DAY_NANOS;
        days -= 1;
    }
    if days < 0 {
        days += i32::from(start.date().num_days_in_month());
        months -= 1;
    }
    Some(IntervalMonthDayNano::new(months, days, nanos))
}

fn out_of_range() -> ArrowError {
    ArrowError::ComputeError("timestamp out of range".to_owned())
}
