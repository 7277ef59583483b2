//! Column types that a record's schema or the user declares, and how JSON encodes their values.

mod overlay;

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_pipes::postgres::{ArrayElement, Column};
use keld_schemas::avro::{AvroSchema, Kind as Avro, TypeId};
use keld_schemas::json::Json;
use keld_schemas::{LogicalType, Schema, TimeUnit};
use keld_types::base64;
use serde_json::Value;

use crate::decimal;
use crate::iceberg_schema::{ColumnType, Field, PRECISION_MAX, is_free};

/// Values that are nested deeper than this are stored as JSON text.
pub(crate) const DEPTH_MAX: usize = 8;

/// The maximum number of types that are taken from one Avro schema. A recursive schema expands
/// exponentially.
const AVRO_TYPES_MAX: usize = 5000;

/// The type that a record's schema or the pipe's settings declare for a value, with the value's
/// JSON encoding.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TypeHint(Shape);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Shape {
    Primitive(ColumnType, Encoding),
    Struct(Vec<(String, Arc<TypeHint>)>),
    List(Box<TypeHint>),
    Map(Box<TypeHint>),
    /// A value whose column is inferred from its JSON, with the hints of some children and of all others.
    Inferred(Vec<(String, Arc<TypeHint>)>, Arc<TypeHint>),
    /// The items of a list or the values of a map whose types differ, as the branches of a union do:
    /// the hints of some by index or key, and of all others.
    Varying(BTreeMap<String, TypeHint>, Box<TypeHint>),
    /// An object or an array that is stored as JSON text, with the hints of its children.
    JsonText(Box<TypeHint>),
}

/// How a primitive value is written in JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Encoding {
    /// The value has no special encoding. The unit of a numeric timestamp is inferred from its
    /// magnitude.
    Plain,
    Millis,
    Micros,
    Nanos,
    /// A date or a time, as a count of this many nanoseconds.
    Count {
        unit_ns: i64,
        is_time_of_day: bool,
        /// With `logical.types=true`, the type by which it stays a time in a column for other values.
        logical: Option<keld_schemas::Leaf>,
    },
    /// Protobuf's `Timestamp` message.
    Message,
    /// Binary data as a string with one character (up to U+00FF) per byte, as in Avro's JSON
    /// encoding.
    Latin1,
    /// A decimal, encoded as its unscaled integer in two's complement. If `scale` is `None`, each
    /// value carries its own scale, in Debezium's struct with the fields `scale` and `value`.
    Decimal {
        scale: Option<i64>,
        is_latin1: bool,
    },
}

impl Encoding {
    pub(crate) const SECONDS: Self =
        Self::Count { unit_ns: 1_000_000_000, is_time_of_day: false, logical: None };
    const DAYS: Self =
        Self::Count { unit_ns: 86_400_000_000_000, is_time_of_day: false, logical: None };
}

/// Decodes bytes that are written as one character each.
pub(crate) fn latin1(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|letter| u8::try_from(letter).ok()).collect()
}

impl TypeHint {
    /// The types that [`Self::parse`] accepts, for messages.
    pub const SYNTAX: &'static str = "boolean, int, long, float, double, decimal(P,S), date, \
        time, time(s|ms|us|ns), timestamp, timestamp(s|ms|us|ns), text, uuid, binary, \
        list<TYPE> or map<TYPE>";

    fn plain(kind: ColumnType) -> Self {
        Self(Shape::Primitive(kind, Encoding::Plain))
    }

    /// Parses the value of the setting `sink.column.NAME`.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        if text.matches('<').count() > DEPTH_MAX {
            return None;
        }
        let inner = |start: &str| text.strip_prefix(start)?.strip_suffix('>');
        if let Some(element) = inner("list<") {
            return Some(Self(Shape::List(Box::new(Self::parse(element)?))));
        }
        if let Some(value) = inner("map<") {
            let value = value.strip_prefix("string,").unwrap_or(value);
            return Some(Self(Shape::Map(Box::new(Self::parse(value)?))));
        }
        let (name, unit) = text.split_at(text.find('(').unwrap_or(text.len()));
        let encoding = match unit {
            "" => Some(Encoding::Plain),
            "(s)" => Some(Encoding::SECONDS),
            "(ms)" => Some(Encoding::Millis),
            "(us)" => Some(Encoding::Micros),
            "(ns)" => Some(Encoding::Nanos),
            _ => None,
        };
        Some(match &*text {
            _ if name == "time" => Self(Shape::Primitive(ColumnType::Timestamptz, encoding?)),
            _ if name == "timestamp" => Self(Shape::Primitive(ColumnType::Timestamp, encoding?)),
            "text" => Self::plain(ColumnType::String),
            name if name.starts_with("fixed") => return None,
            name => Self::plain(ColumnType::primitive(name)?),
        })
    }

    /// The types that a Schema Registry schema declares.
    pub fn of_schema(schema: &Schema) -> Self {
        match schema {
            Schema::Avro(schema) => of_avro(schema, schema.root(), 0, &mut { AVRO_TYPES_MAX }),
            Schema::Json(schema) => {
                of_json_schema(&serde_json::from_str(&schema.canonical()).unwrap_or_default(), 0)
            }
            // Types inferred from the decoded JSON are already right.
            Schema::Protobuf(_) => Self::plain(ColumnType::Unknown),
        }
    }

    /// Builds the type hints for the Debezium change events of a PostgreSQL table with these
    /// `columns`. Arrays get a hint, because an empty one does not show its type. So do
    /// `numeric(P,S)` columns; an unconstrained `numeric` can exceed every Iceberg decimal.
    /// Dates and timestamps get one if `has_times`, and are otherwise stored as their JSON values.
    pub fn of_change_events(columns: &[Column], has_times: bool) -> Self {
        let field = |column: &Column| {
            if let Some(name) = column.of.debezium_time_name().filter(|_| has_times) {
                return Some((column.name.clone(), Arc::new(of_connect_name(name, false)?)));
            }
            // PostgreSQL's 24:00:00 does not fit Iceberg's `time`.
            if column.of.is_temporal() && column.of.debezium_time_name().is_none() {
                return Some((column.name.clone(), Arc::new(Self::plain(ColumnType::Long))));
            }
            if let Some(element) = column.of.array_element() {
                let element = Self::plain(match element {
                    ArrayElement::Boolean => ColumnType::Boolean,
                    ArrayElement::Integer => ColumnType::Long,
                    ArrayElement::Float => ColumnType::Double,
                    ArrayElement::Text => ColumnType::String,
                });
                return Some((column.name.clone(), Arc::new(Self(Shape::List(Box::new(element))))));
            }
            let (precision, scale) = column.of.precision_and_scale()?;
            let kind = ColumnType::decimal(precision, scale)?;
            Some((column.name.clone(), Arc::new(Self::plain(kind))))
        };
        let row = Self(Shape::Struct(columns.iter().filter_map(field).collect()));
        Self(Shape::Struct(vec![("after".to_owned(), Arc::new(row))]))
    }

    /// The types that the `schema` of Kafka Connect's `JsonConverter` declares. The JSON parser's
    /// depth limit bounds the recursion.
    pub(crate) fn of_connect(schema: &Value) -> Self {
        if let Some(LogicalType::Decimal(scale)) = LogicalType::of_connect(schema) {
            let precision = schema["parameters"]["connect.decimal.precision"].as_str();
            return binary_decimal(precision.and_then(|it| it.parse().ok()), scale, false);
        }
        let name = schema["name"].as_str().unwrap_or_default();
        if let Some(hint) = of_connect_name(name, false) {
            return hint;
        }
        Self::plain(match schema["type"].as_str().unwrap_or_default() {
            "boolean" => ColumnType::Boolean,
            "int8" | "int16" | "int32" => ColumnType::Int,
            "int64" => ColumnType::Long,
            "float" => ColumnType::Float,
            "double" => ColumnType::Double,
            "string" => ColumnType::String,
            "bytes" => ColumnType::Binary,
            "array" => return Self(Shape::List(Box::new(Self::of_connect(&schema["items"])))),
            "map" if schema["keys"]["type"] == "string" => {
                return Self(Shape::Map(Box::new(Self::of_connect(&schema["values"]))));
            }
            "struct" => {
                let field = |field: &Value| {
                    Some((field["field"].as_str()?.to_owned(), Arc::new(Self::of_connect(field))))
                };
                let fields = schema["fields"].as_array().into_iter().flatten();
                return Self(Shape::Struct(fields.filter_map(field).collect()));
            }
            _ => ColumnType::Unknown,
        })
    }

    /// Returns the declared type of the field `name`, if this is a struct type with such a field.
    pub(crate) fn field(&self, name: &str) -> Option<&Arc<Self>> {
        let (fields, others) = match &self.0 {
            Shape::Struct(fields) => (fields, None),
            Shape::Inferred(fields, others) => {
                (fields, Some(others).filter(|it| ***it != Self::default()))
            }
            _ => return None,
        };
        fields.iter().find(|(known, _)| known == name).map(|(_, hint)| hint).or(others)
    }

    /// The declared type of a struct's field, a list's elements or a map's values.
    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.shared_child(name).map(|hint| hint.select(&name))
    }

    /// The type of a list's item at `index`.
    pub(crate) fn item(&self, index: usize) -> Option<&Self> {
        self.shared_child("").map(|hint| hint.select(&index))
    }

    fn shared_child(&self, name: &str) -> Option<&Self> {
        match &self.0 {
            Shape::List(inner) | Shape::Map(inner) => Some(inner),
            Shape::JsonText(inner) => inner.shared_child(name),
            _ => self.field(name).map(Arc::as_ref),
        }
    }

    fn select(&self, key: &dyn ToString) -> &Self {
        match &self.0 {
            Shape::Varying(listed, others) => listed.get(&key.to_string()).unwrap_or(others),
            _ => self,
        }
    }

    pub(crate) fn encoding(&self) -> Encoding {
        match self.0 {
            Shape::Primitive(_, encoding) => encoding,
            _ => Encoding::Plain,
        }
    }

    /// Whether a count starts at midnight instead of the epoch. `None` if no unit is known.
    pub(crate) fn is_time_of_day(&self) -> Option<bool> {
        match &self.0 {
            Shape::Primitive(_, Encoding::Count { is_time_of_day, .. }) => Some(*is_time_of_day),
            Shape::Primitive(kind, Encoding::Millis | Encoding::Micros | Encoding::Nanos) => {
                Some(*kind == ColumnType::Time)
            }
            _ => None,
        }
    }

    pub(crate) fn is_decimal_digits(&self) -> bool {
        matches!(self.0, Shape::Primitive(ColumnType::Decimal(..), Encoding::Plain))
    }

    pub(crate) fn is_double(&self) -> bool {
        matches!(self.0, Shape::Primitive(ColumnType::Double, _))
    }

    /// Converts this declared type to an Iceberg column type. Nested fields have no field IDs yet.
    pub(crate) fn column_type(&self) -> ColumnType {
        self.nested_type(0)
    }

    /// Returns the Iceberg type for a field of this declared type that is nested `depth` levels
    /// deep. Structs, lists and maps that are nested too deeply become strings.
    pub(crate) fn nested_type(&self, depth: usize) -> ColumnType {
        match &self.0 {
            Shape::Primitive(kind, _) => kind.clone(),
            Shape::Inferred(..) => ColumnType::Unknown,
            Shape::Varying(listed, others) => {
                listed.values().next().unwrap_or(others).nested_type(depth)
            }
            Shape::JsonText(_) => ColumnType::String,
            _ if depth >= DEPTH_MAX => ColumnType::String,
            Shape::List(element) => ColumnType::list(element.nested_type(depth + 1)),
            Shape::Map(value) => ColumnType::map(value.nested_type(depth + 1)),
            Shape::Struct(hints) => {
                let mut fields = Vec::new();
                for (name, hint) in hints {
                    if is_free(&fields, name) {
                        fields.push(Field::new(name, hint.nested_type(depth + 1)));
                    }
                }
                ColumnType::Struct(fields)
            }
        }
    }

    /// Replaces each binary decimal in `value` with a JSON number.
    pub(crate) fn decode_decimals(&self, value: &mut Value) {
        if let Encoding::Decimal { scale, is_latin1 } = self.encoding() {
            let number = || {
                let (text, scale) = match scale {
                    Some(scale) => (value.as_str()?, scale),
                    None => (value["value"].as_str()?, value["scale"].as_i64()?),
                };
                let bytes = if is_latin1 { latin1(text) } else { base64::decode(text) }?;
                decimal::text_of_bytes(&bytes, scale)?.parse().ok()
            };
            if let Some(number) = number() {
                *value = Value::Number(number);
            }
            return;
        }
        match (&self.0, value) {
            (Shape::List(element), Value::Array(items)) => {
                items.iter_mut().for_each(|item| element.decode_decimals(item));
            }
            (_, Value::Object(fields)) => {
                for (name, value) in fields {
                    if let Some(hint) = self.child(name) {
                        hint.decode_decimals(value);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Returns the type hint for a decimal that is encoded as bytes. Its column is a string if the
/// precision exceeds that of an Iceberg decimal.
fn binary_decimal(precision: Option<i64>, scale: i64, is_latin1: bool) -> TypeHint {
    let kind = ColumnType::decimal(precision.unwrap_or(PRECISION_MAX.into()), scale);
    let encoding = Encoding::Decimal { scale: Some(scale), is_latin1 };
    TypeHint(Shape::Primitive(kind.unwrap_or(ColumnType::String), encoding))
}

/// Maps the name of a Kafka Connect or Debezium logical type, such as `io.debezium.time.MicroTime`,
/// to its Iceberg type and JSON encoding.
fn of_connect_name(name: &str, is_latin1: bool) -> Option<TypeHint> {
    if name == "io.debezium.time.ZonedTimestamp" {
        return Some(TypeHint::plain(ColumnType::Timestamptz));
    }
    match LogicalType::of_connect_name(name)? {
        // Its column is a plain `long`.
        LogicalType::LocalTimestamp(TimeUnit::Nanos) => None,
        logical => of_logical(logical, None, is_latin1),
    }
}

/// The Iceberg type and JSON encoding of a logical type. `precision` is that of a decimal.
fn of_logical(logical: LogicalType, precision: Option<i64>, is_latin1: bool) -> Option<TypeHint> {
    let counted = |unit: TimeUnit| match unit {
        TimeUnit::Millis => Encoding::Millis,
        TimeUnit::Micros => Encoding::Micros,
        TimeUnit::Nanos => Encoding::Nanos,
    };
    let (kind, encoding) = match logical {
        LogicalType::Date => (ColumnType::Date, Encoding::DAYS),
        LogicalType::Time(TimeUnit::Nanos) => return None,
        LogicalType::Time(unit) => (ColumnType::Time, counted(unit)),
        LogicalType::Timestamp(unit) => (ColumnType::Timestamptz, counted(unit)),
        LogicalType::LocalTimestamp(TimeUnit::Nanos) => (ColumnType::Long, Encoding::Nanos),
        LogicalType::LocalTimestamp(unit) => (ColumnType::Timestamp, counted(unit)),
        LogicalType::Decimal(scale) => return Some(binary_decimal(precision, scale, is_latin1)),
        LogicalType::VariableScaleDecimal => {
            (ColumnType::String, Encoding::Decimal { scale: None, is_latin1 })
        }
        LogicalType::Bytes => (ColumnType::Binary, Encoding::Latin1),
    };
    Some(TypeHint(Shape::Primitive(kind, encoding)))
}

fn of_avro(schema: &AvroSchema, id: TypeId, depth: usize, budget: &mut usize) -> TypeHint {
    if depth > DEPTH_MAX || *budget == 0 {
        return TypeHint::plain(ColumnType::String);
    }
    *budget -= 1;
    let found = schema.get(id);
    let name = found.properties.get("connect.name").and_then(Json::as_str).unwrap_or_default();
    let precision = found.properties.get("precision").and_then(Json::as_i64);
    let logical = || of_logical(found.logical_type()?, precision, true);
    if let Some(hint) = of_connect_name(name, true).or_else(logical) {
        return hint;
    }

    TypeHint::plain(match &found.kind {
        Avro::Null => ColumnType::Unknown,
        Avro::Boolean => ColumnType::Boolean,
        Avro::Int => ColumnType::Int,
        Avro::Long => ColumnType::Long,
        Avro::Float => ColumnType::Float,
        Avro::Double => ColumnType::Double,
        Avro::Bytes | Avro::Fixed(..) => ColumnType::Binary,
        Avro::String | Avro::Enum(..) => ColumnType::String,
        Avro::Array(items) => {
            return TypeHint(Shape::List(Box::new(of_avro(schema, *items, depth + 1, budget))));
        }
        Avro::Map(values) => {
            return TypeHint(Shape::Map(Box::new(of_avro(schema, *values, depth + 1, budget))));
        }
        Avro::Record(_, record) => {
            let fields = record.fields.iter().map(|field| {
                (field.name.clone(), Arc::new(of_avro(schema, field.of, depth + 1, budget)))
            });
            return TypeHint(Shape::Struct(fields.collect()));
        }
        Avro::Union(branches) => {
            let is_null = |id: &&TypeId| matches!(schema.get(**id).kind, Avro::Null);
            let mut others = branches.iter().filter(|id| !is_null(id));
            match (others.next(), others.next()) {
                (Some(only), None) => return of_avro(schema, *only, depth, budget),
                // A top-level union of records has different fields in each record.
                _ if depth == 0 => ColumnType::Unknown,
                _ => ColumnType::String,
            }
        }
    })
}

fn of_json_schema(schema: &Value, depth: usize) -> TypeHint {
    let inner = |schema: &Value| of_json_schema(schema, depth + 1);
    if depth > DEPTH_MAX {
        return TypeHint::plain(ColumnType::String);
    }
    if let Some(properties) = schema["properties"].as_object() {
        let fields = properties.iter().map(|(name, of)| (name.clone(), Arc::new(inner(of))));
        return TypeHint(Shape::Struct(fields.collect()));
    }
    TypeHint::plain(match schema["type"].as_str().unwrap_or_default() {
        "boolean" => ColumnType::Boolean,
        "integer" => ColumnType::Long,
        "number" => ColumnType::Double,
        "string" if schema["format"] == "date-time" => ColumnType::Timestamptz,
        "string" => ColumnType::String,
        "array" => return TypeHint(Shape::List(Box::new(inner(&schema["items"])))),
        "object" if schema["additionalProperties"].is_object() => {
            return TypeHint(Shape::Map(Box::new(inner(&schema["additionalProperties"]))));
        }
        _ => ColumnType::Unknown,
    })
}

#[cfg(test)]
mod tests {
    use keld_schemas::Format;

    use super::*;

    #[test]
    fn schemas_declare_column_types() {
        let avro = r#"{"type":"record","name":"a","fields":[
            {"name":"total","type":["null","double"]}, {"name":"n","type":"long"},
            {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
            {"name":"tags","type":{"type":"array","items":"string"}}]}"#;
        let json = r#"{"type":"object","properties":{"total":{"type":"number"},"n":{"type":"integer"},
            "at":{"type":"string","format":"date-time"},"tags":{"type":"array","items":{"type":"string"}}}}"#;
        for (format, text) in [(Format::Avro, avro), (Format::Json, json)] {
            let hint = TypeHint::of_schema(&Schema::parse(format, text, &[]).expect("a schema"));
            let field = |name: &str| hint.field(name).expect("a field");
            let types = ["at", "n", "tags", "total"].map(|it| field(it).column_type().to_string());
            assert_eq!(types, ["timestamptz", "long", "list<string>", "double"], "{format}");
            let unit = if format == Format::Avro { Encoding::Millis } else { Encoding::Plain };
            assert_eq!(field("at").encoding(), unit, "{format}");
        }
    }

    #[test]
    fn the_setting_accepts_only_valid_types() {
        let parse = |text: &str| TypeHint::parse(text).map(|hint| hint.column_type().to_string());
        assert_eq!(parse("TIME").as_deref(), Some("timestamptz"));
        assert_eq!(
            parse("map<list<decimal(9,2)>>").as_deref(),
            Some("map<string, list<decimal(9, 2)>>")
        );
        for wrong in ["", "decimal", "decimal(39,2)", "decimal(2,3)", "list<>", "list<long"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
