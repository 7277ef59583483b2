//! Finds the [`LogicalType`] of each field of a record that was decoded to JSON, in its Avro or Kafka
//! Connect schema. Decoded Avro has one character for each byte.

use bigdecimal::BigDecimal;
use keld_schemas::avro::{AvroSchema, Kind, TypeId};
use keld_schemas::json::Json;
pub use keld_schemas::{LogicalType, TimeUnit};
use keld_types::base64;
use serde_json::Value;

/// The maximum size in bytes of a binary decimal, because decoding takes quadratic time. It is
/// enough for the 1,000 digits that a PostgreSQL `numeric` column can declare.
const DECIMAL_BYTES_MAX: usize = 512;

/// The maximum scale of a decimal that is written out in digits. It is PostgreSQL's.
const SCALE_MAX: u64 = 16_383;

/// A field of a record's row or key, as it was before any transform.
#[derive(Clone, PartialEq, Debug)]
pub struct LogicalField {
    /// The field's name. Empty for a key that is not a record.
    pub name: String,
    /// The type of the value, or of its items if it is an array. `None` for an ordinary field.
    pub of: Option<LogicalType>,
    /// The decoded value, or null for an ordinary field.
    pub value: Value,
}

impl LogicalField {
    /// Lists the fields of `value`, which was decoded with `schema`. For
    /// Debezium's envelope, those are the fields of `after` and `before`.
    pub fn of_avro(schema: &AvroSchema, value: &Value) -> Vec<Self> {
        let mut fields = Vec::new();
        match logical_type(schema, schema.root(), value) {
            of @ Some(_) => fields.push(Self { name: String::new(), of, value: value.clone() }),
            None => collect(schema, schema.root(), value, &mut fields),
        }
        fields
    }

    /// The logical type of the field `name`, which has `value` after the pipe's transforms. A field
    /// that a transform has renamed or moved is recognized by its value.
    pub(crate) fn type_of(fields: &[Self], name: &str, value: &Value) -> Option<LogicalType> {
        let mut named = fields.iter().filter(|field| field.name == name).peekable();
        if named.peek().is_none() {
            return fields.iter().find(|field| !value.is_null() && field.value == *value)?.of;
        }
        // Text that a transform has changed no longer stands for bytes.
        named.find(|field| field.value == *value || !value.is_string())?.of
    }
}

/// The recursion follows `value`, whose depth the decoder has bounded.
fn collect(schema: &AvroSchema, id: TypeId, value: &Value, found: &mut Vec<LogicalField>) {
    for branch in schema.branches(&id) {
        let Kind::Record(_, record) = &schema.get(*branch).kind else { continue };
        let count = value.as_object().map(|fields| fields.len());
        if count != Some(record.fields.len())
            || record.fields.iter().any(|field| value.get(&field.name).is_none())
        {
            continue;
        }

        for field in &record.fields {
            let (name, value) = (field.name.clone(), &value[&field.name]);
            match logical_type(schema, field.of, value) {
                of @ Some(_) => found.push(LogicalField { name, of, value: value.clone() }),
                None if name == "after" || name == "before" => {
                    collect(schema, field.of, value, found);
                }
                None => found.push(LogicalField { name, of: None, value: Value::Null }),
            }
        }
        return;
    }
}

/// The logical type of `value`. In a union, the first branch of the value's JSON type decides.
fn logical_type(schema: &AvroSchema, id: TypeId, value: &Value) -> Option<LogicalType> {
    let has_json_type = |kind: &Kind| match kind {
        Kind::Int | Kind::Long => value.is_number() || value.is_null(),
        Kind::Bytes | Kind::Fixed(..) | Kind::String => value.is_string() || value.is_null(),
        Kind::Record(..) => value.is_object(),
        Kind::Array(_) => value.is_array(),
        _ => false,
    };
    let mut candidates = schema.branches(&id).iter().map(|branch| schema.get(*branch));
    let found = candidates.find(|branch| has_json_type(&branch.kind))?;
    if let Kind::Array(items) = &found.kind {
        let item = value.as_array()?.iter().find(|item| !item.is_null());
        return logical_type(schema, *items, item.unwrap_or(&Value::Null));
    }

    let name = found.properties.get("connect.name").and_then(Json::as_str);
    let debezium_name = name.filter(|name| name.starts_with("io.debezium."));
    found.logical_type().or_else(|| LogicalType::of_connect_name(debezium_name?))
}

/// The bytes of a decoded Avro `bytes` or `fixed` value.
pub(crate) fn avro_bytes(value: &Value) -> Option<Vec<u8>> {
    value.as_str()?.chars().map(|letter| u8::try_from(letter).ok()).collect()
}

/// The digits of a decimal, given its unscaled value as a big-endian two's complement integer.
pub(crate) fn decimal_text(unscaled: &[u8], scale: i64) -> Option<String> {
    if unscaled.len() > DECIMAL_BYTES_MAX || scale.unsigned_abs() > SCALE_MAX {
        return None;
    }
    let (is_negative, digits) = crate::big_integer::sign_and_digits(unscaled)?;
    let sign = if is_negative { "-" } else { "" };
    Some(format!("{sign}{digits}e{}", -scale).parse::<BigDecimal>().ok()?.to_plain_string())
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
    for field in schema["fields"].as_array().into_iter().flatten() {
        if let Some(inner) = field["field"].as_str().and_then(|name| value.get_mut(name)) {
            decode_connect(field, inner, decode);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_field_that_the_schema_lacks_is_recognized_by_its_value() {
        let schema = r#"{"type":"record","name":"R","fields":[{"name":"grade","type":"string"},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}]}"#;
        let schema = AvroSchema::parse(schema, &[], true).expect("a schema");
        let fields = LogicalField::of_avro(&schema, &json!({ "grade": "A", "price": "A" }));

        let type_of = |name: &str, text: &str| LogicalField::type_of(&fields, name, &json!(text));
        assert_eq!(type_of("price", "A"), Some(LogicalType::Decimal(2)));
        assert_eq!(type_of("renamed", "A"), Some(LogicalType::Decimal(2)));
        assert_eq!(type_of("grade", "A"), None);
        assert_eq!(type_of("price", "*"), None);
    }
}
