//! Reads the text form of an array in `id = ANY('{1,2}')`. Several drivers send arrays like that.

use std::collections::HashMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::array_has;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};

use super::{constant_text, type_of};
use crate::ErrorKind;

pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = expr else { return Ok(None) };
    let ("array_has", [array, value]) = (call.name(), &call.args[..]) else { return Ok(None) };
    let Some(text) = constant_text(array) else { return Ok(None) };
    let list = parse_array(text, &type_of(value, schema))?.ok_or_else(|| {
        ErrorKind::Invalid
            .error(format!("'{text}' is not a one-dimensional array such as '{{1,2}}'"))
    })?;
    Ok(Some(array_has(lit(list), value.clone())))
}

/// Converts the text form of an array to a list of `item`, or returns `None` for other text.
pub fn parse_array(text: &str, item: &DataType) -> Result<Option<ScalarValue>> {
    let Some(items) = parse(text) else { return Ok(None) };
    let items = items.into_iter().map(|it| ScalarValue::Utf8(it).cast_to(item));
    let list = ScalarValue::new_list(&items.collect::<Result<Vec<_>>>()?, item, true);
    Ok(Some(ScalarValue::List(list)))
}

/// The parameters that `plan` uses as arrays, with the type of their items.
pub fn array_parameters(plan: &LogicalPlan) -> Result<HashMap<String, DataType>> {
    let mut found = HashMap::new();
    plan.apply_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        node.apply_expressions(|root| {
            root.apply(|expr| {
                found.extend(array_parameter(expr, &schema));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(found)
}

fn array_parameter(expr: &Expr, schema: &DFSchema) -> Option<(String, DataType)> {
    let item = |list: &DataType| match list {
        DataType::List(item) => Some(item.data_type().clone()),
        _ => None,
    };
    let (operand, item) = match expr {
        Expr::Cast(cast) => (&*cast.expr, item(cast.field.data_type())?),
        Expr::ScalarFunction(call) => match (call.name(), &call.args[..]) {
            ("array_has", [array, value]) => (array, type_of(value, schema)),
            ("array_has_any", [array @ Expr::Placeholder(_), other] | [other, array]) => {
                (array, item(&type_of(other, schema))?)
            }
            _ => return None,
        },
        _ => return None,
    };
    let Expr::Placeholder(parameter) = operand else { return None };
    (!item.is_null()).then(|| (parameter.id.clone(), item))
}

pub(super) fn parse(text: &str) -> Option<Vec<Option<String>>> {
    let body = text.trim().strip_prefix('{')?.strip_suffix('}')?.trim();
    let (mut characters, mut items) = (body.chars(), Vec::new());
    let mut is_complete = body.is_empty();
    while !is_complete {
        let (mut item, mut is_quoted, mut is_in_quotes) = (String::new(), false, false);
        loop {
            match (characters.next(), is_in_quotes) {
                (None, true) | (Some('{' | '}'), false) => return None,
                (end @ (None | Some(',')), false) => break is_complete = end.is_none(),
                (Some('\\'), _) => item.push(characters.next()?),
                (Some('"'), _) => (is_quoted, is_in_quotes) = (true, !is_in_quotes),
                (Some(' '), false) if is_quoted || item.is_empty() => {}
                (Some(other), _) => item.push(other),
            }
        }
        items.push(match item.trim_end() {
            _ if is_quoted => Some(item),
            "" => return None,
            word => Some(word.to_owned()).filter(|word| !word.eq_ignore_ascii_case("null")),
        });
    }
    Some(items)
}
