//! Translates the pattern of `SIMILAR TO`, which DataFusion would read as a regular expression.

use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};

use super::constant_text;
use crate::ErrorKind;

pub(super) fn correct(expr: &Expr, _schema: &DFSchema) -> Result<Option<Expr>> {
    let Expr::SimilarTo(similar) = expr else { return Ok(None) };
    let pattern = constant_text(&similar.pattern).ok_or_else(|| {
        ErrorKind::Unsupported
            .error("the pattern of SIMILAR TO must be a constant")
            .with_hint("use LIKE, or ~ with a regular expression")
    })?;
    let operator = if similar.negated { Operator::RegexNotMatch } else { Operator::RegexMatch };
    let regex = regex(pattern, similar.escape_char.unwrap_or('\\'));
    Ok(Some(binary_expr((*similar.expr).clone(), operator, lit(regex))))
}

fn regex(pattern: &str, escape: char) -> String {
    let (mut regex, mut characters, mut brackets) = (String::new(), pattern.chars(), 0_usize);
    while let Some(character) = characters.next() {
        match character {
            _ if character == escape => regex.extend(['\\'].into_iter().chain(characters.next())),
            '%' if brackets == 0 => regex.push_str(".*"),
            '_' if brackets == 0 => regex.push('.'),
            '.' | '^' | '$' | '\\' if brackets == 0 => regex.extend(['\\', character]),
            _ => {
                brackets += usize::from(character == '[');
                brackets = brackets.saturating_sub(usize::from(character == ']'));
                regex.push(character);
            }
        }
    }
    format!("^(?s:{regex})$")
}
