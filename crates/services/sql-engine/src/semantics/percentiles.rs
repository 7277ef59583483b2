//! `percentile_cont`, as a function of the group's collected values. DataFusion's keeps only six places
//! of the weight with which it interpolates.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Float64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::error::Result;
use datafusion::logical_expr::ScalarUDF;
use datafusion::sql::sqlparser::ast;

use super::{calls, kernel};
use crate::ErrorKind;

const NAME: &str = "interpolated";

/// Replaces a call of `percentile_cont` in a query. A view has its own accumulator.
pub(super) fn collect_values(expr: &mut ast::Expr) {
    let ast::Expr::Function(call) = expr else { return };
    let (ast::FunctionArguments::List(list), [order]) = (&call.args, &call.within_group[..]) else {
        return;
    };
    let [Some(fraction)] = calls::expressions(&list.args)[..] else { return };
    if !call.name.to_string().eq_ignore_ascii_case("percentile_cont")
        || call.over.is_some()
        || list.duplicate_treatment.is_some()
    {
        return;
    }

    let mut values = calls::call("array_agg", [order.expr.clone()]);
    if let ast::Expr::Function(aggregate) = &mut values {
        aggregate.filter.clone_from(&call.filter);
    }
    let is_descending = ast::Expr::value(ast::Value::Boolean(order.options.asc == Some(false)));
    *expr = calls::call(NAME, [values, fraction.clone(), is_descending]);
}

pub(super) fn function() -> ScalarUDF {
    kernel::function(NAME, compute, DataType::Float64)
}

fn compute(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let groups = arrays[0].as_list::<i32>();
    let item = groups.value_type();
    if !item.is_numeric() && !item.is_null() {
        return Err(ErrorKind::Invalid.error("percentile_cont takes numbers").into());
    }
    let fractions = cast(&arrays[1], &DataType::Float64)?;
    let is_descending = arrays[2].as_boolean().true_count() > 0;

    let percentile = |(values, fraction): (Option<ArrayRef>, Option<f64>)| -> Result<Option<f64>> {
        let Some((values, fraction)) = values.zip(fraction) else { return Ok(None) };
        if !(0.0..=1.0).contains(&fraction) {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            return Err(ErrorKind::Invalid.error(message).into());
        }
        let values = cast(&values, &DataType::Float64)?;
        let mut values: Vec<f64> = values.as_primitive::<Float64Type>().iter().flatten().collect();
        values.sort_unstable_by(|a, b| if is_descending { b.total_cmp(a) } else { a.total_cmp(b) });

        let place = fraction * (values.len() as f64 - 1.0);
        let neighbours = values.get(place.floor() as usize).zip(values.get(place.ceil() as usize));
        Ok(neighbours.map(|(low, high)| low + (high - low) * place.fract()))
    };
    let rows = groups.iter().zip(fractions.as_primitive::<Float64Type>());
    Ok(Arc::new(rows.map(percentile).collect::<Result<Float64Array>>()?))
}
