//! `json_build_object` and `to_json`, whose results are JSON text.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, RecordBatch, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ScalarUDF};
use datafusion::sql::sqlparser::ast;
use datafusion_functions_json::functions::json_union_to_text;

use super::{calls, kernel};
use crate::ErrorKind;
use crate::json_rows::JsonRows;

const BUILDERS: [&str; 2] = ["json_build_object", "jsonb_build_object"];

/// Takes keys, and values that [`encode_values`] has turned into JSON.
pub(super) fn function() -> ScalarUDF {
    kernel::function(BUILDERS[0], build_objects, DataType::Utf8).with_aliases([BUILDERS[1]])
}

/// Applies `to_json` to the values in a call of `json_build_object` that are not JSON yet.
pub(super) fn encode_values(expr: &mut ast::Expr) {
    let call = calls::parts(expr).filter(|(name, _)| BUILDERS.contains(&name.as_str()));
    let Some((_, arguments)) = call else { return };
    let is_empty = arguments.is_empty();

    for value in arguments.into_iter().skip(1).step_by(2) {
        if !is_json(value) {
            *value = calls::call("to_json", [calls::take(value)]);
        }
    }
    if is_empty {
        *expr = calls::text("{}");
    }
}

fn is_json(value: &mut ast::Expr) -> bool {
    match value {
        ast::Expr::Nested(inner) => is_json(inner),
        ast::Expr::Cast { data_type, .. } => {
            matches!(data_type, ast::DataType::JSON | ast::DataType::JSONB)
        }
        other => calls::parts(other).is_some_and(|(name, _)| {
            BUILDERS.contains(&name.as_str()) || name.starts_with("to_json")
        }),
    }
}

pub(super) fn to_json(value: Expr, data_type: &DataType) -> Expr {
    match data_type {
        DataType::Union(..) => json_union_to_text(value),
        _ => kernel::call("to_json", encode, vec![value], DataType::Utf8),
    }
}

fn encode(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let batch =
        RecordBatch::try_from_iter_with_nullable([("value", Arc::clone(&arrays[0]), true)])?;
    let mut rows = JsonRows::new(&batch)?;
    let texts = (0..batch.num_rows()).map(|row| {
        let mut json = Vec::new();
        rows.write_value(row, 0, &mut json);
        String::from_utf8(json).ok().filter(|json| json != "null")
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

fn build_objects(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let texts =
        arrays.iter().map(|array| Ok(cast(array, &DataType::Utf8)?.as_string::<i32>().clone()));
    let texts = texts.collect::<Result<Vec<StringArray>>>()?;
    let (pairs, []) = texts.as_chunks::<2>() else {
        return Err(ErrorKind::Invalid
            .error("json_build_object needs a value after each key")
            .into());
    };
    if pairs.iter().any(|[keys, _]| keys.null_count() > 0) {
        return Err(ErrorKind::Data.error("a key of json_build_object is null").into());
    }

    let object = |row: usize| {
        let members = pairs.iter().map(|[keys, values]| {
            let value = if values.is_null(row) { "null" } else { values.value(row) };
            format!("{} : {value}", serde_json::Value::from(keys.value(row)))
        });
        format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
    };
    Ok(Arc::new(StringArray::from_iter_values((0..arrays[0].len()).map(object))))
}
