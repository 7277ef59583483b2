//! The conversions to text of `postgres_types`: times get PostgreSQL's form, and a number whose
//! trailing zeros are unknown is refused.

use std::sync::Arc;

use chrono::{DateTime, Datelike as _, NaiveTime, Offset as _};
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Field, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use datafusion::arrow::temporal_conversions::time64us_to_time;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, Operator};

use super::{correct_expressions, kernel, type_of};
use crate::ErrorKind;
use crate::types::{PRECISION_MAX, UNSCALED_PLACES, UTC};

/// The field name that distinguishes a cast whose scale the statement has not chosen.
const UNSCALED: &str = "unscaled cast";

/// Must run before other rules add their own casts to text.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    Ok(plan.transform_up_with_subqueries(|node| correct_expressions(node, &[correct]))?.data)
}

/// Casts a `value` that has no fixed scale in PostgreSQL to a decimal with `scale`.
pub(super) fn unscaled(value: Expr, scale: i8) -> Expr {
    let field = Field::new(UNSCALED, DataType::Decimal128(PRECISION_MAX, scale), true);
    Expr::Cast(Cast::new_from_field(Box::new(value), Arc::new(field)))
}

/// Stored tables and views have only the type to show that a number had no scale.
pub(super) fn may_be_unscaled(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Decimal128(PRECISION_MAX, UNSCALED_PLACES..))
}

fn correct(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let prints_operands = match expr {
        Expr::Cast(it) => it.field.data_type().is_string(),
        Expr::TryCast(it) => it.field.data_type().is_string(),
        Expr::BinaryExpr(it) => it.op == Operator::StringConcat,
        Expr::ScalarFunction(call) => matches!(call.name(), "concat" | "concat_ws"),
        _ => false,
    };
    if !prints_operands {
        return Ok(None);
    }

    let printed = expr.clone().map_children(|operand| {
        let has_chosen_scale = matches!(&operand, Expr::Cast(it) if it.field.name() != UNSCALED);
        match type_of(&operand, schema) {
            DataType::Timestamp(..) | DataType::Time32(_) | DataType::Time64(_) => Ok(
                Transformed::yes(kernel::call("time_text", print, vec![operand], DataType::Utf8)),
            ),
            ref own @ DataType::Decimal128(_, scale)
                if may_be_unscaled(own) && !has_chosen_scale =>
            {
                let error = ErrorKind::Unsupported.error(format!(
                    "cannot convert a decimal({PRECISION_MAX}, {scale}) to text: this type also \
                     holds quotients and numerics without a scale, whose own places are not kept"
                ));
                Err(error.with_hint("choose the places, as in amount::numeric(38, 2)::text").into())
            }
            _ => Ok(Transformed::no(operand)),
        }
    })?;
    Ok(printed.transformed.then_some(printed.data))
}

fn print(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let DataType::Timestamp(_, name) = arrays[0].data_type() else {
        let times = cast(&arrays[0], &DataType::Time64(TimeUnit::Microsecond))?;
        let times = times.as_primitive::<Time64MicrosecondType>().iter();
        return texts(times, |micros| time64us_to_time(micros).map(time_text));
    };

    let zone: Tz = name.as_deref().unwrap_or(UTC).parse()?;
    let times = cast(&arrays[0], &DataType::Timestamp(TimeUnit::Microsecond, name.clone()))?;
    texts(times.as_primitive::<TimestampMicrosecondType>().iter(), |micros| {
        let time = DateTime::from_timestamp_micros(micros)?.with_timezone(&zone);
        let offset = name.as_ref().map(|_| time.offset().fix().to_string()).unwrap_or_default();
        let offset = offset.trim_end_matches(":00");
        let (is_common_era, year) = time.year_ce();
        let era = if is_common_era { "" } else { " BC" };
        let clock = time_text(time.time());
        Some(format!("{year:04}-{:02}-{:02} {clock}{offset}{era}", time.month(), time.day()))
    })
}

fn texts(
    micros: impl Iterator<Item = Option<i64>>,
    print: impl Fn(i64) -> Option<String>,
) -> Result<ArrayRef> {
    let text = |micros| print(micros).ok_or_else(|| ErrorKind::Data.error("time out of range"));
    let texts: crate::Result<StringArray> = micros.map(|it| it.map(text).transpose()).collect();
    Ok(Arc::new(texts?))
}

fn time_text(time: NaiveTime) -> String {
    let text = time.to_string();
    if text.contains('.') { text.trim_end_matches('0').to_owned() } else { text }
}
