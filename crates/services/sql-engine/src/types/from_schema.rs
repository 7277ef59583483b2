//! Derives column types from Avro, Protobuf and JSON schemas.

use keld_schemas::avro::{AvroSchema, Kind, TypeId};
use keld_schemas::json::Json;
use keld_schemas::{LogicalType, Schema};
use prost_reflect::{FieldDescriptor, MessageDescriptor};
use serde_json::Value;

use super::{Column, ColumnType, DEPTH_MAX, FIELDS_MAX};

/// The fields of the values that `schema` describes. `indexes` select a Protobuf message.
pub(crate) fn columns(schema: &Schema, indexes: &[usize]) -> Vec<Column> {
    let mut walk = Walk { path: Vec::new(), budget: 4 * FIELDS_MAX };
    let root = match schema {
        Schema::Avro(schema) => walk.avro(schema, schema.root()),
        Schema::Protobuf(schema) => {
            schema.descriptor_of(indexes).map_or(ColumnType::Unknown, |it| walk.message(&it))
        }
        Schema::Json(schema) => {
            let root = serde_json::from_str(&schema.canonical()).unwrap_or_default();
            walk.json(&root, &root)
        }
    };
    if let ColumnType::Struct(columns) = root { columns } else { Vec::new() }
}

/// Bounds the expansion of a schema, whose named types may repeat or contain themselves.
struct Walk {
    /// The names of the enclosing types.
    path: Vec<String>,
    /// The number of types that may still be expanded.
    budget: usize,
}

impl Walk {
    /// Expands a nested type. A recursive type, or one beyond the limits, becomes JSON text.
    fn nested(&mut self, name: &str, expand: impl FnOnce(&mut Self) -> ColumnType) -> ColumnType {
        let is_recursive = !name.is_empty() && self.path.iter().any(|outer| outer == name);
        if is_recursive || self.path.len() > DEPTH_MAX || self.budget == 0 {
            return ColumnType::Text;
        }
        self.budget -= 1;
        self.path.push(name.to_owned());
        let expanded = expand(self);
        self.path.pop();
        expanded
    }

    fn avro(&mut self, schema: &AvroSchema, id: TypeId) -> ColumnType {
        let avro = schema.get(id);
        match (&avro.kind, avro.logical_type()) {
            (_, Some(LogicalType::Date)) => ColumnType::Date,
            (_, Some(LogicalType::Timestamp(_) | LogicalType::LocalTimestamp(_))) => {
                ColumnType::Timestamp
            }
            (_, Some(LogicalType::Decimal(scale))) => {
                // Kafka Connect writes a precision of 64 if it does not know the real one.
                let precision = avro.properties.get("precision").and_then(Json::as_i64);
                let precision = precision.unwrap_or_default().clamp(1, 38).unsigned_abs();
                ColumnType::decimal(precision, scale).unwrap_or(ColumnType::Text)
            }
            (Kind::Null, _) => ColumnType::Unknown,
            (Kind::Boolean, _) => ColumnType::Boolean,
            (Kind::Int | Kind::Long, _) => ColumnType::BigInt,
            (Kind::Float | Kind::Double, _) => ColumnType::Double,
            (Kind::Bytes | Kind::Fixed(..), _) => ColumnType::Bytes,
            (Kind::String | Kind::Enum(..) | Kind::Map(_), _) => ColumnType::Text,
            (Kind::Array(item), _) => {
                self.nested("", |walk| ColumnType::List(Box::new(walk.avro(schema, *item))))
            }
            (Kind::Union(branches), _) => union(branches.iter().map(|it| self.avro(schema, *it))),
            (Kind::Record(named, record), _) => self.nested(&named.name.full(), |walk| {
                let fields = record.fields.iter().take(FIELDS_MAX);
                let fields = fields.map(|it| Column::new(&it.name, walk.avro(schema, it.of)));
                ColumnType::Struct(fields.collect())
            }),
        }
    }

    fn message(&mut self, message: &MessageDescriptor) -> ColumnType {
        match message.full_name().strip_prefix("google.protobuf.") {
            Some("Timestamp") => ColumnType::Timestamp,
            // A wrapper such as `Int64Value` is written as its only field.
            Some(name) if name.ends_with("Value") && message.fields().len() == 1 => message
                .get_field_by_name("value")
                .map_or(ColumnType::Text, |field| self.protobuf(&field)),
            Some(_) => ColumnType::Text,
            None => self.nested(message.full_name(), |walk| {
                let fields = message.fields().take(FIELDS_MAX);
                ColumnType::Struct(
                    fields.map(|it| Column::new(it.name(), walk.protobuf(&it))).collect(),
                )
            }),
        }
    }

    fn protobuf(&mut self, field: &FieldDescriptor) -> ColumnType {
        use prost_reflect::Kind;
        let item = match field.kind() {
            _ if field.is_map() => ColumnType::Text,
            Kind::Bool => ColumnType::Boolean,
            Kind::Float | Kind::Double => ColumnType::Double,
            Kind::Uint64 | Kind::Fixed64 => ColumnType::Decimal(20, 0),
            Kind::String | Kind::Enum(_) => ColumnType::Text,
            Kind::Bytes => ColumnType::Bytes,
            Kind::Message(message) => self.message(&message),
            _ => ColumnType::BigInt,
        };
        if field.is_list() { ColumnType::List(Box::new(item)) } else { item }
    }

    /// A reference to another schema gives an unknown type, which the sample then fills in.
    fn json(&mut self, root: &Value, schema: &Value) -> ColumnType {
        if let Some(reference) = schema["$ref"].as_str() {
            let target = reference.strip_prefix('#').and_then(|pointer| root.pointer(pointer));
            let Some(target) = target else { return ColumnType::Unknown };
            return self.nested(reference, |walk| walk.json(root, target));
        }
        let alternatives =
            ["oneOf", "anyOf", "allOf"].iter().filter_map(|it| schema[it].as_array());
        let mut types: Vec<ColumnType> =
            alternatives.flatten().map(|it| self.nested("", |walk| walk.json(root, it))).collect();
        let names = match &schema["type"] {
            Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
            Value::String(name) => vec![name.as_str()],
            _ if schema["properties"].is_object() => vec!["object"],
            _ => Vec::new(),
        };
        for name in names {
            types.push(match (name, schema["format"].as_str(), schema["properties"].as_object()) {
                ("boolean", ..) => ColumnType::Boolean,
                ("integer", ..) => ColumnType::BigInt,
                ("number", ..) => ColumnType::Double,
                ("string", Some("date"), _) => ColumnType::Date,
                ("string", Some("date-time"), _) => ColumnType::Timestamp,
                ("string", ..) => ColumnType::Text,
                ("array", ..) => self.nested("", |walk| {
                    ColumnType::List(Box::new(walk.json(root, &schema["items"])))
                }),
                ("object", _, Some(properties)) => self.nested("", |walk| {
                    let fields = properties.iter().take(FIELDS_MAX);
                    let fields = fields.map(|(name, it)| Column::new(name, walk.json(root, it)));
                    ColumnType::Struct(fields.collect())
                }),
                _ => ColumnType::Unknown,
            });
        }
        union(types.into_iter())
    }
}

fn union(types: impl Iterator<Item = ColumnType>) -> ColumnType {
    let mut union = ColumnType::Unknown;
    types.for_each(|branch| union.widen(branch));
    union
}

/// Adds to the types of a JSON Schema what only the sample shows: undeclared fields, and the types
/// that the schema leaves open.
pub(crate) fn complete(declared: &mut Vec<Column>, sampled: Vec<Column>) {
    for column in sampled {
        match declared.iter_mut().find(|known| known.name == column.name) {
            Some(known) => complete_type(&mut known.column_type, column.column_type),
            None => declared.push(column),
        }
    }
}

fn complete_type(declared: &mut ColumnType, sampled: ColumnType) {
    match (declared, sampled) {
        (ColumnType::Struct(fields), ColumnType::Struct(sampled)) => complete(fields, sampled),
        (ColumnType::List(item), ColumnType::List(sampled)) => complete_type(item, *sampled),
        (unknown @ ColumnType::Unknown, sampled) => *unknown = sampled,
        _ => {}
    }
}
