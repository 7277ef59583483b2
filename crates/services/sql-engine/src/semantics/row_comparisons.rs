//! Compares rows such as `(a, b)` field by field. In Arrow's comparison, null is an ordinary value.
//!
//! The conditions are balanced trees, so that a long list does not nest deeply.

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, binary_expr};

use super::correct_expressions;
use crate::ErrorKind;

/// The most expression nodes that one comparison copies. Nested copies would grow exponentially.
const COPIED_NODES_MAX: usize = 50_000;

pub(super) fn expand(plan: LogicalPlan) -> Result<LogicalPlan> {
    Ok(plan.transform_up_with_subqueries(|node| correct_expressions(node, &[by_field]))?.data)
}

fn by_field(expr: &Expr, _schema: &DFSchema) -> Result<Option<Expr>> {
    use Operator::{And, Eq, GtEq, LtEq, Or};
    let negate = |test: Expr, is_negated: bool| if is_negated { !test } else { test };
    let test_all = |row: &Expr, test: fn(Expr) -> Expr| {
        combine(fields(row)?.iter().cloned().map(test).collect(), And)
    };
    Ok(match expr {
        Expr::IsNull(row) => test_all(row, Expr::is_null),
        Expr::IsNotNull(row) => test_all(row, Expr::is_not_null),
        Expr::BinaryExpr(it) if fields(&it.left).is_some() => {
            check_copies(expr, 2)?;
            compare_rows(&it.left, it.op, &it.right)
        }
        Expr::Between(it) if fields(&it.expr).is_some() => {
            check_copies(expr, 4)?;
            let low = compare_rows(&it.expr, GtEq, &it.low);
            let high = compare_rows(&it.expr, LtEq, &it.high);
            low.zip(high).map(|(low, high)| negate(low.and(high), it.negated))
        }
        Expr::InList(it) if fields(&it.expr).is_some() => {
            check_copies(&it.expr, it.list.len())?;
            let tests: Option<Vec<Expr>> =
                it.list.iter().map(|row| compare_rows(&it.expr, Eq, row)).collect();
            tests.and_then(|tests| combine(tests, Or)).map(|test| negate(test, it.negated))
        }
        _ => None,
    })
}

fn fields(row: &Expr) -> Option<&[Expr]> {
    match row {
        Expr::Alias(it) => fields(&it.expr),
        Expr::ScalarFunction(it) if it.name() == "struct" => Some(it.args.as_slice()),
        _ => None,
    }
}

fn compare_rows(left: &Expr, operator: Operator, right: &Expr) -> Option<Expr> {
    let (left, right) = (fields(left)?, fields(right)?);
    if left.len() == right.len() { compare(left, operator, right) } else { None }
}

fn compare(left: &[Expr], operator: Operator, right: &[Expr]) -> Option<Expr> {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let pairs = left.iter().zip(right).map(|(a, b)| binary_expr(a.clone(), operator, b.clone()));
    match operator {
        Eq => combine(pairs.collect(), And),
        NotEq => combine(pairs.collect(), Or),
        Lt | LtEq | Gt | GtEq if left.len() < 2 => combine(pairs.collect(), And),
        Lt | LtEq | Gt | GtEq => {
            let half = left.len() / 2;
            let strict = if matches!(operator, Lt | LtEq) { Lt } else { Gt };
            let first = compare(&left[..half], strict, &right[..half])?;
            let tie = compare(&left[..half], Eq, &right[..half])?;
            Some(first.or(tie.and(compare(&left[half..], operator, &right[half..])?)))
        }
        _ => None,
    }
}

fn combine(mut tests: Vec<Expr>, operator: Operator) -> Option<Expr> {
    if tests.len() < 2 {
        return tests.pop();
    }
    let rest = tests.split_off(tests.len() / 2);
    Some(binary_expr(combine(tests, operator)?, operator, combine(rest, operator)?))
}

fn check_copies(expr: &Expr, copies: usize) -> Result<()> {
    let mut nodes = 0_usize;
    expr.apply(|_| {
        nodes += copies;
        Ok(TreeNodeRecursion::Continue)
    })?;
    if nodes > COPIED_NODES_MAX {
        let error = ErrorKind::Limit.error(format!(
            "a comparison of rows expands to more than {COPIED_NODES_MAX} operations"
        ));
        return Err(error.with_hint("join with a VALUES list, or compare single fields").into());
    }
    Ok(())
}
