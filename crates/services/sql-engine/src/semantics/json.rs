//! PostgreSQL's `jsonb` operators and functions, on JSON text.

mod exists;

use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{
    ArrayRef, AsArray as _, BooleanArray, Int64Array, ListBuilder, StringArray, StringBuilder,
};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{self as logical, ColumnarValue, ScalarUDF, Volatility, create_udf};
use datafusion::sql::sqlparser::ast::{
    self, Array, BinaryOperator, Expr, Function, FunctionArguments, TableFactor,
};
use datafusion_functions_json::functions::json_union_to_text;
use serde_json::Value;

use super::calls::{call, expressions, parts};
use super::{array_literals, constant_text, convert_compared, json_order, kernel, type_of};
use crate::ErrorKind;

/// The functions that return a row per item, without `json_` or `jsonb_`. Their implementations
/// return a list.
const SET_FUNCTIONS: [&str; 3] = ["array_elements", "array_elements_text", "object_keys"];

/// The values of one argument.
type Documents = Vec<Option<Value>>;

/// Returns text that compares as its argument does in PostgreSQL.
pub(crate) static SORT_KEY: LazyLock<ScalarUDF> = LazyLock::new(|| {
    function("jsonb_sort_key", 1, DataType::Utf8, |values| {
        let keys = values[0].iter().map(|it| it.as_ref().map(json_order::sort_key));
        Ok(Arc::new(keys.collect::<StringArray>()))
    })
});

pub(super) fn functions() -> Vec<ScalarUDF> {
    let list = || DataType::new_list(DataType::Utf8, true);
    vec![
        function("jsonb_typeof", 1, DataType::Utf8, |values| {
            let names = values[0].iter().map(|it| it.as_ref().map(type_name));
            Ok(Arc::new(names.collect::<StringArray>()))
        }),
        SORT_KEY.clone(),
        kernel::function("jsonb_exists", exists::exists, DataType::Boolean),
        function("jsonb_array_length", 1, DataType::Int64, |values| {
            let length = |value: &Value| items(value).map(|it| it.len() as i64);
            let lengths = values[0].iter().map(|it| it.as_ref().map(length).transpose());
            Ok(Arc::new(lengths.collect::<Result<Int64Array>>()?))
        }),
        function("jsonb_contains", 2, DataType::Boolean, |values| {
            let pairs = values[0].iter().zip(&values[1]);
            let results =
                pairs.map(|(all, part)| Some(contains_at_top(all.as_ref()?, part.as_ref()?)));
            Ok(Arc::new(results.collect::<BooleanArray>()))
        }),
        function("jsonb_array_elements_list", 1, list(), |values| {
            lists(&values[0], |it| Ok(items(it)?.iter().map(|it| Some(it.to_string())).collect()))
        }),
        function("jsonb_array_elements_text_list", 1, list(), |values| {
            lists(&values[0], |it| Ok(items(it)?.iter().map(text).collect()))
        }),
        function("jsonb_object_keys_list", 1, list(), |values| {
            lists(&values[0], |it| match it {
                Value::Object(fields) => Ok(fields.keys().cloned().map(Some).collect()),
                other => Err(expected("an object", other)),
            })
        }),
    ]
}

/// Rewrites an expression whose operands have not been rewritten yet.
pub(super) fn rewrite(expr: &mut Expr) {
    use BinaryOperator::{ArrowAt, AtArrow, HashArrow, HashLongArrow};
    rewrite_comparison(expr);
    match expr {
        Expr::BinaryOp { op: HashArrow | HashLongArrow, right, .. } => expand_array(right),
        Expr::BinaryOp { left, op: op @ (AtArrow | ArrowAt), right }
            if is_json(left) || is_json(right) =>
        {
            let (all, part) = if *op == AtArrow { (left, right) } else { (right, left) };
            *expr = call("jsonb_contains", [json_text(all), json_text(part)]);
        }
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) => {
            let arguments = expressions(&list.args).into_iter().collect::<Option<Vec<_>>>();
            if let Some(replaced) = arguments.and_then(|it| rewrite_call(&name.to_string(), &it)) {
                *expr = replaced;
            }
        }
        _ => {}
    }
}

/// The operands of a comparison, or none.
fn compared(expr: &mut Expr) -> Vec<&mut Expr> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => vec![&mut **left, &mut **right],
        Expr::Between { expr: tested, low, high, .. } => {
            vec![&mut **tested, &mut **low, &mut **high]
        }
        Expr::InList { expr: tested, list, .. } => {
            std::iter::once(&mut **tested).chain(list.iter_mut()).collect()
        }
        _ => Vec::new(),
    }
}

fn use_sort_keys(operands: Vec<&mut Expr>) {
    for operand in operands {
        let text = json_text(operand);
        *operand = call("jsonb_sort_key", [text]);
    }
}

/// Compares the result of `->` as `jsonb` if all other operands are JSON too.
fn rewrite_comparison(expr: &mut Expr) {
    let operands = compared(expr);
    if operands.iter().any(|it| is_extraction(it))
        && operands.iter().all(|it| is_extraction(it) || is_json_cast(it))
    {
        use_sort_keys(operands);
    }
}

/// Compares columns with a cast to `jsonb` as `jsonb`. The column of a materialized view is JSON
/// text, and that of a subquery can also be the result of `->`.
pub(super) fn rewrite_column_comparison(expr: &mut Expr) {
    let operands = compared(expr);
    if operands.iter().any(|it| is_json_cast(it))
        && operands.iter().all(|it| is_column(it) || is_extraction(it) || is_json_cast(it))
    {
        use_sort_keys(operands);
    }
}

/// Compares as `jsonb` with built JSON. With `postgres_types`, a constant such as `'1.5'` beside
/// the result of `->` is JSON too.
pub(super) fn rewrite_value_comparison(
    expr: &mut Expr,
    has_postgres_types: bool,
    is_built: fn(&mut Expr) -> bool,
) {
    let mut operands = compared(expr);
    let is_constant = |it: &Expr| matches!(it, Expr::Value(_)) && is_json(it);
    let has_constants = has_postgres_types
        && operands.iter().any(|it| is_extraction(it))
        && operands.iter().all(|it| is_extraction(it) || is_json_cast(it) || is_constant(it));
    if has_constants || operands.iter_mut().any(|it| is_built(it)) {
        use_sort_keys(operands);
    }
}

/// Reads the result of `->` as JSON text in `count`, a test for null, and a cast to text or JSON.
pub(super) fn keep_nulls_and_quotes(expr: &mut Expr) {
    use ast::DataType::{JSON, JSONB, Text, Varchar};
    if let Some((name, arguments)) = parts(expr)
        && name == "count"
    {
        for argument in arguments.into_iter().filter(|it| is_extraction(it)) {
            *argument = json_text(argument);
        }
    }
    if let Expr::IsNull(operand)
    | Expr::IsNotNull(operand)
    | Expr::Cast { expr: operand, data_type: JSON | JSONB | Text | Varchar(_), .. } = expr
        && is_extraction(operand)
    {
        **operand = json_text(operand);
    }
}

fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_column(inner),
        other => matches!(other, Expr::Identifier(_) | Expr::CompoundIdentifier(_)),
    }
}

/// Compares results of `->` with each other as `jsonb`, where the syntax did not show their type.
pub(super) fn compare_columns(
    expr: &logical::Expr,
    schema: &DFSchema,
) -> Result<Option<logical::Expr>> {
    let is_union = |it: &DataType| matches!(it, DataType::Union(..));
    let operands: Vec<&logical::Expr> = match expr {
        logical::Expr::BinaryExpr(it) => vec![&*it.left, &*it.right],
        logical::Expr::Between(it) => vec![&*it.expr, &*it.low, &*it.high],
        logical::Expr::InList(it) => std::iter::once(&*it.expr).chain(&it.list).collect(),
        _ => return Ok(None),
    };
    let sort_key_arguments: Vec<&logical::Expr> =
        operands.into_iter().filter_map(sort_key_argument).collect();

    if sort_key_arguments.iter().any(|it| constant_text(it).is_some_and(|it| it.trim() == "null"))
        && sort_key_arguments.iter().any(|it| is_union(&type_of(it, schema)))
    {
        return Err(needs_extraction("a comparison with JSON's null needs"));
    }
    convert_compared(expr, schema, |operand, _, all| {
        all.iter().all(is_union).then(|| SORT_KEY.call(vec![json_union_to_text(operand.clone())]))
    })
}

fn sort_key_argument(expr: &logical::Expr) -> Option<&logical::Expr> {
    match expr {
        logical::Expr::ScalarFunction(call) if call.name() == SORT_KEY.name() => call.args.first(),
        _ => None,
    }
}

fn needs_extraction(subject: &str) -> datafusion::error::DataFusionError {
    ErrorKind::Unsupported
        .error(format!(
            "{subject} the result of -> directly: in a column or another expression, JSON's null \
             and a missing field are the same"
        ))
        .with_hint("replace -> with jsonb_extract_path(json, 'name'), or use ->> with a cast")
        .into()
}

/// Whether `expr` is the result of `->` or `#>`.
pub(super) fn is_extraction(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_extraction(inner),
        Expr::Cast { expr: inner, .. } => is_json_cast(expr) && is_extraction(inner),
        Expr::BinaryOp { op, .. } => {
            matches!(op, BinaryOperator::Arrow | BinaryOperator::HashArrow)
        }
        _ => false,
    }
}

fn is_json_cast(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_json_cast(inner),
        Expr::Cast { data_type, .. } => {
            matches!(data_type, ast::DataType::JSON | ast::DataType::JSONB)
        }
        _ => false,
    }
}

/// Handles an argument that holds an earlier result of `->`. Coercion would drop a string's quotes.
pub(super) fn correct(expr: &logical::Expr, schema: &DFSchema) -> Result<Option<logical::Expr>> {
    let logical::Expr::ScalarFunction(original) = expr else { return Ok(None) };
    let is_union = |it: &logical::Expr| matches!(type_of(it, schema), DataType::Union(..));
    let name = original.func.name();
    if !name.starts_with("jsonb_") || !original.args.iter().any(is_union) {
        return Ok(None);
    }

    if matches!(name, "jsonb_typeof" | "jsonb_contains") {
        return Err(needs_extraction("jsonb_typeof, @> and <@ need"));
    }

    let mut corrected = original.clone();
    for argument in &mut corrected.args {
        if is_union(&*argument) {
            *argument = json_union_to_text(argument.clone());
        }
    }
    Ok(Some(logical::Expr::ScalarFunction(corrected)))
}

/// Turns a set-returning function in `FROM` into `unnest` of a list.
pub(super) fn rewrite_relation(factor: &mut TableFactor) {
    let (name, arguments, alias, with_ordinality) = match factor {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => {
            (name, &args.args, alias, *with_ordinality)
        }
        TableFactor::Function { name, args, alias, with_ordinality, .. } => {
            (name, &*args, alias, *with_ordinality)
        }
        _ => return,
    };
    let [Some(argument)] = expressions(arguments)[..] else { return };
    let Some(list) = list_of(&name.to_string(), argument) else { return };
    *factor = TableFactor::UNNEST {
        alias: alias.take(),
        array_exprs: vec![list],
        with_offset: false,
        with_offset_alias: None,
        with_ordinality,
    };
}

/// Turns a constant such as `'{a,b}'` into `ARRAY['a', 'b']`.
pub(super) fn expand_array(expr: &mut Expr) {
    if let Some(items) = constant(expr).and_then(array_literals::parse) {
        let item = |it: Option<String>| {
            Expr::value(it.map_or(ast::Value::Null, ast::Value::SingleQuotedString))
        };
        *expr = array(items.into_iter().map(item).collect());
    }
}

fn base_name(name: &str) -> Option<String> {
    let name = name.to_lowercase();
    name.strip_prefix("jsonb_").or(name.strip_prefix("json_")).map(str::to_owned)
}

fn list_of(name: &str, argument: &Expr) -> Option<Expr> {
    let name = base_name(name).filter(|it| SET_FUNCTIONS.contains(&it.as_str()))?;
    Some(call(&format!("jsonb_{name}_list"), [json_text(argument)]))
}

fn rewrite_call(name: &str, arguments: &[&Expr]) -> Option<Expr> {
    let path = |keys: &[&Expr]| array(keys.iter().copied().cloned().collect());
    match (base_name(name)?.as_str(), arguments) {
        (own @ ("typeof" | "array_length"), [value]) => {
            Some(call(&format!("jsonb_{own}"), [json_text(value)]))
        }
        ("extract_path", [value, keys @ ..]) => {
            Some(call("json_get_json", [json_text(value), path(keys)]))
        }
        ("extract_path_text", [value, keys @ ..]) => {
            Some(call("json_as_text", [json_text(value), path(keys)]))
        }
        // DataFusion has a function with this name, which returns a list.
        _ if name.eq_ignore_ascii_case("json_object_keys") => None,
        (_, [value]) => Some(call("unnest", [list_of(name, value)?])),
        _ => None,
    }
}

fn array(elem: Vec<Expr>) -> Expr {
    Expr::Array(Array { elem, named: true })
}

fn constant(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) => match &value.value {
            ast::Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        Expr::Cast { expr, .. } | Expr::Nested(expr) => constant(expr),
        _ => None,
    }
}

/// Whether an operand of `@>` is JSON and not an array, as far as its syntax shows.
fn is_json(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_json(inner),
        Expr::Cast { data_type, .. } => {
            matches!(data_type, ast::DataType::JSON | ast::DataType::JSONB)
        }
        Expr::BinaryOp { op, .. } => {
            matches!(op, BinaryOperator::Arrow | BinaryOperator::HashArrow)
        }
        Expr::Identifier(name) => ["_value", "_headers"].contains(&name.value.as_str()),
        other => constant(other).is_some_and(|it| serde_json::from_str::<Value>(it).is_ok()),
    }
}

/// `expr` as JSON text. The result of `->` is an Arrow union, in which JSON's null is SQL's.
pub(super) fn json_text(expr: &Expr) -> Expr {
    // A parameter takes its type from the cast.
    if matches!(expr, Expr::Cast { expr: inner, .. } if matches!(**inner, Expr::Value(_))) {
        return expr.clone();
    }

    let mut expr = expr.clone();
    rewrite(&mut expr);
    match expr {
        Expr::Nested(inner)
        | Expr::Cast {
            expr: inner, data_type: ast::DataType::JSON | ast::DataType::JSONB, ..
        } => json_text(&inner),
        Expr::BinaryOp { left, op: BinaryOperator::Arrow | BinaryOperator::HashArrow, right } => {
            call("json_get_json", [json_text(&left), *right])
        }
        other => other,
    }
}

/// A function whose arguments are all JSON text.
fn function(
    name: &str,
    arguments: usize,
    result: DataType,
    evaluate: fn(&[Documents]) -> Result<ArrayRef>,
) -> ScalarUDF {
    let parse = |array: &ArrayRef| -> Result<Documents> {
        let values = array
            .as_string::<i32>()
            .iter()
            .map(|it| it.map(serde_json::from_str::<Value>).transpose());
        let values = values.collect::<Result<Documents, _>>();
        Ok(values.map_err(|error| ErrorKind::Data.error(format!("invalid JSON: {error}")))?)
    };
    let run = move |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let values = arrays.iter().map(parse).collect::<Result<Vec<_>>>()?;
        evaluate(&values).map(ColumnarValue::Array)
    };
    create_udf(name, vec![DataType::Utf8; arguments], result, Volatility::Immutable, Arc::new(run))
}

fn lists(
    values: &[Option<Value>],
    of: fn(&Value) -> Result<Vec<Option<String>>>,
) -> Result<ArrayRef> {
    let mut builder = ListBuilder::new(StringBuilder::new());
    for value in values {
        builder.append_option(value.as_ref().map(of).transpose()?);
    }
    Ok(Arc::new(builder.finish()))
}

fn items(value: &Value) -> Result<&Vec<Value>> {
    value.as_array().ok_or_else(|| expected("an array", value))
}

fn expected(what: &str, found: &Value) -> datafusion::error::DataFusionError {
    let found = type_name(found);
    ErrorKind::Data.error(format!("expected {what}, but the JSON has the type {found}")).into()
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Only an outermost array also contains its scalar items.
fn contains_at_top(all: &Value, part: &Value) -> bool {
    match all {
        Value::Array(items) if !part.is_array() && !part.is_object() => {
            items.iter().any(|item| contains(item, part))
        }
        _ => contains(all, part),
    }
}

/// The parser's limit on nesting bounds the recursion.
fn contains(all: &Value, part: &Value) -> bool {
    match (all, part) {
        (Value::Object(all), Value::Object(part)) => {
            part.iter().all(|(name, part)| all.get(name).is_some_and(|it| contains(it, part)))
        }
        (Value::Array(all), Value::Array(part)) => {
            part.iter().all(|part| all.iter().any(|it| contains(it, part)))
        }
        (Value::Number(one), Value::Number(other)) if one.is_f64() || other.is_f64() => {
            one.as_f64() == other.as_f64()
        }
        _ => all == part,
    }
}
