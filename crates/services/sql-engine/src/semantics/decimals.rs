//! The decimal arithmetic of `postgres_types`: quotients with 16 places, and doubles beside decimals.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::cast as cast_array;
use datafusion::arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType, Field};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::planner::RawBinaryExpr;
use datafusion::logical_expr::{Cast, Expr, cast};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::{Semantics, constant_text, kernel, type_of};
use crate::types::{PRECISION_MAX, UNSCALED_PLACES};

/// The field name that distinguishes a cast whose scale the statement has not chosen.
const UNSCALED: &str = "unscaled cast";

pub(super) const NEAREST_DOUBLE: &str = "nearest_double";

pub(super) const QUOTIENT_SCALE: i8 = 16;

/// The places of a product whose exact value may not fit, which leave 18 digits before the point.
const PRODUCT_SCALE_MAX: i8 = 20;

/// DataFusion's `avg` adds four places to those of its argument.
pub(super) const AVERAGED_SCALE: i8 = QUOTIENT_SCALE - 4;

/// The scale of a decimal or an integer.
pub(super) fn scale_of(data_type: &DataType) -> Option<i8> {
    match data_type {
        DataType::Decimal128(_, scale) => Some(*scale),
        other => other.is_integer().then_some(0),
    }
}

/// Casts a `value` that has no fixed scale in PostgreSQL to a decimal with `scale`.
pub(super) fn unscaled(value: Expr, scale: i8) -> Expr {
    let field = Field::new(UNSCALED, DataType::Decimal128(PRECISION_MAX, scale), true);
    Expr::Cast(Cast::new_from_field(Box::new(value), Arc::new(field)))
}

pub(super) fn is_unscaled(cast: &Cast) -> bool {
    cast.field.name() == UNSCALED
}

/// Stored tables and views have only the type to show that a number had no scale.
pub(super) fn may_be_unscaled(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Decimal128(PRECISION_MAX, UNSCALED_PLACES..))
}

/// The precision and the scale of a numeral without an exponent, if a decimal holds it.
pub(super) fn digits_of(numeral: &str) -> Option<(u8, i8)> {
    let unsigned = numeral.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let precision = u8::try_from(whole.len() + fraction.len()).ok()?;
    let is_plain = whole.bytes().chain(fraction.bytes()).all(|it| it.is_ascii_digit());
    (is_plain && precision <= PRECISION_MAX)
        .then_some((precision, i8::try_from(fraction.len()).ok()?))
}

/// Arrow's own cast divides by a power of ten, which can miss the nearest double.
pub(super) fn nearest_double(decimal: Expr) -> Expr {
    let compute = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        Ok(cast_array(&cast_array(&arrays[0], &DataType::Utf8)?, &DataType::Float64)?)
    };
    kernel::call(NEAREST_DOUBLE, compute, vec![decimal], DataType::Float64)
}

/// Makes the decimals among `values` doubles if another one is. DataFusion would do the reverse. It
/// would also round text to the places of a literal beside it.
pub(super) fn prefer_doubles<'e>(values: impl Iterator<Item = &'e mut Expr>, schema: &DFSchema) {
    let values: Vec<_> = values.map(|it| (type_of(it, schema), it)).collect();
    let is_literal =
        |it: &Expr| matches!(it, Expr::Cast(cast) if constant_text(&cast.expr).is_some());
    let has_only_literals = values.iter().all(|(own, it)| !own.is_decimal() || is_literal(it));
    if values.iter().any(|(own, _)| own.is_floating() || own.is_string() && has_only_literals) {
        for (_, value) in values.into_iter().filter(|(own, _)| own.is_decimal()) {
            *value = nearest_double(std::mem::take(value));
        }
    }
}

/// A quotient of decimals, or a product with too many places, computed in 256 bits. The remainder
/// of a number without a scale has none either.
pub(super) fn wide_operation(
    expr: &RawBinaryExpr,
    schema: &DFSchema,
    semantics: Semantics,
) -> Option<Expr> {
    if !matches!(
        expr.op,
        BinaryOperator::Multiply | BinaryOperator::Divide | BinaryOperator::Modulo
    ) {
        return None;
    }
    let types = [type_of(&expr.left, schema), type_of(&expr.right, schema)];
    let (left, right) = (scale_of(&types[0])?, scale_of(&types[1])?);
    let wide = |operand: &Expr, scale| {
        cast(operand.clone(), DataType::Decimal256(DECIMAL256_MAX_PRECISION, scale))
    };

    let (result, scale) = match expr.op {
        BinaryOperator::Divide if types.iter().any(DataType::is_decimal) => {
            let scale = left.max(QUOTIENT_SCALE);
            (wide(&expr.left, scale) / wide(&expr.right, right), scale)
        }
        BinaryOperator::Multiply if left + right > PRODUCT_SCALE_MAX => {
            let room = match (&types, semantics >= Semantics::V7) {
                ([DataType::Decimal128(one, _), DataType::Decimal128(other, _)], true) => {
                    let excess = (one + other).saturating_sub(PRECISION_MAX);
                    left + right - excess.cast_signed()
                }
                _ => 0,
            };
            let scale = PRODUCT_SCALE_MAX.max(left).max(right).max(room);
            (wide(&expr.left, left) * wide(&expr.right, right), scale)
        }
        BinaryOperator::Modulo if types.iter().any(may_be_unscaled) => {
            (expr.left.clone() % expr.right.clone(), left.max(right))
        }
        _ => return None,
    };
    Some(unscaled(result, scale))
}
