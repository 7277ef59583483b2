//! The order of `jsonb` values.

use serde_json::{Number, Value};

/// Text that compares as `value` does in PostgreSQL, with strings in code point order.
pub(super) fn sort_key(value: &Value) -> String {
    let mut key = String::new();
    // An outermost empty array sorts before every other value.
    if !value.as_array().is_some_and(Vec::is_empty) {
        append(&mut key, value);
    }
    key
}

/// The parser's limit on nesting bounds the recursion.
fn append(key: &mut String, value: &Value) {
    match value {
        Value::Null => key.push('0'),
        Value::String(text) => append_string(key, text),
        Value::Number(number) => key.push_str(&number_key(number)),
        Value::Bool(flag) => key.push_str(if *flag { "31" } else { "30" }),
        Value::Array(items) => {
            key.push_str(&format!("4{:08x}", items.len()));
            for item in items {
                append(key, item);
            }
        }
        Value::Object(fields) => {
            key.push_str(&format!("5{:08x}", fields.len()));
            let mut fields: Vec<(&String, &Value)> = fields.iter().collect();
            fields.sort_by(|a, b| a.0.len().cmp(&b.0.len()).then(a.0.cmp(b.0)));
            for (name, field) in fields {
                append_string(key, name);
                append(key, field);
            }
        }
    }
}

fn append_string(key: &mut String, text: &str) {
    key.push('1');
    key.push_str(&text.replace('\0', "\0\u{1}"));
    key.push_str("\0\0");
}

/// The nearest double, then the rounding error of a 64-bit integer, which is at most 1,024.
fn number_key(number: &Number) -> String {
    let double: f64 = number.as_f64().unwrap_or(f64::INFINITY);
    let magnitude: u64 = double.abs().to_bits();
    let ordered: u64 =
        if double < 0.0 { (1_u64 << 63) - magnitude } else { (1_u64 << 63) + magnitude };
    let integer: Option<i128> = number.as_i64().map(i128::from).or(number.as_u64().map(i128::from));
    let error: i128 = integer.map_or(0, |it| it - double as i128);
    format!("2{ordered:016x}{:04x}", error + 1024)
}
