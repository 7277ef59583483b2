//! Gives `array_agg` and `string_agg` the `ORDER BY` of the subquery that they read.
//!
//! DataFusion removes a sort below an aggregation, so its keys become columns for the calls' own
//! `ORDER BY`. The depth of the plan bounds the recursion.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, SortExpr};

use super::correct_expressions;

const ORDERED: [&str; 5] = ["array_agg", "first_value", "last_value", "nth_value", "string_agg"];

pub(super) fn keep_order(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|mut node| {
        let LogicalPlan::Aggregate(aggregate) = &mut node else { return Ok(Transformed::no(node)) };
        if !aggregate
            .aggr_expr
            .iter()
            .any(|it| it.exists(|it| Ok(needs_order(it))).unwrap_or(false))
        {
            return Ok(Transformed::no(node));
        }
        let Some((input, keys)) = with_sort_keys(&aggregate.input)? else {
            return Ok(Transformed::no(node));
        };

        aggregate.input = Arc::new(input);
        let order = |expr: &Expr, _: &DFSchema| {
            let (Expr::AggregateFunction(call), true) = (expr, needs_order(expr)) else {
                return Ok(None);
            };
            let mut call = call.clone();
            call.params.order_by.clone_from(&keys);
            Ok(Some(Expr::AggregateFunction(call)))
        };
        correct_expressions(node, &[order])
    });
    Ok(rewritten?.data)
}

/// Removes the sorts of subqueries from the plan of a view, whose rows have no order.
pub(super) fn drop_sorts(plan: LogicalPlan) -> Result<LogicalPlan> {
    let dropped = plan.transform_down(|node| match node {
        LogicalPlan::SubqueryAlias(_) => node.transform_up(|inner| match inner {
            LogicalPlan::Sort(sort) => Ok(Transformed::yes(Arc::unwrap_or_clone(sort.input))),
            other => Ok(Transformed::no(other)),
        }),
        other => Ok(Transformed::no(other)),
    });
    Ok(dropped?.data)
}

fn needs_order(expr: &Expr) -> bool {
    matches!(expr, Expr::AggregateFunction(it) if ORDERED.contains(&it.func.name())
        && it.params.order_by.is_empty()
        && !it.params.distinct)
}

/// If the rows of `plan` are sorted, returns it with the keys as its last columns, and that order.
fn with_sort_keys(plan: &LogicalPlan) -> Result<Option<(LogicalPlan, Vec<SortExpr>)>> {
    let (rows, mut keys) = match (plan, &plan.inputs()[..]) {
        (LogicalPlan::Sort(sort), _) => {
            let columns = plan.schema().columns().into_iter().map(Expr::Column);
            let keys = sort.expr.iter().enumerate();
            let keys = keys.map(|(index, key)| key.expr.clone().alias(format!("_order_{index}")));
            let rows = LogicalPlanBuilder::from(plan.clone()).project(columns.chain(keys))?;
            (rows.build()?, sort.expr.clone())
        }
        (
            LogicalPlan::Filter(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Projection(_)
            | LogicalPlan::SubqueryAlias(_),
            [input],
        ) => {
            let Some((input, keys)) = with_sort_keys(input)? else { return Ok(None) };
            let mut expressions = plan.expressions();
            if matches!(plan, LogicalPlan::Projection(_)) {
                expressions.extend(keys.iter().map(|key| key.expr.clone()));
            }
            (plan.with_new_exprs(expressions, vec![input])?, keys)
        }
        _ => return Ok(None),
    };

    for (key, column) in keys.iter_mut().rev().zip(rows.schema().columns().into_iter().rev()) {
        key.expr = Expr::Column(column);
    }
    Ok(Some((rows, keys)))
}
