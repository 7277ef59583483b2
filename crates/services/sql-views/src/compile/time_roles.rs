//! Follows `_time` and the window bounds that are derived from it through a plan.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use keld_sql_engine::windows::{DAY_END, DAY_START, HOP_STARTS, TUMBLE_START};

/// The size of the windows that stand for local days: the longest day in any zone.
pub(super) const DAY_MS_MAX: i64 = 26 * 3_600_000;

/// About 100 years, which keeps the arithmetic of watermarks far from overflow.
const SHIFT_MS_MAX: i64 = 36_500 * 86_400_000;

/// The relation of a column to the record timestamp. The numbers are window sizes in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeRole {
    None,
    /// The event time, or another time that is at most the flow's delay behind the watermark.
    RecordTime,
    /// The list of the starts of all hopping windows that contain the record.
    WindowStarts(i64),
    WindowStart(i64),
    WindowEnd(i64),
}

/// The column and the milliseconds that `expr` adds to it, if it is a column plus or minus constant
/// intervals.
pub(super) fn shifted_column(expr: &Expr, schema: &DFSchema) -> Option<(usize, i64)> {
    match expr {
        Expr::Column(column) => Some((schema.maybe_index_of_column(column)?, 0)),
        Expr::Alias(alias) => shifted_column(&alias.expr, schema),
        Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Timestamp(unit, _) if *unit != TimeUnit::Second) => {
            shifted_column(&cast.expr, schema)
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::Plus | Operator::Minus),
            right,
        }) => {
            let ScalarValue::IntervalMonthDayNano(Some(interval)) = right.as_literal()? else {
                return None;
            };
            let millis = i64::from(interval.days) * 86_400_000 + interval.nanoseconds / 1_000_000;
            let (column, shift_ms) = shifted_column(left, schema)?;
            let shift_ms =
                if *op == Operator::Plus { shift_ms + millis } else { shift_ms - millis };
            let is_fixed = interval.months == 0 && interval.nanoseconds % 1_000_000 == 0;
            (is_fixed && shift_ms.abs() <= SHIFT_MS_MAX).then_some((column, shift_ms))
        }
        _ => None,
    }
}

/// The role of `expr`, whose input has `schema` and `roles`.
pub(super) fn role_of(expr: &Expr, schema: &DFSchema, roles: &[TimeRole]) -> TimeRole {
    let role = |expr| role_of(expr, schema, roles);
    match expr {
        Expr::Column(column) => {
            schema.maybe_index_of_column(column).map_or(TimeRole::None, |it| roles[it])
        }
        Expr::Alias(alias) => role(&alias.expr),
        Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Timestamp(unit, _) if *unit != TimeUnit::Second) => {
            role(&cast.expr)
        }
        Expr::ScalarFunction(call) => match (call.name(), &call.args[..]) {
            (DAY_START, [time, _]) if role(time) == TimeRole::RecordTime => {
                TimeRole::WindowStart(DAY_MS_MAX)
            }
            (DAY_END, [time, _]) if role(time) == TimeRole::RecordTime => {
                TimeRole::WindowEnd(DAY_MS_MAX)
            }
            (name, [time, .., Expr::Literal(ScalarValue::Int64(Some(size)), _)])
                if role(time) == TimeRole::RecordTime =>
            {
                match name {
                    TUMBLE_START => TimeRole::WindowStart(*size),
                    HOP_STARTS => TimeRole::WindowStarts(*size),
                    _ => TimeRole::None,
                }
            }
            _ => TimeRole::None,
        },
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus, right }) => {
            match (role(left), &**right) {
                (
                    TimeRole::WindowStart(size),
                    Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(it)), _),
                ) if it.months == 0
                    && i64::from(it.days) * 86_400_000 + it.nanoseconds / 1_000_000 == size =>
                {
                    TimeRole::WindowEnd(size)
                }
                _ => TimeRole::None,
            }
        }
        _ => TimeRole::None,
    }
}
