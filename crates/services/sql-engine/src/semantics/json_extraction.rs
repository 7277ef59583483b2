//! `->` and `->>` from [`Semantics::V7`](super::Semantics::V7) on, where JSON is always text.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr as logical;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr};
use datafusion_functions_json::udfs::json_as_text_udf;

use super::calls::{call, take};
use super::json::json_text;
use super::{constant_text, json_objects, kernel};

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
