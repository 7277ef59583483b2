//! Recognizes the placeholder that a change event has for an unchanged TOAST value. Pipes, tables
//! and SQL must agree on it, or one of them takes it for data.

use serde_json::Value;

use crate::TypedValue;

/// Debezium's placeholder for an unchanged TOAST value, which PostgreSQL does not send.
pub const UNCHANGED: &str = "__debezium_unavailable_value";

/// The forms that [`UNCHANGED`] takes in a `bytea`, a `uuid[]` and an `hstore` column.
const UNCHANGED_FORMS: [&str; 3] = [
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
];

/// How [`UNCHANGED`] starts in an array of integers.
const UNCHANGED_INTEGERS: &str = "[95,95,100,101,98,";

/// Whether a value stands for an unchanged TOAST value, which PostgreSQL did not send.
pub fn is_unchanged(value: &Value) -> bool {
    let [bytes, uuid, hstore] = UNCHANGED_FORMS;
    match value {
        Value::String(text) => [UNCHANGED, bytes, hstore].contains(&&**text),
        Value::Array(items) => match &items[..] {
            [only] => *only == UNCHANGED || *only == bytes || *only == uuid,
            // An array of integers has the placeholder's bytes.
            _ => items.iter().map(Value::as_u64).eq(UNCHANGED.bytes().map(|it| Some(it.into()))),
        },
        Value::Object(entries) => entries.len() == 1 && entries.contains_key(UNCHANGED),
        _ => false,
    }
}

/// Like [`is_unchanged`], for a typed value.
pub fn is_unchanged_typed(value: &TypedValue<'_>) -> bool {
    let [bytes, uuid, hstore] = UNCHANGED_FORMS;
    let is_byte = |(item, byte): (&TypedValue<'_>, u8)| matches!(item.without_union(), TypedValue::Integer(number) if *number == i64::from(byte));
    match value.without_union() {
        TypedValue::Text(text) => [UNCHANGED, bytes, hstore].contains(&&**text),
        TypedValue::Bytes(data) => **data == *UNCHANGED.as_bytes(),
        TypedValue::Array(items) => match &items[..] {
            [only] => {
                is_unchanged_typed(only)
                    || matches!(only.without_union(), TypedValue::Text(text) if **text == *uuid)
            }
            _ => items.len() == UNCHANGED.len() && items.iter().zip(UNCHANGED.bytes()).all(is_byte),
        },
        TypedValue::Map(entries) => matches!(&entries[..], [(key, _)] if **key == *UNCHANGED),
        _ => false,
    }
}

/// Whether the text `json` may have a placeholder anywhere. It is much faster than parsing.
pub fn may_have_unchanged(json: &[u8]) -> bool {
    let [bytes, uuid, _] = UNCHANGED_FORMS;
    // The standard library searches with SIMD only for up to 32 bytes.
    let forms = [UNCHANGED, &bytes[..32], &uuid[..32], UNCHANGED_INTEGERS];
    std::str::from_utf8(json).is_ok_and(|text| forms.iter().any(|form| text.contains(*form)))
}

/// Like [`may_have_unchanged`], for data in any format of Schema Registry.
pub fn may_have_unchanged_binary(data: &[u8]) -> bool {
    // `__d` as the zigzag-encoded items of an Avro array, which may each follow a union's index.
    let is_integers = |rest: &[u8]| {
        matches!(rest, [0xbe, 1, 0xbe, 1, 0xc8, 1, ..] | [0xbe, 1, _, 0xbe, 1, _, 0xc8, 1, ..])
    };

    may_have_unchanged(String::from_utf8_lossy(data).as_bytes()) || data.windows(8).any(is_integers)
}

/// Like [`is_unchanged`], for the JSON text of a value.
pub fn is_unchanged_json(json: &[u8]) -> bool {
    may_have_unchanged(json) && serde_json::from_slice(json).is_ok_and(|it| is_unchanged(&it))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::avro::AvroSchema;
    use crate::json::Json;

    #[test]
    fn the_placeholders_of_arrays_are_found_in_avro_data() {
        let [_, uuid, _] = UNCHANGED_FORMS;
        for (items, value, expected) in [
            ("int", json!(UNCHANGED.as_bytes()), true),
            ("string", json!([uuid]), true),
            ("int", json!([95, 95]), false),
        ] {
            let schema = json!({ "type": "array", "items": ["null", items] }).to_string();
            let optional = AvroSchema::parse(&schema, &[], true).unwrap();
            let schema = json!({ "type": "array", "items": items }).to_string();
            let required = AvroSchema::parse(&schema, &[], true).unwrap();

            for schema in [optional, required] {
                let data = schema.write(&Json::parse(&value.to_string()).unwrap()).unwrap();
                assert_eq!(may_have_unchanged_binary(&data), expected, "{value}");
            }
        }
    }
}
