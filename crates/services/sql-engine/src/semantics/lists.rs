//! Reaches the items of lists. Any other value is its own innermost item.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, ListArray};
use datafusion::arrow::datatypes::{DataType, Field, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::functions::core::greatest;
use datafusion::logical_expr::{Expr, ScalarUDF, cast, lit};
use datafusion::sql::sqlparser::ast::{self, AccessExpr, BinaryOperator, Subscript};

use super::calls::uncast;
use super::{calls, kernel};

const SLICE_START: &str = "slice_start";
const SLICE_END: &str = "slice_end";

pub(super) fn item_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::List(item) => item_type(item.data_type()),
        other => other,
    }
}

/// The type that [`map_items`] returns.
pub(super) fn with_item_type(data_type: &DataType, wanted: DataType) -> DataType {
    match data_type {
        DataType::List(item) => DataType::new_list(with_item_type(item.data_type(), wanted), true),
        _ => wanted,
    }
}

pub(super) fn map_items(
    values: &ArrayRef,
    convert: fn(&ArrayRef) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    let Some(lists) = values.as_list_opt::<i32>() else { return convert(values) };
    let items = map_items(lists.values(), convert)?;
    let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(field, lists.offsets().clone(), items, lists.nulls().cloned())?))
}

/// Allows `list[cardinality(list)]`. DataFusion's lengths are unsigned, and its subscripts signed.
pub(super) fn sign_subscripts(expr: &mut ast::Expr) {
    let ast::Expr::CompoundFieldAccess { access_chain, .. } = expr else { return };
    for access in access_chain {
        if let AccessExpr::Subscript(Subscript::Index { index }) = access {
            sign_lengths(index);
        }
    }
}

/// The depth of the expression bounds the recursion.
fn sign_lengths(index: &mut ast::Expr) {
    use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
    const UNSIGNED: [&str; 3] = ["array_length", "array_position", "cardinality"];
    match index {
        ast::Expr::Nested(inner) => sign_lengths(inner),
        ast::Expr::BinaryOp { left, op: Plus | Minus | Multiply | Divide | Modulo, right } => {
            sign_lengths(left);
            sign_lengths(right);
        }
        other => {
            if calls::parts(other).is_some_and(|(name, _)| UNSIGNED.contains(&name.as_str())) {
                *other = calls::cast(calls::take(other), ast::DataType::BigInt(None));
            }
        }
    }
}

/// Makes the item at a negative subscript null, like that at 0. DataFusion counts from the end.
pub(super) fn without_negative_subscript(mut expr: Expr) -> Expr {
    if let Expr::ScalarFunction(call) = &mut expr
        && let [_, index] = &mut call.args[..]
        && !matches!(index, Expr::Literal(ScalarValue::Int64(Some(0..)), _))
    {
        *index = greatest().call(vec![cast(index.clone(), DataType::Int64), lit(0_i64)]);
    }
    expr
}

/// Moves the bounds of a slice up to the start of the list, and keeps the planner from turning a
/// subscript of `array_agg` into `nth_value`. Both would count from the end.
pub(super) fn without_negative_bounds(expr: &mut ast::Expr) {
    let ast::Expr::CompoundFieldAccess { root, access_chain } = expr else { return };
    for access in access_chain.iter_mut() {
        let AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) =
            access
        else {
            continue;
        };
        for (bound, name) in [(lower_bound, SLICE_START), (upper_bound, SLICE_END)] {
            if let Some(bound) = bound {
                *bound = calls::call(name, [calls::take(bound)]);
            }
        }
    }

    if let Some(AccessExpr::Subscript(Subscript::Index { index })) = access_chain.first_mut()
        && !matches!(index, ast::Expr::Value(_))
        && matches!(uncast(root), ast::Expr::Function(it) if it.name.to_string().eq_ignore_ascii_case("array_agg"))
    {
        **root = calls::call("array_element", [calls::take(root), calls::take(index)]);
        access_chain.remove(0);
    }
}

/// The functions that [`without_negative_bounds`] calls.
pub(super) fn functions() -> [ScalarUDF; 2] {
    fn at_least(bounds: &ArrayRef, least: i64) -> Result<ArrayRef> {
        let bounds = datafusion::arrow::compute::cast(bounds, &DataType::Int64)?;
        Ok(Arc::new(bounds.as_primitive::<Int64Type>().unary::<_, Int64Type>(|it| it.max(least))))
    }
    [
        kernel::function(SLICE_START, |it| at_least(&it[0], 1), DataType::Int64),
        kernel::function(SLICE_END, |it| at_least(&it[0], 0), DataType::Int64),
    ]
}
