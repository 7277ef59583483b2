//! Converts the decimals and timestamps of Kafka Connect and Debezium to the JSON that columns decode.

use std::collections::BTreeMap;

use keld_schemas::avro::{AvroSchema, Kind, TypeId};
use keld_schemas::change_event::row_schema;
use keld_schemas::{LogicalType, TimeUnit};
use serde_json::Value;

use super::envelope;
use super::record_types::Conversion;
use super::source_table::SourceType;
use super::value_text::{decimal, timestamp};
use crate::table::{FieldEncoding, TableSpec};
use crate::types::{
    ColumnType, FIELDS_MAX, PATH_SEPARATOR, PRECISION_MAX, UNSCALED_DECIMAL, type_at,
};

/// The deepest field of an Avro schema that gets its source type. A recursive schema has no end.
const AVRO_DEPTH_MAX: usize = 8;

/// Debezium's name for a timestamp in ISO 8601.
const ZONED_TIMESTAMP: &str = "io.debezium.time.ZonedTimestamp";

/// Converts the fields that a table's `encodings` name.
#[derive(Debug, Default)]
pub(super) struct FieldConverter {
    /// The last Connect schema, and its types. They override the table's, because a later schema
    /// can have another scale or unit.
    schema: Vec<u8>,
    types: BTreeMap<String, SourceType>,
}

impl FieldConverter {
    /// Returns `row`, which is a part of the record's `value`, if a field had to be converted. An
    /// invalid value is left for its column to report.
    pub(super) fn convert(
        &mut self,
        table: &TableSpec,
        value: &[u8],
        row: &[u8],
    ) -> Option<Vec<u8>> {
        if table.encodings.is_empty() {
            return None;
        }

        if table.has_connect_envelope
            && let Some([Some(schema)]) = envelope::fields(value, ["schema"])
            && schema != self.schema
        {
            self.schema = schema.to_vec();
            self.types = connect_types(schema, table);
        }

        self.convert_fields(table, "", row)
    }

    /// Converts the fields of an object, whose paths start with `prefix`.
    fn convert_fields(&self, table: &TableSpec, prefix: &str, object: &[u8]) -> Option<Vec<u8>> {
        envelope::replace_fields(object, |name, json| match prefix {
            "" => self.convert_value(table, name, json),
            _ => self.convert_value(table, &format!("{prefix}{name}"), json),
        })
    }

    /// The JSON parser's depth limit bounds the recursion.
    fn convert_value(&self, table: &TableSpec, path: &str, json: &[u8]) -> Option<Vec<u8>> {
        let stored = table.encodings.get(path);
        let is_parent = |other: &String| {
            other.strip_prefix(path).is_some_and(|rest| rest.starts_with(PATH_SEPARATOR))
        };
        if stored.is_none() && !(json.ends_with(b"]") || json.ends_with(b"}")) {
            return None;
        }
        if stored.is_none() && !table.encodings.keys().any(is_parent) {
            return None;
        }
        if json.starts_with(b"[") {
            return envelope::replace_items(json, |_, item| self.convert_value(table, path, item));
        }
        let Some(stored) = stored else {
            return self.convert_fields(table, &format!("{path}{PATH_SEPARATOR}"), json);
        };

        let encoding = self.types.get(path).map_or(Some(*stored), |(_, own)| *own)?;
        let converted = convert(encoding, json);
        refuse_rounding(table, path, converted.as_deref().unwrap_or(json)).or(converted)
    }
}

fn refuse_rounding(table: &TableSpec, path: &str, json: &[u8]) -> Option<Vec<u8>> {
    Conversion::of(table)
        .refuse_rounding(std::str::from_utf8(json).ok()?, type_at(&table.columns, path)?)
}

fn convert(encoding: FieldEncoding, json: &[u8]) -> Option<Vec<u8>> {
    let value: Value = serde_json::from_slice(json).ok()?;
    let unscaled = |base64: &Value| keld_types::base64::decode(base64.as_str()?);
    let converted = match encoding {
        FieldEncoding::Millis | FieldEncoding::DecimalText => return None,
        FieldEncoding::Micros => timestamp(value.as_i64()?),
        FieldEncoding::Nanos => timestamp(TimeUnit::Nanos.microseconds(value.as_i64()?)?),
        FieldEncoding::Decimal(scale) => decimal(&unscaled(&value)?, scale.into()),
        FieldEncoding::VariableDecimal => {
            decimal(&unscaled(&value["value"])?, value["scale"].as_i64()?)
        }
    };
    Some(converted?.to_text().into_bytes())
}

/// The fields of a Connect schema whose type their JSON does not show, by their path. For a change
/// event, these are the fields of its row.
pub(crate) fn connect_types(schema: &[u8], table: &TableSpec) -> BTreeMap<String, SourceType> {
    let schema: Value = serde_json::from_slice(schema).unwrap_or_default();
    let row = if table.is_debezium { row_schema(&schema) } else { Some(&schema) };
    row.into_iter().flat_map(|row| field_types(row, "")).collect()
}

/// The types in the fields of a Connect struct, whose paths start with `prefix`.
fn field_types(schema: &Value, prefix: &str) -> Vec<(String, SourceType)> {
    let fields = schema["fields"].as_array().into_iter().flatten();
    let path = |field: &Value| format!("{prefix}{}", field["field"].as_str().unwrap_or_default());
    fields.flat_map(|field| value_types(field, path(field))).collect()
}

/// The JSON parser's depth limit bounds the recursion.
fn value_types(schema: &Value, path: String) -> Vec<(String, SourceType)> {
    if schema["items"].is_object() {
        return value_types(&schema["items"], path);
    }
    if let Some(logical) = LogicalType::of_connect(schema) {
        return source_type(logical).map(|it| (path, it)).into_iter().collect();
    }
    field_types(schema, &format!("{path}{PATH_SEPARATOR}"))
}

/// Like [`connect_types`], for the types that only `connect.name` gives in an Avro schema. Their
/// typed values need no conversion.
pub(crate) fn avro_types(schema: &AvroSchema, is_debezium: bool) -> BTreeMap<String, SourceType> {
    let mut found = BTreeMap::new();
    let mut pending: Vec<(Vec<&str>, TypeId)> = vec![(Vec::new(), schema.root())];
    for _ in 0..8 * FIELDS_MAX {
        let Some((path, id)) = pending.pop() else { break };
        let avro = schema.get(id);
        let column_type = match avro.connect_name() {
            Some(ZONED_TIMESTAMP) => Some(ColumnType::Timestamp),
            _ if avro.logical_type().is_some() => None,
            _ => avro.connect_type().and_then(source_type).map(|it| it.0),
        };

        match (column_type, &avro.kind) {
            (Some(column_type), _) => {
                let row: &[&str] = if is_debezium { &["after"] } else { &[] };
                let path =
                    path.strip_prefix(row).map(|it| it.join(PATH_SEPARATOR.to_string().as_str()));
                found.extend(path.map(|path| (path, (column_type, None))));
            }
            (_, Kind::Array(item)) => pending.push((path, *item)),
            (_, Kind::Union(branches)) => {
                pending.extend(branches.iter().map(|it| (path.clone(), *it)))
            }
            (_, Kind::Record(_, record)) if path.len() < AVRO_DEPTH_MAX => {
                for field in &record.fields {
                    pending.push(([&path[..], &[field.name.as_str()]].concat(), field.of));
                }
            }
            _ => {}
        }
    }
    found
}

fn source_type(logical: LogicalType) -> Option<SourceType> {
    let timestamp = |encoding: FieldEncoding| (ColumnType::Timestamp, Some(encoding));
    Some(match logical {
        LogicalType::Decimal(scale) => {
            let column_type = ColumnType::decimal(PRECISION_MAX.into(), scale)?;
            (column_type, Some(FieldEncoding::Decimal(scale.try_into().ok()?)))
        }
        LogicalType::VariableScaleDecimal => {
            (UNSCALED_DECIMAL, Some(FieldEncoding::VariableDecimal))
        }
        LogicalType::Date => (ColumnType::Date, None),
        LogicalType::LocalTimestamp(TimeUnit::Millis) => timestamp(FieldEncoding::Millis),
        LogicalType::LocalTimestamp(TimeUnit::Micros) => timestamp(FieldEncoding::Micros),
        LogicalType::LocalTimestamp(TimeUnit::Nanos) => timestamp(FieldEncoding::Nanos),
        _ => return None,
    })
}
