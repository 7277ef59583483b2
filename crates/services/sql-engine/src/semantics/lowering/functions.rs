//! The functions that DataFusion has under PostgreSQL's name, but with another result.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::functions::expr_fn::{nullif, replace};
use datafusion::functions_nested::expr_fn::{array_compact, array_remove_all, array_replace_all};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit, when};

use super::super::typing::Typed;

/// Corrects `expr`, a call whose lowered arguments had the types of `arguments`.
pub(super) fn correct(mut expr: Expr, arguments: &[Typed<'_>]) -> Result<Expr> {
    let Expr::ScalarFunction(call) = &mut expr else { return Ok(expr) };
    let is_list = |it: &Typed<'_>| matches!(it.own.arrow, DataType::List(_));

    Ok(match (call.func.name(), &mut call.args[..]) {
        ("array_remove", [list, item]) => {
            let (list, item) = (list.clone(), item.clone());
            match item.as_literal().map(ScalarValue::is_null) {
                Some(true) => array_compact(list),
                Some(false) => array_remove_all(list, item),
                None => when(item.clone().is_null(), array_compact(list.clone()))
                    .otherwise(array_remove_all(list, item))?,
            }
        }
        ("array_replace", [list, old, new]) => {
            array_replace_all(list.clone(), old.clone(), new.clone())
        }
        ("array_length", [_, _]) => nullif(expr, lit(0_u64)),
        // A null item equals nothing. A parameter gets its type only later.
        ("array_has_any" | "array_has_all", [list, _])
            if arguments.first().is_some_and(is_list) && !matches!(list, Expr::Placeholder(_)) =>
        {
            *list = array_compact(list.clone());
            expr
        }
        // In Rust's replacement, `$` names a group, and `${0}` is the match.
        ("regexp_replace", [_, _, replacement, ..]) => {
            let literal = replace(replacement.clone(), lit("$"), lit("$$"));
            *replacement = replace(literal, lit("\\&"), lit("${0}"));
            expr
        }
        _ => expr,
    })
}

/// Makes `LIKE` or a match of a regular expression ignore the case, as for `citext`.
pub(super) fn ignoring_case(mut expr: Expr) -> Expr {
    match &mut expr {
        Expr::Like(like) => like.case_insensitive = true,
        Expr::BinaryExpr(BinaryExpr { op, .. }) => {
            *op = match *op {
                Operator::LikeMatch => Operator::ILikeMatch,
                Operator::NotLikeMatch => Operator::NotILikeMatch,
                Operator::RegexMatch => Operator::RegexIMatch,
                Operator::RegexNotMatch => Operator::RegexNotIMatch,
                other => other,
            }
        }
        _ => {}
    }
    expr
}

/// The type with which to compute `timestamp(0)` or `timestamp(3)`, and half of its last place, after
/// which DataFusion's cast rounds.
pub(super) fn rounded_timestamp(wanted: &DataType) -> Option<(DataType, Expr)> {
    let DataType::Timestamp(unit, zone) = wanted else { return None };
    let half_ns = match unit {
        TimeUnit::Second => 500_000_000,
        TimeUnit::Millisecond => 500_000,
        TimeUnit::Microsecond | TimeUnit::Nanosecond => return None,
    };
    let half = lit(ScalarValue::new_interval_mdn(0, 0, half_ns));
    Some((DataType::Timestamp(TimeUnit::Microsecond, zone.clone()), half))
}
