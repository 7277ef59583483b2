//! Writes the same JSON text as `serde_json`, whose search for escapes takes one byte at a time.

use keld_schemas::json::string_end;
use serde_json::Value;

/// Appends `text` as a JSON string.
pub(crate) fn write_text(out: &mut Vec<u8>, text: &str) {
    if string_end(text.as_bytes()).is_some() {
        // Writing to memory does not fail.
        serde_json::to_writer(out, text).ok();
        return;
    }
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

pub(crate) fn write_integer(out: &mut Vec<u8>, number: impl itoa::Integer) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

pub(crate) fn write_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::String(text) => write_text(out, text),
        Value::Number(number) => out.extend_from_slice(number.as_str().as_bytes()),
        Value::Object(fields) if !fields.is_empty() => {
            let mut before = b'{';
            for (name, value) in fields {
                out.push(std::mem::replace(&mut before, b','));
                write_text(out, name);
                out.push(b':');
                write_value(out, value);
            }
            out.push(b'}');
        }
        other => drop(serde_json::to_writer(out, other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_keeps_its_text() {
        let text = r#"{"a\n":{"é":"\u001f\"","b":{}},"c":[1,"d"],"e":-1.50,"f":null,"":""}"#;
        let mut out = Vec::new();
        write_value(&mut out, &text.parse().expect("JSON"));
        assert_eq!(str::from_utf8(&out), Ok(text));
    }
}
