//! Compares timestamps in microseconds, and reads constants that have no seconds.
//!
//! DataFusion would compare with text and dates in nanoseconds, which cover only the years 1677 to
//! 2262. `9999-12-31` is a common value for "no end".

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Cast, Expr, cast, lit};

use super::{constant_text, convert_compared};
use crate::types::scalars::with_seconds;

pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    if let Expr::Cast(Cast { expr: operand, field }) = expr
        && matches!(field.data_type(), DataType::Timestamp(..))
    {
        let text = constant_text(operand).and_then(with_seconds);
        return Ok(text.map(|text| cast(lit(text), field.data_type().clone())));
    }
    convert_compared(expr, schema, |operand, own, all| {
        let zones = all.iter().filter_map(|data_type| match data_type {
            DataType::Timestamp(_, zone) => Some(zone),
            _ => None,
        });
        let micros = |zone: &Option<_>| DataType::Timestamp(TimeUnit::Microsecond, zone.clone());
        let common = micros(zones.max_by_key(|zone| zone.is_some())?);
        match (operand, own) {
            (Expr::Cast(it), DataType::Timestamp(TimeUnit::Nanosecond, zone)) => {
                constant_text(&it.expr).map(|text| cast(lit(text), micros(zone)))
            }
            (_, DataType::Date32) => Some(cast(operand.clone(), common)),
            _ if own.is_string() => {
                let completed = constant_text(operand).and_then(with_seconds);
                Some(cast(completed.map_or_else(|| operand.clone(), lit), common))
            }
            _ => None,
        }
    })
}
