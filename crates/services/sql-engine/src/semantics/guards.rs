//! Lets `AND` and `OR` guard an operand that can fail, as in `n <> 0 AND m / n > 1`.
//!
//! DataFusion evaluates both operands for all rows. This follows its optimizer, which merges and
//! reorders conditions.

use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::split_binary_owned;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, binary_expr, lit, when};

/// The most nodes of a guard. Each guarded operand has a copy of those before it.
const GUARD_NODES_MAX: usize = 2000;

pub(crate) fn guard_plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let guarded = plan.transform_up_with_subqueries(|node| {
        // The conditions of a scan only narrow its offsets.
        if matches!(node, LogicalPlan::TableScan(_)) || !node.expressions().iter().any(can_fail) {
            return Ok(Transformed::no(node));
        }

        let names = NamePreserver::new(&node);
        node.map_expressions(|root| match root {
            Expr::GroupingSet(_) => Ok(Transformed::no(root)),
            _ => Ok(Transformed::yes(names.save(&root).restore(guard_failures(root)?))),
        })
    });
    Ok(guarded?.data)
}

/// Evaluates each operand of `AND` or `OR` that can fail last, and only for the rows in which the
/// others leave the result open. The depth of `expr` bounds the recursion.
pub fn guard_failures(expr: Expr) -> Result<Expr> {
    let operator = match &expr {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => *op,
        _ => return Ok(expr.map_children(|it| guard_failures(it).map(Transformed::yes))?.data),
    };
    if !can_fail(&expr) || expr.is_volatile() {
        return Ok(expr);
    }

    let mut operands = split_binary_owned(expr, operator);
    operands.sort_by_cached_key(can_fail);
    let mut result: Option<Expr> = None;
    for operand in operands {
        let needs_guard = can_fail(&operand);
        let mut operand = guard_failures(operand)?;
        if let Some(earlier) = result {
            if needs_guard && size(&earlier) <= GUARD_NODES_MAX {
                let is_open = match operator {
                    Operator::And => earlier.clone().is_not_false(),
                    _ => earlier.clone().is_not_true(),
                };
                operand = when(is_open, operand).otherwise(lit(false))?;
            }
            operand = binary_expr(earlier, operator, operand);
        }
        result = Some(operand);
    }
    Ok(result.unwrap_or_default())
}

/// Whether `expr` has a divisor that is no constant, or a function that checks its arguments.
fn can_fail(expr: &Expr) -> bool {
    let found = expr.exists(|it| {
        Ok(match it {
            Expr::BinaryExpr(BinaryExpr {
                op: Operator::Divide | Operator::Modulo, right, ..
            }) => right.as_literal().is_none(),
            Expr::ScalarFunction(call) => {
                call.name().starts_with("checked_") || call.name().contains(['/', '%'])
            }
            _ => false,
        })
    });
    found.unwrap_or(true)
}

fn size(expr: &Expr) -> usize {
    let mut nodes = 0;
    let counted = expr.apply(|_| {
        nodes += 1;
        Ok(TreeNodeRecursion::Continue)
    });
    counted.map_or(usize::MAX, |_| nodes)
}
