//! Reaches the items of lists. Any other value is its own innermost item.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, ListArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions::core::greatest;
use datafusion::logical_expr::{Expr, cast, lit};
use datafusion::sql::sqlparser::ast::{self, AccessExpr, BinaryOperator, Subscript};

use super::calls;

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
pub(super) fn correct_subscript(expr: &Expr, _schema: &DFSchema) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = expr else { return Ok(None) };
    let ("array_element", [list, index]) = (call.name(), &call.args[..]) else { return Ok(None) };
    if matches!(index, Expr::Literal(ScalarValue::Int64(Some(0..)), _)) {
        return Ok(None);
    }

    let index = greatest().call(vec![cast(index.clone(), DataType::Int64), lit(0_i64)]);
    Ok(Some(call.func.call(vec![list.clone(), index])))
}
