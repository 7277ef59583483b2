//! Reads the text form of an array in `id = ANY('{1,2}')`. Several drivers send arrays like that.

use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::array_has;
use datafusion::logical_expr::{Expr, lit};

use super::{constant_text, type_of};
use crate::ErrorKind;

pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = expr else { return Ok(None) };
    let ("array_has", [array, value]) = (call.name(), &call.args[..]) else { return Ok(None) };
    let Some(text) = constant_text(array) else { return Ok(None) };
    let items = parse(text).ok_or_else(|| {
        ErrorKind::Invalid
            .error(format!("'{text}' is not a one-dimensional array such as '{{1,2}}'"))
    })?;
    let data_type = type_of(value, schema);
    let items = items.into_iter().map(|item| ScalarValue::Utf8(item).cast_to(&data_type));
    let list = ScalarValue::new_list(&items.collect::<Result<Vec<_>>>()?, &data_type, true);
    Ok(Some(array_has(lit(ScalarValue::List(list)), value.clone())))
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
