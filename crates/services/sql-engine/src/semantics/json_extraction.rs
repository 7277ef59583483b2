//! `->`, `->>` and `?` from [`Semantics::V7`](super::Semantics::V7) on, where JSON is always text.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, BooleanArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr as logical;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr};
use datafusion_functions_json::udfs::json_as_text_udf;
use jiter::{Jiter, JiterError, Peek};
use serde_json::Value;

use super::calls::{call, take};
use super::json::{contains_at_top, json_text};
use super::{constant_text, json_objects, kernel};
use crate::ErrorKind;

/// Makes `->` and `#>` return JSON text, which keeps JSON's null, and lets `?` test arrays too.
pub(super) fn keep_as_text(expr: &mut Expr) {
    match expr {
        Expr::BinaryOp { op: BinaryOperator::Arrow | BinaryOperator::HashArrow, .. } => {
            *expr = json_text(expr);
        }
        Expr::BinaryOp { left, op: BinaryOperator::Question, right } => {
            *expr = call("jsonb_exists", [take(left), take(right)]);
        }
        _ => {}
    }
}

/// Whether `expr` is the JSON text that `->` or `#>` returns.
pub(super) fn is_extracted(expr: &logical::Expr) -> bool {
    matches!(expr, logical::Expr::ScalarFunction(it) if it.name() == "json_get_json")
}

/// `json` as `->>` would return it.
pub(super) fn unquoted(json: logical::Expr) -> logical::Expr {
    json_as_text_udf().call(match (is_extracted(&json), json) {
        (true, logical::Expr::ScalarFunction(call)) => call.args,
        (_, other) => vec![json_objects::embedded(other)],
    })
}

/// Keeps a text key of `->` or `->>` from indexing an array, as one in a path does.
pub(super) fn without_array_items(mut expr: logical::Expr, key_type: &DataType) -> logical::Expr {
    let objects = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        let texts = cast(&arrays[0], &DataType::Utf8)?;
        let objects = texts.as_string::<i32>().iter();
        let objects = objects.map(|text| text.filter(|it| it.trim_start().starts_with('{')));
        Ok(Arc::new(objects.collect::<StringArray>()))
    };
    if let logical::Expr::ScalarFunction(call) = &mut expr
        && let [json, key] = &mut call.args[..]
        && key_type.is_string()
        && constant_text(key).is_none_or(|it| it.parse::<isize>().is_ok())
    {
        *json = kernel::call("json_objects", objects, vec![json.clone()], DataType::Utf8);
    }
    expr
}

/// `?` is false for text that is not JSON, as `->` is null.
pub(super) fn exists(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let [json, keys] = arrays else {
        return Err(ErrorKind::Invalid.error("jsonb_exists takes JSON and a key").into());
    };
    let (json, keys) = (cast(json, &DataType::Utf8)?, cast(keys, &DataType::Utf8)?);
    let rows = json.as_string::<i32>().iter().zip(keys.as_string::<i32>());
    let results = rows.map(|(json, key)| Some(has_key(json?, key?).unwrap_or(false)));
    Ok(Arc::new(results.collect::<BooleanArray>()))
}

/// Whether `key` is a key of the object `json`, an item of that array, or that string.
fn has_key(json: &str, key: &str) -> Result<bool, JiterError> {
    let mut parser = Jiter::new(json.as_bytes());
    if parser.peek()? != Peek::Object {
        let value = serde_json::from_str(json).unwrap_or_default();
        return Ok(contains_at_top(&value, &Value::from(key)));
    }

    let mut is_key = parser.known_object()?.map(|it| it == key);
    while is_key == Some(false) {
        parser.next_skip()?;
        is_key = parser.next_key()?.map(|it| it == key);
    }
    Ok(is_key.is_some())
}
