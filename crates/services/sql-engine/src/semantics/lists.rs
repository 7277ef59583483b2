//! Reaches the innermost items of nested lists. Any other value is its own item.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, ListArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::error::Result;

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
