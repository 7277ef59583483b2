//! Derives column types from a registered schema.

use std::collections::BTreeMap;

use keld_schemas::Schema;
use keld_schemas::avro::{AvroSchema, Kind as Avro, TypeId};
use keld_schemas::json::Json;

use crate::column::ColumnType;

/// The column types of the top-level fields that `schema` declares.
pub fn column_types(schema: &Schema) -> BTreeMap<String, ColumnType> {
    match schema {
        Schema::Avro(schema) => of_avro(schema),
        Schema::Json(schema) => of_json(&schema.canonical()),
        // Types inferred from the decoded JSON are already right.
        Schema::Protobuf(_) => BTreeMap::new(),
    }
}

/// The unit of a timestamp that is stored as a number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeUnit {
    /// Milliseconds since the epoch.
    Millis,
    /// Microseconds since the epoch.
    Micros,
    /// Nanoseconds since the epoch.
    Nanos,
}

impl TimeUnit {
    /// Converts to microseconds. Returns `None` on overflow.
    pub(crate) fn to_us(self, number: i64) -> Option<i64> {
        match self {
            Self::Millis => number.checked_mul(1000),
            Self::Micros => Some(number),
            Self::Nanos => Some(number.div_euclid(1000)),
        }
    }
}

/// The units of timestamp fields, by field name.
pub type TimeUnits = BTreeMap<String, TimeUnit>;

/// The units of the top-level timestamp fields that `schema` declares.
pub fn time_units(schema: &Schema) -> TimeUnits {
    let Schema::Avro(schema) = schema else { return TimeUnits::new() };
    let Avro::Record(_, record) = &schema.get(schema.root()).kind else { return TimeUnits::new() };
    let fields = record.fields.iter();
    fields.filter_map(|field| Some((field.name.clone(), avro_unit(schema, field.of)?))).collect()
}

fn avro_unit(schema: &AvroSchema, of: TypeId) -> Option<TimeUnit> {
    let found = schema.get(of);
    if let Avro::Union(branches) = &found.kind {
        return branches.iter().find_map(|branch| avro_unit(schema, *branch));
    }
    match found.properties.get("logicalType")?.as_str()?.trim_start_matches("local-") {
        "timestamp-millis" => Some(TimeUnit::Millis),
        "timestamp-micros" => Some(TimeUnit::Micros),
        "timestamp-nanos" => Some(TimeUnit::Nanos),
        _ => None,
    }
}

fn of_avro(schema: &AvroSchema) -> BTreeMap<String, ColumnType> {
    let Avro::Record(_, record) = &schema.get(schema.root()).kind else { return BTreeMap::new() };
    let fields = record.fields.iter();
    fields.filter_map(|field| Some((field.name.clone(), avro_kind(schema, field.of)?))).collect()
}

fn avro_kind(schema: &AvroSchema, of: TypeId) -> Option<ColumnType> {
    let found = schema.get(of);
    let logical = found.properties.get("logicalType").and_then(Json::as_str).unwrap_or_default();
    match &found.kind {
        Avro::Null => None,
        Avro::Boolean => Some(ColumnType::Boolean),
        Avro::Long if logical.starts_with("timestamp-") => Some(ColumnType::Time),
        Avro::Int | Avro::Long => Some(ColumnType::Long),
        Avro::Float | Avro::Double => Some(ColumnType::Double),
        Avro::Union(branches) => {
            let is_null = |id: &&TypeId| matches!(schema.get(**id).kind, Avro::Null);
            let mut others = branches.iter().filter(|id| !is_null(id));
            match (others.next(), others.next()) {
                (Some(only), None) => avro_kind(schema, *only),
                _ => Some(ColumnType::Text),
            }
        }
        _ => Some(ColumnType::Text),
    }
}

fn of_json(text: &str) -> BTreeMap<String, ColumnType> {
    let Ok(schema) = Json::parse(text) else { return BTreeMap::new() };
    let kind = |of: &Json| {
        let text = |name: &str| of.get(name).and_then(Json::as_str).unwrap_or_default();
        match text("type") {
            "boolean" => Some(ColumnType::Boolean),
            "integer" => Some(ColumnType::Long),
            "number" => Some(ColumnType::Double),
            "string" if text("format") == "date-time" => Some(ColumnType::Time),
            "string" => Some(ColumnType::Text),
            _ => None,
        }
    };
    let properties = schema.get("properties").and_then(Json::as_object).into_iter().flatten();
    properties.filter_map(|(name, of)| Some((name.clone(), kind(of)?))).collect()
}

#[cfg(test)]
mod tests {
    use keld_schemas::Format;

    use super::*;

    #[test]
    fn schemas_declare_column_types() {
        let avro = r#"{"type":"record","name":"a","fields":[
            {"name":"total","type":["null","double"]}, {"name":"n","type":"int"},
            {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
            {"name":"tags","type":{"type":"array","items":"string"}}]}"#;
        let json = r#"{"type":"object","properties":{"total":{"type":"number"},"n":{"type":"integer"},
            "at":{"type":"string","format":"date-time"},"tags":{"type":"string"}}}"#;
        let expected = [
            ("at", ColumnType::Time),
            ("n", ColumnType::Long),
            ("tags", ColumnType::Text),
            ("total", ColumnType::Double),
        ];
        let expected = expected.map(|(name, kind)| (name.to_owned(), kind));
        for (format, text) in [(Format::Avro, avro), (Format::Json, json)] {
            let schema = Schema::parse(format, text, &[]).expect("a schema");
            assert_eq!(column_types(&schema), expected.clone().into(), "{format}");
            let unit = (format == Format::Avro).then_some(TimeUnit::Millis);
            assert_eq!(time_units(&schema).get("at").copied(), unit, "{format}");
        }
    }
}
