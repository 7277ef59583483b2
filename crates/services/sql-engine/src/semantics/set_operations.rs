//! Makes `EXCEPT ALL` and `INTERSECT ALL` count duplicates.
//!
//! DataFusion plans them as an anti join and a semi join, in which one row on the right matches all
//! of its copies on the left. Here the copies are numbered, and the join also compares the numbers.

use std::sync::Arc;

use datafusion::common::NullEquality;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt as _, Join, JoinType, LogicalPlan, LogicalPlanBuilder, col,
};

pub(super) fn count_duplicates(plan: LogicalPlan) -> Result<LogicalPlan> {
    Ok(plan.transform_up_with_subqueries(number_copies)?.data)
}

fn number_copies(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let join = match node {
        LogicalPlan::Join(join)
            if matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
                && join.null_equality == NullEquality::NullEqualsNull
                && !matches!(*join.left, LogicalPlan::Distinct(_)) =>
        {
            join
        }
        other => return Ok(Transformed::no(other)),
    };
    let Join { left, right, mut on, join_type, join_constraint, null_equality, schema, .. } = join;
    let (left_keys, right_keys) = on.iter().cloned().unzip();
    let (left, right) =
        (numbered(left, left_keys, "_left_copy")?, numbered(right, right_keys, "_right_copy")?);
    on.push((col("_left_copy"), col("_right_copy")));
    let join =
        Join::try_new(left, right, on, None, join_type, join_constraint, null_equality, false)?;
    let columns = schema.columns().into_iter().map(Expr::Column);
    Ok(Transformed::yes(
        LogicalPlanBuilder::from(LogicalPlan::Join(join)).project(columns)?.build()?,
    ))
}

fn numbered(rows: Arc<LogicalPlan>, keys: Vec<Expr>, name: &str) -> Result<Arc<LogicalPlan>> {
    let number = row_number().partition_by(keys).build()?.alias(name);
    Ok(Arc::new(LogicalPlanBuilder::from(rows).window([number])?.build()?))
}
