//! Reaches the items of lists. Any other value is its own innermost item.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, ListArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions::core::greatest;
use datafusion::logical_expr::{Expr, cast, lit};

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
