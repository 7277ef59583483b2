//! Makes a literal such as `1.50` a decimal, before the planner reads it as a double.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, ExactNumberInfo, SelectItem, SetExpr, Value, VisitMut as _, VisitorMut,
};

use super::decimals::digits_of;
use super::{calls, json_objects};

/// A double keeps this many digits of a literal.
const DOUBLE_DIGITS: usize = 15;

/// A literal with an exponent stays a double beyond this many digits, which leaves a product room.
const EXPANDED_DIGITS_MAX: usize = 20;

/// The functions whose result is a decimal if their arguments are. The others compute in doubles,
/// or, like `ceil`, have the same result for one.
const EXACT_FUNCTIONS: &str = "abs array_agg avg coalesce first_value greatest lag \
    last_value lead least max min nullif round signum sum to_json to_jsonb trunc unnest";

struct ExactLiterals;

/// Makes every literal exact, except where a double gives the same result.
pub(super) fn make_all_exact(statement: &mut ast::Statement) {
    let ControlFlow::Continue(()) = statement.visit(&mut ExactLiterals);
}

impl VisitorMut for ExactLiterals {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Infallible> {
        if let SetExpr::Values(values) = &mut *query.body {
            values.rows.iter_mut().flat_map(|row| row.iter_mut()).for_each(|it| expand(it, 0));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Infallible> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                expand(expr, 0);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Infallible> {
        if let ast::TableFactor::UNNEST { array_exprs, .. } = factor {
            array_exprs.iter_mut().for_each(|it| expand(it, 0));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Infallible> {
        use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
        use ast::DataType::{Array, Decimal, Numeric};

        // A comparison with a decimal restores the digits of a short double.
        let (operands, digits_max): (Vec<&mut ast::Expr>, _) = match expr {
            ast::Expr::BinaryOp { left, op: Plus | Minus | Multiply | Divide | Modulo, right } => {
                (vec![&mut **left, &mut **right], 0)
            }
            ast::Expr::BinaryOp { left, right, .. } => {
                (vec![&mut **left, &mut **right], DOUBLE_DIGITS)
            }
            ast::Expr::Between { low, high, .. } => (vec![&mut **low, &mut **high], DOUBLE_DIGITS),
            ast::Expr::InList { list, .. } => (list.iter_mut().collect(), DOUBLE_DIGITS),
            ast::Expr::Cast {
                expr: value, data_type: Array(_) | Decimal(_) | Numeric(_), ..
            } => (vec![&mut **value], 0),
            ast::Expr::Case { .. } => (json_objects::alternatives(expr), 0),
            other => match calls::parts(other) {
                Some((name, all)) if EXACT_FUNCTIONS.split(' ').any(|it| it == name) => (all, 0),
                _ => return ControlFlow::Continue(()),
            },
        };
        if !operands.iter().any(|it| is_parameter(it)) {
            operands.into_iter().for_each(|it| expand(it, digits_max));
        }
        ControlFlow::Continue(())
    }
}

/// A parameter would get the few digits of a decimal literal beside it.
pub(super) fn is_parameter(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Value(it) if matches!(it.value, Value::Placeholder(_)))
}

/// Makes `value` exact, if it is a literal with more than `digits_max` digits, or a list of those.
fn expand(value: &mut ast::Expr, digits_max: usize) {
    match value {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { expr: inner, .. } => {
            expand(inner, digits_max)
        }
        ast::Expr::Array(list) => list.elem.iter_mut().for_each(|it| expand(it, digits_max)),
        ast::Expr::Value(ast::ValueWithSpan { value: Value::Number(numeral, _), .. })
            if numeral.parse::<u64>().is_err() =>
        {
            let is_long = |it: &String| it.bytes().filter(u8::is_ascii_digit).count() > digits_max;
            if let Some(exact) =
                without_exponent(numeral).filter(is_long).and_then(|it| decimal(&it))
            {
                *value = exact;
            }
        }
        _ => {}
    }
}

fn without_exponent(numeral: &str) -> Option<String> {
    let Some((mantissa, exponent)) = numeral.split_once(['e', 'E']) else {
        return Some(numeral.to_owned());
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent: i8 = exponent.parse().ok()?;
    let shift = usize::from(exponent.unsigned_abs());
    let plain = if exponent < 0 {
        let padded = format!("{whole:0>width$}", width = shift + 1);
        let (whole, moved) = padded.split_at_checked(padded.len() - shift)?;
        format!("{whole}.{moved}{fraction}")
    } else {
        let padded = format!("{fraction:0<shift$}");
        let (moved, fraction) = padded.split_at_checked(shift)?;
        format!("{whole}{moved}.{fraction}")
    };
    (plain.len() <= EXPANDED_DIGITS_MAX + 1).then(|| plain.trim_end_matches('.').to_owned())
}

pub(super) fn decimal(numeral: &str) -> Option<ast::Expr> {
    let (precision, scale) = digits_of(numeral)?;
    let digits = ExactNumberInfo::PrecisionAndScale(precision.into(), scale.into());
    Some(calls::cast(calls::text(numeral), ast::DataType::Decimal(digits)))
}

/// Makes an operand with decimal places exact, as `Semantics::V6` does in arithmetic.
pub(super) fn make_literal_exact(operand: &mut ast::Expr) {
    match operand {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { expr: inner, .. } => {
            make_literal_exact(inner)
        }
        ast::Expr::Value(ast::ValueWithSpan { value: Value::Number(numeral, _), .. }) => {
            if let (Some((_, 1..)), Some(exact)) = (digits_of(numeral), decimal(numeral)) {
                *operand = exact;
            }
        }
        _ => {}
    }
}

/// Makes each printed literal such as `1.50` a decimal, before planning drops its zeros.
pub(super) fn keep_literal_places(statement: &mut ast::Statement) {
    use ast::DataType::{Char, Text, Varchar};

    // Beside other operands, `||` may append the literal to a list of doubles.
    let is_text = |it: &ast::Expr| matches!(it, ast::Expr::Value(it) if matches!(it.value, ast::Value::SingleQuotedString(_)));
    let ControlFlow::<Infallible>::Continue(()) = ast::visit_expressions_mut(statement, |expr| {
        match expr {
            ast::Expr::Cast { expr: operand, data_type: Char(_) | Text | Varchar(_), .. } => {
                make_branches_exact(operand);
            }
            ast::Expr::BinaryOp { left, op: ast::BinaryOperator::StringConcat, right } => {
                let last = match &**left {
                    ast::Expr::BinaryOp { right: last, .. } => &**last,
                    other => other,
                };
                if is_text(last) || is_text(right) {
                    make_branches_exact(left);
                    make_branches_exact(right);
                }
            }
            other => {
                let (name, arguments) = calls::parts(other).unwrap_or_default();
                match name.as_str() {
                    "concat" | "concat_ws" => arguments.into_iter().for_each(make_branches_exact),
                    "to_json" | "to_jsonb" => arguments.into_iter().for_each(make_literal_exact),
                    _ => {}
                }
            }
        }
        ControlFlow::Continue(())
    });
}

fn make_branches_exact(value: &mut ast::Expr) {
    make_literal_exact(value);
    let has_branches = matches!(value, ast::Expr::Nested(_) | ast::Expr::Case { .. })
        || calls::parts(value).is_some_and(|(name, _)| name == "coalesce");
    if has_branches {
        json_objects::alternatives(value).into_iter().for_each(make_branches_exact);
    }
}

#[cfg(test)]
mod tests {
    use super::without_exponent;

    #[test]
    fn an_exponent_moves_the_point() {
        for (numeral, plain) in [
            ("1e3", Some("1000")),
            ("1.250E+2", Some("125.0")),
            ("12.5e-1", Some("1.25")),
            ("5e-3", Some("0.005")),
            (".5e1", Some("5")),
            ("1e30", None),
        ] {
            assert_eq!(without_exponent(numeral).as_deref(), plain, "{numeral}");
        }
    }
}
