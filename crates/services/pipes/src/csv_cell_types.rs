//! Converts the text of CSV cells to the types that a schema gives their columns.

use jiff::civil::Date;
use keld_schemas::avro::{AvroSchema, Kind, TypeId};
use keld_schemas::decimal::{self, DecimalType};
use keld_schemas::json::{Json, Object};
use keld_schemas::protobuf::ProtobufSchema;
use serde_json::Value;

use crate::expression::json_number;
use crate::pipe_record::DecimalMark;

/// A type that the schema allows for a CSV column. A cell is converted to the first allowed type
/// that fits it, in the order of these variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum CellType {
    Null,
    Text,
    Integer,
    Number,
    Boolean,
    /// Days since the epoch.
    Date,
    /// The time since the epoch, in units of this many nanoseconds.
    Timestamp(i128),
    /// Another date or time: its count, or ISO 8601, which the serializer converts.
    Time,
    Decimal(DecimalType),
    /// An object or an array, which the cell holds as JSON.
    Nested,
}

/// Returns the types to which a CSV cell may be converted for the field `name` of an Avro record
/// schema.
pub(crate) fn of_avro(schema: &AvroSchema, name: &str) -> Vec<CellType> {
    let Kind::Record(_, record) = &schema.get(schema.root()).kind else { return Vec::new() };
    let Some(field) = record.fields.iter().find(|it| it.name == name) else { return Vec::new() };
    let of = |id: &TypeId| {
        let found = schema.get(*id);
        let logical = found.properties.get("logicalType").and_then(Json::as_str);
        match (&found.kind, logical) {
            (Kind::Null, _) => CellType::Null,
            (Kind::Boolean, _) => CellType::Boolean,
            (Kind::Int, Some("date")) => CellType::Date,
            (Kind::Long, Some("timestamp-millis")) => CellType::Timestamp(1_000_000),
            (Kind::Long, Some("timestamp-micros")) => CellType::Timestamp(1_000),
            (Kind::Int | Kind::Long, _) if found.leaf().is_some() => CellType::Time,
            (Kind::Int | Kind::Long, _) => CellType::Integer,
            (Kind::Float | Kind::Double, _) => CellType::Number,
            (Kind::String | Kind::Bytes | Kind::Enum(..) | Kind::Fixed(..), _) => {
                found.decimal().map_or(CellType::Text, CellType::Decimal)
            }
            (Kind::Array(_) | Kind::Map(_) | Kind::Record(..) | Kind::Union(_), _) => {
                CellType::Nested
            }
        }
    };
    schema.branches(&field.of).iter().map(of).collect()
}

/// Returns the types to which a CSV cell may be converted for a property with the JSON `schemas`.
pub(crate) fn of_json_schema(schemas: &[&Value]) -> Vec<CellType> {
    let mut types = Vec::new();
    for schema in schemas {
        let names =
            schema["type"].as_array().map_or(std::slice::from_ref(&schema["type"]), |it| it);
        types.extend(names.iter().filter_map(Value::as_str).map(|name| match name {
            "null" => CellType::Null,
            "integer" => CellType::Integer,
            "number" => CellType::Number,
            "boolean" => CellType::Boolean,
            "object" | "array" => CellType::Nested,
            _ => CellType::Text,
        }));
    }
    types
}

/// Returns the types to which a CSV cell may be converted for the field `name` of a Protobuf
/// message. They are found by trying to encode a sample value of each type.
pub(crate) fn of_protobuf(schema: &ProtobufSchema, name: &str) -> Vec<CellType> {
    let accepts = |value: &Json| {
        schema.write(&Json::Object(Object::from_iter([(name.to_owned(), value.clone())]))).is_ok()
    };
    let samples = [
        (Json::from(""), CellType::Text),
        (Json::Bool(true), CellType::Boolean),
        (Json::Double(0.5), CellType::Number),
        (Json::Array(Vec::new()), CellType::Nested),
    ];
    // The encoder itself reads integers, enums and timestamps from strings.
    let found = samples.into_iter().find(|(sample, _)| accepts(sample));
    vec![CellType::Null, found.map_or(CellType::Text, |(_, found)| found)]
}

/// Converts a cell to the first of `types` that fits. Returns `None` for an empty cell that none of
/// them can hold, so that the field's default applies.
pub(crate) fn convert(
    cell: &str,
    mut types: Vec<CellType>,
    mark: DecimalMark,
) -> Result<Option<Value>, String> {
    types.sort_unstable();
    let Some(last) = types.last() else { return Ok(Some(cell.into())) };
    match types.iter().find_map(|it| it.parse(cell, mark)) {
        None if !cell.trim().is_empty() => Err(format!("`{cell:.40}` is not {}", last.name(mark))),
        value => Ok(value),
    }
}

impl CellType {
    fn parse(self, cell: &str, mark: DecimalMark) -> Option<Value> {
        let text = cell.trim();
        let number = || match mark {
            DecimalMark::Point => decimal::parse(text),
            // A point may then separate thousands.
            DecimalMark::Comma if text.contains('.') => None,
            DecimalMark::Comma => decimal::parse(&text.replace(',', ".")),
        };
        // Not `1.000`, which may mean a thousand, or `1.2E+17`, which has lost digits.
        let integer = || text.parse::<i128>().ok().map(|it| json_number(&it.into()));
        match self {
            Self::Null => cell.is_empty().then_some(Value::Null),
            Self::Text => Some(cell.into()),
            Self::Integer => integer(),
            Self::Number => number().map(|it| json_number(&it)),
            Self::Boolean => match &*text.to_ascii_lowercase() {
                "true" | "1" => Some(true.into()),
                "false" | "0" => Some(false.into()),
                _ => None,
            },
            Self::Date => {
                let date = Date::strptime("%Y-%m-%d", text).ok()?;
                Some((date.duration_since(Date::constant(1970, 1, 1)).as_hours() / 24).into())
            }
            Self::Timestamp(unit) => integer().or_else(|| {
                let nanoseconds = text.parse::<jiff::Timestamp>().ok()?.as_nanosecond();
                i64::try_from(nanoseconds.div_euclid(unit)).ok().map(Value::from)
            }),
            // The encoder reports too many digits before the point.
            Self::Decimal(DecimalType { scale, .. }) => number()
                .filter(|it| it.normalized().fractional_digit_count() <= scale)
                .map(|it| json_number(&it)),
            Self::Time => {
                integer().or_else(|| keld_schemas::TimeValue::parse(text).map(|_| text.into()))
            }
            Self::Nested => serde_json::from_str(text).ok(),
        }
    }

    fn name(self, mark: DecimalMark) -> String {
        let example = if mark == DecimalMark::Comma { "1234,5" } else { "1234.5" };
        match self {
            Self::Null => "empty".to_owned(),
            Self::Text => "text".to_owned(),
            Self::Integer => "an integer".to_owned(),
            Self::Number => format!("a number such as {example}"),
            Self::Boolean => "true or false".to_owned(),
            Self::Date => "a date such as 2026-12-31".to_owned(),
            Self::Timestamp(_) => "a time with a zone, such as 2026-12-31T12:00:00Z".to_owned(),
            Self::Decimal(DecimalType { scale, .. }) => {
                format!("a number such as {example} with at most {scale} decimal places")
            }
            Self::Time => "an integer, or a date or time in ISO 8601".to_owned(),
            Self::Nested => "JSON".to_owned(),
        }
    }
}
