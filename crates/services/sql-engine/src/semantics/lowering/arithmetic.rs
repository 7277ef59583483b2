//! The entries of arithmetic, which fails where Arrow's result would be infinite or lose digits.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Float64Array};
use datafusion::arrow::compute::{cast as cast_array, try_binary};
use datafusion::arrow::datatypes::{DataType, Decimal256Type, Float64Type, Int8Type, i256};
use datafusion::arrow::error::ArrowError;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, LogicalPlan, Operator, cast, lit};

use super::Lowering;
use crate::semantics::branch_types::is_implicit;
use crate::semantics::decimals::{is_unscaled, scale_of};
use crate::semantics::kernel;
use crate::semantics::typing::{PgType, Typed};
use crate::{ErrorKind, IntegerWidth, SourceKind};

const CHECKED_DIVIDE: &str = "checked_divide";

impl Lowering<'_> {
    pub(super) fn quotient(self, typed: &Typed<'_>) -> Result<Expr> {
        // The planner has kept the fraction, unless a width was unknown or a name ambiguous.
        let message = match typed.own.width {
            IntegerWidth::Numeric => {
                "dividing this result of extract or sum would drop the fraction"
            }
            IntegerWidth::BigIntOrNumeric => {
                "the source type of a sum in this quotient is unknown: PostgreSQL keeps the \
                 fraction for a bigint column, and drops it for an integer column"
            }
            _ => "",
        };
        if typed.own.arrow.is_integer() && !message.is_empty() {
            let hint = "use a cast: sum(n)::numeric to keep it, or sum(n)::bigint to drop it";
            return Err(ErrorKind::Unsupported.error(message).with_hint(hint).into());
        }
        Ok(self.with_checked_divisor(typed, self.rebuilt(typed)?))
    }

    /// Two `real`s have a `real` result. Beside another number, one is widened with its binary error.
    pub(super) fn real_arithmetic(self, typed: &Typed<'_>) -> Result<Expr> {
        let expr = typed.rebuild(|it| {
            let value = self.operand(it)?;
            Ok(if it.own.kind == Some(SourceKind::Real) { as_real(value) } else { value })
        })?;
        let mut result = self.with_checked_divisor(typed, expr);
        if typed.own.kind == Some(SourceKind::Real) {
            result = cast(cast(cast(result, DataType::Float32), DataType::Utf8), DataType::Float64);
        }
        Ok(result)
    }

    fn with_checked_divisor(self, typed: &Typed<'_>, expr: Expr) -> Expr {
        let is_checked = typed.own.arrow.is_floating()
            && typed.operands.last().is_some_and(|it| {
                may_be_zero(it.source)
                    && !self.scope.rules.unchecked_divisors.contains(uncast(it.source))
            });
        match expr {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Divide, right }) if is_checked => {
                let operands = [*left, *right].map(|it| cast(it, DataType::Float64)).to_vec();
                let quotient = kernel::call(CHECKED_DIVIDE, divide, operands, DataType::Float64);
                cast(quotient, typed.own.arrow.clone())
            }
            other => other,
        }
    }
}

/// The dividend and the divisor of a lowered quotient of doubles.
pub(in crate::semantics) fn checked_operands(expr: &Expr) -> Option<[&Expr; 2]> {
    let Expr::ScalarFunction(call) = expr else { return None };
    match (call.name(), &call.args[..]) {
        (CHECKED_DIVIDE, [Expr::Cast(left), Expr::Cast(right)]) => {
            Some([&*left.expr, &*right.expr])
        }
        _ => None,
    }
}

/// The double that equals the `real` with the digits of `value`.
pub(super) fn as_real(value: Expr) -> Expr {
    cast(cast(value, DataType::Float32), DataType::Float64)
}

/// Whether the statement asks for the decimal places of `cast`.
pub(super) fn chooses_places(cast: &Cast) -> bool {
    let wanted = cast.field.data_type();
    !is_implicit(cast) && !is_unscaled(cast) && !matches!(wanted, DataType::Decimal256(..))
}

/// The `argument` of a logarithm or a square root, which fails outside that function's domain.
pub(super) fn in_domain(function: &str, argument: Expr, own: &PgType) -> Expr {
    let check = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        let numbers = cast_array(&arrays[0], &DataType::Float64)?;
        let allows_zero = arrays[1].as_boolean().true_count() > 0;
        let mut numbers = numbers.as_primitive::<Float64Type>().iter().flatten();
        let message = match numbers.find(|it| *it < 0.0 || *it == 0.0 && !allows_zero) {
            None => return Ok(Arc::clone(&arrays[0])),
            Some(_) if allows_zero => "cannot take the square root of a negative number",
            Some(_) => "cannot take the logarithm of zero or of a negative number",
        };
        Err(ErrorKind::Data.error(message).into())
    };

    // The analyzer can still widen another type.
    let wanted = match own.arrow {
        DataType::Float32 => DataType::Float32,
        _ => DataType::Float64,
    };
    let arguments = vec![cast(argument, wanted.clone()), lit(function == "sqrt")];
    kernel::call("checked_domain", check, arguments, wanted)
}

/// `value`, which fails if it is an exact product whose cast to `wanted` would round it.
pub(super) fn with_all_places(value: Expr, typed: &Typed<'_>, wanted: &DataType) -> Expr {
    let check = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        let products = arrays[0].as_primitive::<Decimal256Type>();
        let kept = arrays[1].as_primitive::<Int8Type>().values().first().copied().unwrap_or(0);
        let unit = i256::from(10).wrapping_pow(products.scale().abs_diff(kept).into());
        if products.iter().flatten().all(|it| it.wrapping_rem(unit) == i256::ZERO) {
            return Ok(Arc::clone(&arrays[0]));
        }
        let error = ErrorKind::Data.error(format!("a product has more than {kept} decimal places"));
        Err(error.with_hint("choose its places, as in round(a * b, 18), or cast to float8").into())
    };

    let is_product = matches!(typed.source, Expr::BinaryExpr(it) if it.op == Operator::Multiply);
    match (&typed.own.arrow, scale_of(wanted)) {
        (own @ DataType::Decimal256(_, scale), Some(kept))
            if is_product && !typed.own.is_rounded && *scale > kept =>
        {
            kernel::call("checked_places", check, vec![value, lit(kept)], own.clone())
        }
        _ => value,
    }
}

/// The divisors that a condition may guard. Without `guards`, DataFusion also divides in the rows
/// that the condition excludes. Any condition can imply a nonzero divisor.
pub(super) fn guarded_divisors(plan: &LogicalPlan) -> Result<Vec<Expr>> {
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
