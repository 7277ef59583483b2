//! Follows `_time` and the window bounds that are derived from it through a plan.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use keld_sql_engine::windows::{HOP_STARTS, TUMBLE_START};

/// The relation of a column to the record timestamp. The numbers are window sizes in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeRole {
    None,
    RecordTime,
    /// The list of the starts of all hopping windows that contain the record.
    WindowStarts(i64),
    WindowStart(i64),
    WindowEnd(i64),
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
