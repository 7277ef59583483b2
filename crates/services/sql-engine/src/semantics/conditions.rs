//! Avoids the forms of conditions that DataFusion simplifies incorrectly.

use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};

use super::constant_text;

pub(super) fn correct(expr: &Expr, _schema: &DFSchema) -> Result<Option<Expr>> {
    use Operator::{Eq, NotEq, RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    Ok(match expr {
        // DataFusion merges the lists of one column as sets, in which null is an ordinary value.
        Expr::InList(test) if test.list.iter().any(is_null) => {
            let unknown = lit(ScalarValue::Boolean(None));
            let values: Vec<Expr> = test.list.iter().filter(|it| !is_null(it)).cloned().collect();
            let is_empty = values.is_empty();
            let known = (*test.expr).clone().in_list(values, test.negated);
            Some(match test.negated {
                _ if is_empty => unknown,
                true => known.and(unknown),
                false => known.or(unknown),
            })
        }
        // DataFusion replaces exactly this pattern with `IS NOT NULL`.
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch),
            right,
        }) if constant_text(right) == Some(".*") => {
            Some(binary_expr((**left).clone(), *op, lit(".*?")))
        }
        // From `2 = a` in a join, DataFusion derives `a = 2`, and then takes the two conditions for
        // a contradiction.
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | NotEq), right })
            if !left.any_column_refs() && right.any_column_refs() =>
        {
            Some(binary_expr((**right).clone(), *op, (**left).clone()))
        }
        _ => None,
    })
}

fn is_null(expr: &Expr) -> bool {
    match expr {
        Expr::Cast(cast) => is_null(&cast.expr),
        _ => expr.as_literal().is_some_and(ScalarValue::is_null),
    }
}
