//! Makes `min` and `max` of intervals that are stored as text compare their lengths.
//!
//! They aggregate keys, which are texts with the length in front, and a projection removes the length
//! again. So the result keeps its type and its spelling, and views need no other accumulator.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, cast};

use super::{KindLookup, SourceKind, interval_text};
use crate::semantics::intervals::length_nanos;
use crate::semantics::{correct_expressions, kernel, type_of};

/// The function that returns the interval in a key.
pub(super) const OF_KEY: &str = "interval_of_key";

/// The hexadecimal digits of a `u128`.
const LENGTH_DIGITS: usize = 32;

pub(super) fn correct(node: LogicalPlan, kinds: KindLookup<'_>) -> Result<LogicalPlan> {
    if !matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)) {
        return Ok(node);
    }

    let input = merge_schema(&node.inputs());
    let mut extremes = node.expressions();
    extremes.retain(|it| with_key(&it.clone().unalias(), &input, kinds).is_some());
    if extremes.is_empty() {
        return Ok(node);
    }

    let correct = |expr: &Expr, schema: &DFSchema| Ok(with_key(expr, schema, kinds));
    let node = correct_expressions(node, &[correct])?.data;

    let names: Vec<String> = extremes.iter().map(|it| it.schema_name().to_string()).collect();
    let columns = node.schema().iter().map(|(qualifier, field)| {
        let column = Expr::from((qualifier, field));
        match names.contains(field.name()) {
            true => kernel::call(OF_KEY, texts, vec![column], DataType::Utf8).alias(field.name()),
            false => column,
        }
    });
    let columns: Vec<Expr> = columns.collect();
    Projection::try_new(columns, Arc::new(node)).map(LogicalPlan::Projection)
}

/// `expr` with a key as its argument, if it is `min` or `max` of a stored interval.
fn with_key(expr: &Expr, schema: &DFSchema, kinds: KindLookup<'_>) -> Option<Expr> {
    let is_extreme = |name: &str| matches!(name, "min" | "max");
    let mut keyed = expr.clone();
    let argument = match &mut keyed {
        Expr::AggregateFunction(it) if is_extreme(it.func.name()) => it.params.args.first_mut()?,
        Expr::WindowFunction(it) if is_extreme(it.fun.name()) => it.params.args.first_mut()?,
        _ => return None,
    };
    if kinds.of_expression(argument)? != SourceKind::Interval
        || type_of(argument, schema) != DataType::Utf8
    {
        return None;
    }

    // Type coercion can still give a `CASE` or a `coalesce` another string type.
    let text = cast(argument.clone(), DataType::Utf8);
    *argument = kernel::call("interval_key", keys, vec![text], DataType::Utf8);
    Some(keyed)
}

fn keys(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let key = |text: &str| -> Result<String> {
        let length = length_nanos(interval_text::parse(text)?).abs_diff(i128::MIN);
        Ok(format!("{length:0LENGTH_DIGITS$x}{text}"))
    };
    let keys = arguments[0].as_string::<i32>().iter().map(|text| text.map(key).transpose());
    Ok(Arc::new(keys.collect::<Result<StringArray>>()?))
}

fn texts(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let texts = arguments[0].as_string::<i32>().iter().map(|key| key?.get(LENGTH_DIGITS..));
    Ok(Arc::new(texts.collect::<StringArray>()))
}
