//! Decodes the bytes and decimals of records that were decoded to JSON with an Avro or a Kafka Connect
//! schema. Decoded Avro has one character for each byte.

pub(crate) use keld_schemas::decimal::text as decimal_text;
pub use keld_schemas::{LogicalFields, LogicalType, TimeUnit};
use keld_types::base64;
use serde_json::Value;

/// The bytes of a decoded Avro `bytes` or `fixed` value.
pub(crate) fn avro_bytes(value: &Value) -> Option<Vec<u8>> {
    value.as_str()?.chars().map(|letter| u8::try_from(letter).ok()).collect()
}

/// The digits of `value`, if its Kafka Connect `schema` says that it is a binary decimal.
pub(crate) fn connect_decimal(schema: &Value, value: &Value) -> Option<String> {
    let (unscaled, scale) = match LogicalType::of_connect(schema)? {
        LogicalType::Decimal(scale) => (value, scale),
        LogicalType::VariableScaleDecimal => (&value["value"], value["scale"].as_i64()?),
        _ => return None,
    };
    decimal_text(&base64::decode(unscaled.as_str()?)?, scale)
}

/// Replaces each part of `value` for which `decode` has a result, given the part's Kafka Connect
/// schema. The JSON parser's depth limit bounds the recursion.
pub(crate) fn decode_connect(
    schema: &Value,
    value: &mut Value,
    decode: fn(&Value, &Value) -> Option<Value>,
) {
    if let Some(decoded) = decode(schema, value) {
        *value = decoded;
    }
    for element in value.as_array_mut().into_iter().flatten() {
        decode_connect(&schema["items"], element, decode);
    }
    if schema["type"] == "map" {
        for entry in value.as_object_mut().into_iter().flat_map(|entries| entries.values_mut()) {
            decode_connect(&schema["values"], entry, decode);
        }
    }
    for field in schema["fields"].as_array().into_iter().flatten() {
        if let Some(inner) = field["field"].as_str().and_then(|name| value.get_mut(name)) {
            decode_connect(field, inner, decode);
        }
    }
}
