//! Plans the scalar subqueries that are correlated by `<` or `>`, which DataFusion cannot run.
//!
//! The subquery's rows are joined with the distinct outer values on its own condition. It is then
//! correlated only by the equality of those values.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Column, JoinType};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, Filter, LogicalPlan, LogicalPlanBuilder, Operator, lit,
};

/// The most plan nodes of an outer input, which is copied. Nested copies multiply.
const COPIED_NODES_MAX: usize = 100;

const VALUES: &str = "_outer_values";

pub(crate) fn join_outer_values(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let outer = match &node {
            LogicalPlan::Projection(it) => Arc::clone(&it.input),
            LogicalPlan::Filter(it) => Arc::clone(&it.input),
            _ => return Ok(Transformed::no(node)),
        };
        node.map_expressions(|root| {
            root.transform_up(|expr| {
                let Expr::ScalarSubquery(subquery) = &expr else {
                    return Ok(Transformed::no(expr));
                };
                let plan = LogicalPlan::clone(&subquery.subquery);
                let plan = plan.transform_down(|inner| rewrite_aggregate(inner, &outer))?;
                Ok(plan.update_data(|it| Expr::ScalarSubquery(subquery.with_plan(Arc::new(it)))))
            })
        })
    });
    Ok(rewritten?.data)
}

fn rewrite_aggregate(
    node: LogicalPlan,
    outer: &Arc<LogicalPlan>,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
    let rows = match &*aggregate.input {
        LogicalPlan::Filter(filter) if needs_join(filter)? && is_repeatable(outer)? => {
            joined(filter, outer)?
        }
        _ => None,
    };
    let Some(rows) = rows else { return Ok(Transformed::no(node)) };

    let rewritten = Aggregate::try_new(
        Arc::new(rows),
        aggregate.group_expr.clone(),
        aggregate.aggr_expr.clone(),
    )?;
    Ok(Transformed::new(LogicalPlan::Aggregate(rewritten), true, TreeNodeRecursion::Jump))
}

/// Whether `filter` is correlated by more than `=`, and keeps no row if an outer value is null. The
/// final equality would lose such rows.
fn needs_join(filter: &Filter) -> Result<bool> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, Minus, Multiply, NotEq, Plus};
    let mut has_inequality = false;
    for condition in split_conjunction(&filter.predicate) {
        if !condition.contains_outer() {
            continue;
        }
        let operands: Vec<&Expr> = match condition {
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq),
                right,
            }) => {
                has_inequality |= *op != Eq;
                vec![&**left, &**right]
            }
            Expr::Between(it) if !it.negated => {
                has_inequality = true;
                vec![&*it.expr, &*it.low, &*it.high]
            }
            _ => return Ok(false),
        };

        let may_hide_null = |expr: &Expr| {
            let is_strict = matches!(
                expr,
                Expr::OuterReferenceColumn(..)
                    | Expr::Cast(_)
                    | Expr::BinaryExpr(BinaryExpr { op: Plus | Minus | Multiply, .. })
            );
            Ok(!is_strict && expr.contains_outer())
        };
        for operand in operands {
            if operand.exists(may_hide_null)? {
                return Ok(false);
            }
        }
    }
    Ok(has_inequality && filter.input.all_out_ref_exprs().is_empty())
}

/// Whether a copy of `plan` is small and has the same rows.
fn is_repeatable(plan: &LogicalPlan) -> Result<bool> {
    let mut nodes = 0;
    let mut may_differ = false;
    plan.apply_with_subqueries(|node| {
        nodes += 1;
        may_differ |= matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Window(_))
            || node.expressions().iter().any(Expr::is_volatile);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(nodes <= COPIED_NODES_MAX && !may_differ && plan.all_out_ref_exprs().is_empty())
}

/// The rows of `filter` for each outer value. `None` if it names a column of a query further out.
fn joined(filter: &Filter, outer: &Arc<LogicalPlan>) -> Result<Option<LogicalPlan>> {
    let mut values: Vec<Expr> = Vec::new();
    let mut equalities: Vec<Expr> = Vec::new();
    let mut is_known = true;
    let condition = filter.predicate.clone().transform_up(|expr| {
        let Expr::OuterReferenceColumn(_, column) = &expr else { return Ok(Transformed::no(expr)) };
        is_known &= outer.schema().has_column(column);

        let name = format!("value{}", values.len());
        let value = Expr::Column(Column::new(Some(VALUES), name.clone()));
        values.push(Expr::Column(column.clone()).alias(name));
        equalities.push(value.clone().eq(expr));
        Ok(Transformed::yes(value))
    })?;
    if !is_known {
        return Ok(None);
    }

    let values =
        LogicalPlanBuilder::from(Arc::clone(outer)).project(values)?.distinct()?.alias(VALUES)?;
    let rows = LogicalPlanBuilder::from(Arc::clone(&filter.input))
        .join_on(values.build()?, JoinType::Inner, [condition.data])?
        .filter(conjunction(equalities).unwrap_or_else(|| lit(true)))?;
    rows.build().map(Some)
}
