//! `json_build_object` and `to_json`, whose results are JSON text.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::writer::{
    EncoderFactory, EncoderOptions, NullableEncoder, make_encoder,
};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ScalarUDF};
use datafusion::sql::sqlparser::ast;
use datafusion_functions_json::functions::json_union_to_text;
use serde::de::IgnoredAny;

use super::value_texts::{self, TimeStyle};
use super::{calls, json, kernel};
use crate::ErrorKind;
use crate::json_rows::{EncodeWith, Lossless};

const BUILDERS: [&str; 2] = ["json_build_object", "jsonb_build_object"];
const ENCODERS: [&str; 2] = ["to_json", "to_jsonb"];
const EXTRACTORS: [&str; 4] =
    ["json_array_elements", "jsonb_array_elements", "json_extract_path", "jsonb_extract_path"];

/// The field name that distinguishes a cast to JSON from one to text.
const JSON_CAST: &str = "json cast";

/// The function that replaces `to_json` of a column that has JSON.
const EMBED: &str = "embed_json";

/// Takes keys, and values that [`rewrite`] has turned into JSON.
pub(super) fn function() -> ScalarUDF {
    kernel::function(BUILDERS[0], build_objects, DataType::Utf8).with_aliases([BUILDERS[1]])
}

/// Applies `to_json` to the values of `json_build_object`, and removes it from a value that is JSON
/// already. JSON has the type text, so this goes by the syntax. `source_kinds` finds JSON in columns.
pub(super) fn rewrite(expr: &mut ast::Expr) {
    let Some((name, mut arguments)) = calls::parts(expr) else { return };
    if BUILDERS.contains(&name.as_str()) {
        for value in arguments.iter_mut().skip(1).step_by(2) {
            **value = calls::call(ENCODERS[0], [calls::take(value)]);
        }
        if arguments.is_empty() {
            *expr = calls::cast(calls::text("{}"), ast::DataType::JSON);
        }
    } else if ENCODERS.contains(&name.as_str())
        && let [value] = &mut arguments[..]
        && let Some(text) = existing_json(value)
    {
        // The visitor continues below the replaced node.
        *expr = ast::Expr::Nested(Box::new(text));
    }
}

/// The JSON text of `value`, if that is JSON or an array of JSON.
fn existing_json(value: &mut ast::Expr) -> Option<ast::Expr> {
    if is_json(value) {
        // A cast of the result of `->` would drop a string's quotes.
        return Some(if json::is_extraction(value) {
            json::json_text(value)
        } else {
            calls::take(value)
        });
    }

    let concat = |left, right| ast::Expr::BinaryOp {
        left: Box::new(left),
        op: ast::BinaryOperator::StringConcat,
        right: Box::new(right),
    };
    is_json_array(value).then(|| {
        let items = calls::call(
            "array_to_string",
            [calls::take(value), calls::text(","), calls::text("null")],
        );
        calls::cast(concat(concat(calls::text("["), items), calls::text("]")), ast::DataType::JSON)
    })
}

fn is_json(value: &mut ast::Expr) -> bool {
    match value {
        ast::Expr::Cast { data_type, .. } => {
            matches!(data_type, ast::DataType::JSON | ast::DataType::JSONB)
        }
        other => {
            let name = calls::parts(other).map(|(name, _)| name).unwrap_or_default();
            BUILDERS.iter().chain(&ENCODERS).chain(&EXTRACTORS).any(|it| *it == name)
                || alternatives(other).into_iter().any(is_json)
        }
    }
}

/// Whether `value` is a result of `to_json` or `json_build_object`.
pub(super) fn is_built(value: &mut ast::Expr) -> bool {
    let name = calls::parts(value).map(|(name, _)| name).unwrap_or_default();
    BUILDERS.iter().chain(&ENCODERS).any(|it| *it == name)
        || alternatives(value).into_iter().any(is_built)
}

fn is_json_array(value: &mut ast::Expr) -> bool {
    if let ast::Expr::Array(array) = value {
        return array.elem.iter_mut().any(is_json);
    }
    calls::parts(value)
        .is_some_and(|(name, items)| name == "array_agg" && items.into_iter().any(is_json))
        || alternatives(value).into_iter().any(is_json_array)
}

/// The expressions of which `value` returns one unchanged.
pub(super) fn alternatives(value: &mut ast::Expr) -> Vec<&mut ast::Expr> {
    match value {
        ast::Expr::Nested(inner) => vec![&mut **inner],
        ast::Expr::Case { conditions, else_result, .. } => conditions
            .iter_mut()
            .map(|it| &mut it.result)
            .chain(else_result.as_deref_mut())
            .collect(),
        ast::Expr::Subquery(query) => {
            let ast::SetExpr::Select(select) = &mut *query.body else { return Vec::new() };
            match &mut select.projection[..] {
                [
                    ast::SelectItem::UnnamedExpr(expr)
                    | ast::SelectItem::ExprWithAlias { expr, .. },
                ] => vec![expr],
                _ => Vec::new(),
            }
        }
        other => match calls::parts(other) {
            Some((name, arguments)) if name == "coalesce" || name == "nullif" => arguments,
            _ => Vec::new(),
        },
    }
}

pub(super) fn to_json(value: Expr, data_type: &DataType) -> Expr {
    match data_type {
        DataType::Union(..) => json_union_to_text(value),
        _ => kernel::call(ENCODERS[0], encode, vec![value], DataType::Utf8),
    }
}

/// Notes in a cast to text that the statement has a cast to JSON.
pub(super) fn mark_cast(mut expr: Expr) -> Expr {
    if let Expr::Cast(it) = &mut expr {
        it.field = Arc::new(Field::new(JSON_CAST, DataType::Utf8, true));
    }
    expr
}

/// Whether `expr` is JSON text, whatever its operands are.
pub(crate) fn returns_json(expr: &Expr) -> bool {
    let functions = [BUILDERS[0], ENCODERS[0], EMBED, "json_get_json", "json_union_to_text"];
    match expr {
        Expr::Cast(it) => it.field.name() == JSON_CAST,
        Expr::ScalarFunction(call) => functions.contains(&call.name()),
        _ => false,
    }
}

/// `to_json` of a `value` that is JSON text, or a list of it.
pub(crate) fn embedded(value: Expr) -> Expr {
    kernel::call(EMBED, |arrays| Ok(Arc::new(embed(&arrays[0])?)), vec![value], DataType::Utf8)
}

/// Other text becomes a string: a transform may have masked a column, and a `UNION` can mix both.
fn embed(values: &ArrayRef) -> Result<StringArray> {
    if let Some(lists) = values.as_list_opt::<i32>() {
        let join = |list: ArrayRef| -> Result<String> {
            let items = embed(&list)?;
            let items: Vec<&str> = items.iter().map(|it| it.unwrap_or("null")).collect();
            Ok(format!("[{}]", items.join(",")))
        };
        return lists.iter().map(|list| list.map(join).transpose()).collect();
    }

    let json = |text: &str| match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) => text.to_owned(),
        Err(_) => serde_json::Value::from(text).to_string(),
    };
    let texts = cast(values, &DataType::Utf8)?;
    Ok(texts.as_string::<i32>().iter().map(|text| text.map(json)).collect())
}

/// Gives times PostgreSQL's form, also in lists and structs.
#[derive(Debug)]
struct PostgresTimes;

impl EncoderFactory for PostgresTimes {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        options: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        if !value_texts::is_time(array.data_type()) {
            return Lossless.make_default_encoder(field, array, options);
        }

        let texts = value_texts::times(array, TimeStyle::Json)?;
        let encoder = EncodeWith(move |row: usize, out: &mut Vec<u8>| {
            out.extend_from_slice(format!("\"{}\"", texts.value(row)).as_bytes());
        });
        Ok(Some(NullableEncoder::new(Box::new(encoder), array.nulls().cloned())))
    }
}

fn encode(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let field = Arc::new(Field::new("value", arrays[0].data_type().clone(), true));
    let options = EncoderOptions::default()
        .with_explicit_nulls(true)
        .with_encoder_factory(Arc::new(PostgresTimes));
    let mut encoder = make_encoder(&field, arrays[0].as_ref(), &options)?;
    let texts = (0..arrays[0].len()).map(|row| {
        if encoder.is_null(row) {
            return None;
        }
        let mut json = Vec::new();
        encoder.encode(row, &mut json);
        String::from_utf8(json).ok().filter(|json| json != "null")
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

fn build_objects(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let texts = arrays.iter().map(|array| match value_texts::is_time(array.data_type()) {
        true => value_texts::times(array.as_ref(), TimeStyle::Json),
        false => Ok(cast(array, &DataType::Utf8)?.as_string::<i32>().clone()),
    });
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
