//! Translates PostgreSQL's date and time formats, such as `YYYY-MM-DD`, into the `strftime` formats
//! that DataFusion expects. A format with `%` is already one.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};

use super::{constant_text, correct_expressions, type_of};
use crate::ErrorKind;

/// Numeric patterns, which match in any case, with their translation without and with `FM`. A
/// pattern comes before its prefixes.
const NUMBERS: &[(&str, &str, &str)] = &[
    ("YYYY", "%Y", "%-Y"),
    ("IYYY", "%G", "%-G"),
    ("HH24", "%H", "%-H"),
    ("HH12", "%I", "%-I"),
    ("TZH:TZM", "%:z", "%:z"),
    ("DDD", "%j", "%-j"),
    ("YY", "%y", "%-y"),
    ("MM", "%m", "%-m"),
    ("DD", "%d", "%-d"),
    ("HH", "%I", "%-I"),
    ("MI", "%M", "%-M"),
    ("SS", "%S", "%-S"),
    ("MS", "%3f", "%3f"),
    ("US", "%6f", "%6f"),
    ("IW", "%V", "%-V"),
    ("ID", "%u", "%u"),
    ("Q", "%q", "%q"),
];

/// Patterns whose case decides that of the output.
const NAMES: &[(&str, &str)] = &[
    ("Month", "%B"),
    ("Mon", "%b"),
    ("Day", "%A"),
    ("Dy", "%a"),
    ("AM", "%p"),
    ("PM", "%p"),
    ("am", "%P"),
    ("pm", "%P"),
];

pub(super) fn correct(expr: &Expr, _schema: &DFSchema) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = expr else { return Ok(None) };
    let (true, [_, format]) =
        (matches!(call.name(), "to_char" | "to_date" | "to_timestamp"), &call.args[..])
    else {
        return Ok(None);
    };
    // `pretty` and `ISO8601` are DataFusion's formats for durations.
    let is_postgres = |text: &&str| !text.contains('%') && !["pretty", "ISO8601"].contains(text);
    let Some(format) = constant_text(format).filter(is_postgres) else { return Ok(None) };
    let mut call = call.clone();
    call.args[1] = lit(translate(format)?);
    Ok(Some(Expr::ScalarFunction(call)))
}

pub(crate) const TO_CHAR_HINT: &str = "for an interval from 0 to under 24 hours, write \
    to_char(timestamp '2000-01-01' + (x), 'HH24:MI'); otherwise cast the value to text";

/// Refuses the formats that DataFusion ignores for a duration.
pub(crate) fn check_durations(plan: &LogicalPlan) -> Result<()> {
    let is_ignored =
        |text: &str| !["pretty", "iso8601"].iter().any(|it| it.eq_ignore_ascii_case(text));
    let check = |expr: &Expr, schema: &DFSchema| -> Result<Option<Expr>> {
        if let Expr::ScalarFunction(call) = expr
            && let ("to_char", [value, format]) = (call.name(), &call.args[..])
            && matches!(type_of(value, schema), DataType::Duration(_))
            && constant_text(format).is_some_and(is_ignored)
        {
            let error = ErrorKind::Invalid.error("to_char cannot apply this format to an interval");
            return Err(error.with_hint(TO_CHAR_HINT).into());
        }
        Ok(None)
    };
    plan.clone().transform_up_with_subqueries(|node| correct_expressions(node, &[check]))?;
    Ok(())
}

fn translate(format: &str) -> crate::Result<String> {
    let (mut rest, mut translated) = (format, String::new());
    while let Some(first) = rest.chars().next() {
        let unpadded = strip_pattern(rest, "FM");
        let pattern = unpadded.unwrap_or(rest);
        let number = NUMBERS.iter().find_map(|(name, padded, short)| {
            Some((*if unpadded.is_some() { short } else { padded }, strip_pattern(pattern, name)?))
        });
        let name = || NAMES.iter().find_map(|(name, it)| Some((*it, pattern.strip_prefix(name)?)));
        let quoted = || rest.strip_prefix('"')?.split_once('"');
        let literal = || {
            (first == 'T' && !rest.starts_with("TZ") || !first.is_ascii_alphabetic())
                .then(|| rest.split_at(first.len_utf8()))
        };
        let (part, after) =
            number.or_else(name).or_else(quoted).or_else(literal).ok_or_else(|| {
                ErrorKind::Unsupported
                    .error(format!("the format '{format}' has an unsupported pattern at '{rest}'"))
                    .with_hint(
                        "put text in double quotes, or use a strftime format such as '%Y-%m-%d'",
                    )
            })?;
        translated.push_str(part);
        rest = after;
    }
    Ok(translated)
}

fn strip_pattern<'t>(text: &'t str, pattern: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(pattern.len())?;
    start.eq_ignore_ascii_case(pattern).then_some(rest)
}
