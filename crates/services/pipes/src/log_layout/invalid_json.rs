//! Reads what it can of a JSON line that is cut off, or has a value such as Python's `NaN`.

use serde_json::{Map, Value};

use super::key_values::quoted;

/// `line` with quotes around each `NaN` and `Infinity`, if it starts like a JSON object.
pub(crate) fn with_quoted_constants(line: &str) -> Option<String> {
    let mut rest = Some(line).filter(|it| it.starts_with("{\""))?;
    let mut repaired = String::with_capacity(line.len());
    while let Some(at) = rest.find(['"', 'N', 'I', '-']) {
        let (before, text) = rest.split_at(at);
        let constant = ["NaN", "Infinity", "-Infinity"].into_iter().find(|it| text.starts_with(it));
        let (length, quote) = match constant {
            Some(name) => (name.len(), "\""),
            None if text.starts_with('"') => (quoted(text)?.0.len() + 2, ""),
            None => (1, ""),
        };

        let (token, after) = text.split_at(length);
        repaired.extend([before, quote, token, quote]);
        rest = after;
    }
    Some(repaired + rest)
}

/// The top-level fields of `line` that are valid by themselves, if it starts like a JSON object.
pub(crate) fn valid_fields(line: &str) -> Option<Map<String, Value>> {
    let mut rest = line.strip_prefix('{').filter(|text| text.starts_with('"'))?;
    let mut fields = Map::new();
    while let Some((field, after)) = next_field(rest) {
        let parsed = serde_json::from_str::<Map<String, Value>>(&format!("{{{field}}}"));
        for (name, value) in parsed.unwrap_or_default() {
            fields.entry(name).or_insert(value);
        }

        let Some(after) = after.strip_prefix(',') else { break };
        rest = after;
    }
    Some(fields)
}

/// Splits `text` before the comma or bracket that ends its first field.
fn next_field(text: &str) -> Option<(&str, &str)> {
    let mut rest = text;
    let mut depth = 0_usize;
    loop {
        rest = rest.get(rest.find(['"', '{', '[', '}', ']', ','])?..)?;
        match rest.as_bytes() {
            [b'"', ..] => {
                (_, rest) = quoted(rest)?;
                continue;
            }
            [b'{' | b'[', ..] => depth += 1,
            _ if depth == 0 => return text.split_at_checked(text.len() - rest.len()),
            [b',', ..] => {}
            _ => depth -= 1,
        }
        rest = rest.get(1..)?;
    }
}
