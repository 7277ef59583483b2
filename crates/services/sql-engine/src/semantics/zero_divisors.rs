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
    let guarded = guarded_divisors(&plan)?;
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

/// The divisors that a condition may guard. DataFusion also divides in the rows that the condition
/// excludes, so an error could fail a valid statement. Any condition can imply a nonzero divisor.
fn guarded_divisors(plan: &LogicalPlan) -> Result<Vec<Expr>> {
    let (mut divisors, mut filters) = (Vec::new(), Vec::new());
    plan.apply_with_subqueries(|node| {
        if matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Subquery(_))
        {
            filters.push(node.clone());
        }
        node.apply_expressions(|root| {
            root.apply(|expr| {
                if !has_guard(expr) {
                    return Ok(TreeNodeRecursion::Continue);
                }
                add_divisors(expr, &mut divisors)?;
                Ok(TreeNodeRecursion::Jump)
            })
        })
    })?;

    // The optimizer merges and reorders filters, and inlines the expressions of their inputs.
    let is_compound = |node: &LogicalPlan| match node {
        LogicalPlan::Filter(it) => it.predicate.exists(|expr| Ok(has_guard(expr))),
        _ => Ok(matches!(node, LogicalPlan::Join(_))),
    };
    if filters.len() > 1 || filters.first().map_or(Ok(false), is_compound)? {
        for filter in &filters {
            // A correlated subquery also aggregates the groups that no outer row has.
            let is_subquery = matches!(filter, LogicalPlan::Subquery(_));
            filter.apply_with_subqueries(|node| {
                node.apply_expressions(|root| match root {
                    Expr::AggregateFunction(_) if !is_subquery => Ok(TreeNodeRecursion::Continue),
                    _ => add_divisors(root, &mut divisors),
                })
            })?;
        }
    }
    Ok(divisors)
}

fn has_guard(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(it) => matches!(it.op, Operator::And | Operator::Or),
        Expr::AggregateFunction(it) => it.params.filter.is_some(),
        Expr::WindowFunction(it) => it.params.filter.is_some(),
        _ => false,
    }
}

fn add_divisors(root: &Expr, divisors: &mut Vec<Expr>) -> Result<TreeNodeRecursion> {
    root.apply(|expr| {
        if let Expr::BinaryExpr(BinaryExpr { op: Operator::Divide, right, .. }) = expr {
            divisors.push(uncast(right).clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })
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
