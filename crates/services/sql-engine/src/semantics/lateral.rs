//! Runs `FROM orders, unnest(items) AS item`, which DataFusion plans but cannot execute.
//!
//! The right side of that join unnests one constant row. Here it unnests the left side instead.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::strip_outer_reference;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, LogicalPlanBuilder};

pub(crate) fn unnest_left_side(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Join(join) = &node else { return Ok(Transformed::no(node)) };
        let is_lateral = join.right.exists(|it| Ok(it.contains_outer_reference()))?;
        if !is_lateral || join.join_type != JoinType::Inner || !join.on.is_empty() {
            return Ok(Transformed::no(node));
        }
        let Some(rows) = on_rows_of(&join.left, &join.right)? else {
            return Ok(Transformed::no(node));
        };
        let rows = join.filter.iter().try_fold(rows, |rows, it| rows.filter(it.clone()))?;
        Ok(Transformed::yes(rows.build()?))
    });
    Ok(rewritten?.data)
}

/// Builds `right` on the rows of `left`, and keeps their columns. Returns `None` if `right` does more
/// than to unnest expressions of those columns.
fn on_rows_of(left: &Arc<LogicalPlan>, right: &LogicalPlan) -> Result<Option<LogicalPlanBuilder>> {
    let input = match right {
        LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => {
            return Ok(Some(LogicalPlanBuilder::from(Arc::clone(left))));
        }
        LogicalPlan::Subquery(subquery) => return on_rows_of(left, &subquery.subquery),
        LogicalPlan::Projection(node) => &node.input,
        LogicalPlan::SubqueryAlias(node) => &node.input,
        LogicalPlan::Unnest(node) => &node.input,
        _ => return Ok(None),
    };
    let Some(rows) = on_rows_of(left, input)? else { return Ok(None) };
    let values: Vec<Expr> = match right {
        LogicalPlan::Unnest(unnest) => {
            let (columns, options) = (unnest.exec_columns.clone(), unnest.options.clone());
            return rows.unnest_columns_with_options(columns, options).map(Some);
        }
        LogicalPlan::Projection(projection) => {
            projection.expr.iter().map(|it| strip_outer_reference(it.clone().unalias())).collect()
        }
        _ => input.schema().columns().into_iter().map(Expr::Column).collect(),
    };
    let is_known = |column: &&Column| rows.schema().is_column_from_schema(column);
    if !values.iter().all(|value| value.column_refs().iter().all(is_known)) {
        return Ok(None);
    }
    let named = values.into_iter().zip(right.schema().columns());
    let named = named.map(|(value, column)| value.alias_qualified(column.relation, column.name));
    rows.project(left.schema().columns().into_iter().map(Expr::Column).chain(named)).map(Some)
}
