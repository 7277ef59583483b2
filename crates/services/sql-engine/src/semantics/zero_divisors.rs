//! Makes a floating-point division by zero an error. Arrow's result is infinite.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Float64Array};
use datafusion::arrow::compute::try_binary;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, cast};

use super::{correct_expressions, kernel, type_of};
use crate::ErrorKind;

/// Must run after the rules that look for quotients.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let guarded = guarded_values(&plan)?;
    let correct = |expr: &Expr, schema: &DFSchema| -> Result<Option<Expr>> {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Divide, right }) = expr else {
            return Ok(None);
        };
        let own = type_of(expr, schema);
        if !own.is_floating() || !may_be_zero(right) || guarded.contains(uncast(right)) {
            return Ok(None);
        }

        let double = |it: &Expr| cast(it.clone(), DataType::Float64);
        let operands = vec![double(left), double(right)];
        Ok(Some(cast(kernel::call("checked_divide", divide, operands, DataType::Float64), own)))
    };
    Ok(plan.transform_up_with_subqueries(|node| correct_expressions(node, &[correct]))?.data)
}

/// The values that `plan` compares with 0. In `x <> 0 AND y / x > 1`, DataFusion also divides
/// in the rows that the first condition excludes.
fn guarded_values(plan: &LogicalPlan) -> Result<Vec<Expr>> {
    use Operator::{Eq, Gt, Lt, NotEq};
    let mut values = Vec::new();
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|root| {
            root.apply(|expr| {
                if let Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | Gt, right }) = expr
                    && constant(right) == Some(0.0)
                {
                    values.push(uncast(left).clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(values)
}

fn may_be_zero(divisor: &Expr) -> bool {
    let value = match uncast(divisor) {
        Expr::ScalarFunction(call) if call.name() == "nullif" => {
            return call.args.last().and_then(constant) != Some(0.0);
        }
        other => constant(other),
    };
    value.is_none_or(|it| it == 0.0)
}

fn uncast(expr: &Expr) -> &Expr {
    if let Expr::Cast(it) = expr { uncast(&it.expr) } else { expr }
}

fn constant(expr: &Expr) -> Option<f64> {
    match uncast(expr).as_literal()?.cast_to(&DataType::Float64) {
        Ok(ScalarValue::Float64(value)) => value,
        _ => None,
    }
}

fn divide(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let checked = |dividend: f64, divisor: f64| {
        if divisor == 0.0 && !dividend.is_nan() {
            return Err(ArrowError::DivideByZero);
        }
        Ok(dividend / divisor)
    };
    let dividends = arrays[0].as_primitive::<Float64Type>();
    let divisors = arrays[1].as_primitive::<Float64Type>();
    let quotients: Float64Array = try_binary(dividends, divisors, checked).map_err(|_| {
        ErrorKind::Data.error("division by zero").with_hint("write x / nullif(y, 0) to get null")
    })?;
    Ok(Arc::new(quotients))
}
