//! Serializes values in the Schema Registry wire format: a zero byte, a four-byte schema id, then
//! the data.

mod avro_units;
mod first_units;
mod json_decimals;
mod protobuf_bytes;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use keld_filter::read_json;
use keld_schemas::avro::AvroSchema;
use keld_schemas::change_event::leading_wrapper_parts;
use keld_schemas::json::{Json, JsonError};
use keld_schemas::protobuf::PathStep;
use keld_schemas::{Leaf, Schema, TypeTree};
use serde_json::{Map, Value};

pub use self::avro_units::StringInput;
use self::avro_units::{UnitConverter, has_doubtful_count};
pub use self::first_units::FirstUnits;
use self::protobuf_bytes::BytesConverter;
use crate::avro_paths::{ITEMS, child_type, record_of};
use crate::change_event::is_keld_source;
use crate::csv_cells::{self, CellConverter};
use crate::error::RecordError;
use crate::pipe_record::{DecimalMark, Item, Payload};

/// A schema with its Schema Registry id.
#[derive(Clone, Debug)]
pub struct RegisteredSchema {
    /// The schema id, which consumers use to fetch the schema.
    pub id: i32,
    /// The parsed schema.
    pub schema: Arc<Schema>,
    /// The document of a JSON Schema, parsed when the first record needs its types.
    document: OnceLock<Value>,
    /// The declared types, built when the first record needs them.
    types: OnceLock<TypeTree>,
    /// Built when the first CSV row needs it.
    cells: OnceLock<CellConverter>,
    /// Whether this is an Avro schema with a decimal, which also takes numbers and numerals.
    has_decimals: bool,
    /// Whether this is an Avro schema with a date or a time.
    has_times: bool,
    /// Whether this is an Avro schema that [takes plain JSON](takes_plain_json).
    is_plain: bool,
    strings: StringInput,
    first_units: FirstUnits,
}

impl RegisteredSchema {
    /// The schema that is registered with `id`.
    pub fn new(id: i32, schema: Arc<Schema>) -> Self {
        let has_decimals =
            matches!(&*schema, Schema::Avro(avro) if avro.has_leaf(Leaf::is_binary_decimal));
        let has_times =
            matches!(&*schema, Schema::Avro(avro) if avro.has_leaf(|it| it.unit().is_some()));
        let is_plain = matches!(&*schema, Schema::Avro(avro) if takes_plain_json(avro));
        Self {
            id,
            schema,
            document: OnceLock::new(),
            types: OnceLock::new(),
            cells: OnceLock::new(),
            has_decimals,
            has_times,
            is_plain,
            strings: StringInput::Unstated,
            first_units: FirstUnits::default(),
        }
    }

    /// States the meaning of strings without a type.
    #[must_use]
    pub fn with_strings(self, strings: StringInput) -> Self {
        Self { strings, ..self }
    }

    /// Continues with the units that earlier values have given the plain number fields.
    #[must_use]
    pub fn with_first_units(self, first_units: FirstUnits) -> Self {
        Self { first_units, ..self }
    }

    /// Whether this is an Avro schema.
    pub fn is_avro(&self) -> bool {
        matches!(*self.schema, Schema::Avro(_))
    }

    /// Serializes the JSON value of `item`. The cells of a CSV row first get the types of their
    /// fields. Fails if the value does not match the schema.
    pub fn serialize(&self, item: &Item) -> Result<Bytes, RecordError> {
        // A time in another representation is always refused, so other records need no search for one.
        self.encode(item, false).or_else(|error| match *self.schema {
            Schema::Avro(_) | Schema::Protobuf(_) => self.encode(item, true),
            _ => Err(error),
        })
    }

    /// Like [`Self::serialize`], for JSON `text` without types that the caller has parsed as `value`.
    /// The text is parsed again only if it may need a conversion.
    pub fn serialize_parsed(&self, text: &str, value: &Json) -> Result<Bytes, RecordError> {
        if let Schema::Avro(schema) = &*self.schema
            && self.is_plain
        {
            let may_convert = self.has_times
                && (has_nanos(value) || has_doubtful_count(schema, schema.root(), value));
            if !may_convert && let Ok(data) = self.write(value, None) {
                return Ok(data);
            }
        }

        self.serialize(&Item { value: Payload::Bytes(text.to_owned().into()), ..Item::default() })
    }

    /// Whether the schema declares the field `name` in the record at the path `parent`.
    pub(crate) fn has_field(&self, parent: &[String], name: &str) -> bool {
        let mut path = parent.iter().map(String::as_str).chain([name]);
        match &*self.schema {
            Schema::Avro(schema) => {
                path.try_fold(schema.root(), |id, name| child_type(schema, id, name)).is_some()
            }
            Schema::Json(_) => {
                let root = self.document();
                let top = json_decimals::expanded(root, vec![root]);
                !path.fold(top, |at, name| json_decimals::children(root, &at, name)).is_empty()
            }
            Schema::Protobuf(schema) => {
                let steps = parent.iter().map(|name| match name.as_str() {
                    ITEMS => PathStep::Items,
                    key => PathStep::Key(key),
                });
                schema.has_field(&steps.collect::<Vec<_>>(), name)
            }
        }
    }

    /// Whether the schema is Avro, and has a default for the field `name` at the path `parent`.
    pub(crate) fn has_default(&self, parent: &[String], name: &str) -> bool {
        let Schema::Avro(schema) = &*self.schema else { return false };
        let record = parent.iter().try_fold(schema.root(), |id, name| child_type(schema, id, name));
        let field = record.and_then(|id| record_of(schema, id)?.find_field(name, 0));
        field.is_some_and(|(_, field)| field.default.is_some())
    }

    /// The document of a JSON Schema, or else null.
    fn document(&self) -> &Value {
        self.document.get_or_init(|| match &*self.schema {
            Schema::Json(schema) => serde_json::from_str(&schema.canonical()).unwrap_or_default(),
            _ => Value::Null,
        })
    }

    /// With `converts_times`, a time is also converted between a count, text and a `Timestamp`.
    fn encode(&self, item: &Item, converts_times: bool) -> Result<Bytes, RecordError> {
        let not_json = |error: JsonError| RecordError::NotJson(error.to_string());
        let is_json = matches!(*self.schema, Schema::Json(_));
        let text = match self.prepared(item, converts_times)? {
            Some(value) if is_json => value.to_string().into(),
            Some(value) => return self.write(&into_json(value).map_err(not_json)?, None),
            None => item.text(),
        };
        let value = Json::parse(&text).map_err(not_json)?;

        if let Schema::Avro(schema) = &*self.schema
            && self.has_times
            && !converts_times
            && !item.types.has_leaves()
            && has_doubtful_count(schema, schema.root(), &value)
        {
            return self.encode(item, true);
        }

        // `write_data` would round long decimals to doubles.
        self.write(&value, is_json.then_some(&*text))
    }

    /// Encodes `value`, or only validates it if its `text` is to be written.
    fn write(&self, value: &Json, text: Option<&str>) -> Result<Bytes, RecordError> {
        let data = self.schema.write_data(value);
        let data =
            data.map_err(|error| RecordError::Schema { id: self.id, reason: error.to_string() })?;
        let data = text.map_or(&data[..], str::as_bytes);
        Ok([&[0], &self.id.to_be_bytes()[..], data].concat().into())
    }

    /// The value of `item` with the types, scales and units of the schema, or `None` if it needs no
    /// conversion.
    fn prepared(&self, item: &Item, converts_times: bool) -> Result<Option<Value>, RecordError> {
        let has_same_types =
            matches!(&*self.schema, Schema::Avro(it) if it.shared_types() == Some(&item.types));
        let may_differ =
            self.has_decimals || item.types.has_leaves() || self.strings == StringInput::Readable;
        let has_time_cells = self.has_times && item.untyped.is_some();
        let converts = converts_times
            || item.has_lost_types
            || has_time_cells
            || (may_differ && !has_same_types);
        let value = match (item.untyped, &item.value) {
            (Some(mark), Payload::Json(Value::Object(cells))) => Some(self.typed(cells, mark)?),
            (_, Payload::Json(value)) if converts => Some(value.clone()),
            (_, Payload::Bytes(bytes)) if converts => read_json(bytes).ok(),
            _ => None,
        };
        let Some(mut value) = value else { return Ok(None) };

        let is_event =
            item.types == TypeTree::Unknown && value.get("source").is_some_and(is_keld_source);
        let types = if is_event { &TypeTree::Plain } else { &item.types };

        let refused = |reason| RecordError::Schema { id: self.id, reason };
        if !types.is_uniform() {
            let applied =
                self.first_units.apply(&mut value, types, self.types(), &mut String::new());
            applied.map_err(refused)?;
        }

        match &*self.schema {
            Schema::Avro(schema) if converts => {
                let strings =
                    if item.uses_logical_types { StringInput::Numerals } else { self.strings };
                let converter = UnitConverter {
                    schema,
                    strings,
                    checks_counts: self.strings == StringInput::Unstated,
                    has_lost_types: item.has_lost_types,
                    has_local_times: item.has_local_times,
                    converts_times,
                };
                converter.convert(schema.root(), "", &mut value, types).map_err(refused)?;
            }
            Schema::Protobuf(schema) if converts => {
                BytesConverter { schema, converts_times }.convert(&mut value, types, &|root| root);
            }
            // Kafka Connect's wrapper declares the form of its own decimals.
            Schema::Json(_) if converts && leading_wrapper_parts(&value).is_none() => {
                let root = self.document();
                let top = json_decimals::expanded(root, vec![root]);
                json_decimals::convert(root, &top, types, &mut value);
            }
            _ => {}
        }
        Ok(Some(value))
    }

    fn types(&self) -> &TypeTree {
        self.types.get_or_init(|| self.schema.types(&[0]))
    }

    fn typed(&self, cells: &Map<String, Value>, mark: DecimalMark) -> Result<Value, RecordError> {
        let converter = self.cells.get_or_init(|| CellConverter::new(self.types()));
        let mut fields = Map::with_capacity(cells.len());
        for (name, cell) in cells {
            let value = match cell {
                Value::String(_) | Value::Null => {
                    let text = cell.as_str().unwrap_or_default();
                    let value = converter
                        .convert(text, name, mark)
                        .map_err(|reason| RecordError::Cell { column: name.clone(), reason })?;
                    value.and_then(|it| self.restricted(name, it))
                }
                computed => Some(computed.clone()),
            };
            fields.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(fields.into())
    }

    /// Applies the enum of the field `name`, which its [`TypeTree`] does not show, to a converted
    /// `cell`. Returns `None` for an empty cell that the field cannot hold.
    fn restricted(&self, name: &str, cell: Value) -> Option<Value> {
        match (&*self.schema, cell.as_str()) {
            (Schema::Avro(schema), Some("")) if !csv_cells::holds_empty_text(schema, name) => None,
            (Schema::Json(_), Some(text)) => {
                let root = self.document();
                let top = json_decimals::expanded(root, vec![root]);
                csv_cells::listed_value(text, &json_decimals::children(root, &top, name))
            }
            _ => Some(cell),
        }
    }
}

/// Whether [`UnitConverter`] changes and refuses nothing in untyped JSON for `schema`, apart from
/// times that are not likely counts. Bytes and decimals have several forms, and the branches of a
/// union can differ in their units.
fn takes_plain_json(schema: &AvroSchema) -> bool {
    let has_other_than_times = schema.has_leaf(|it| it.unit().is_none());
    let may_be_ambiguous = schema.has_logical_types() && schema.has_alternatives();
    !has_other_than_times && !may_be_ambiguous
}

/// Whether `value` may have a timestamp with the fields `seconds` and `nanos`. The JSON parser's depth
/// limit bounds the recursion.
fn has_nanos(value: &Json) -> bool {
    match value {
        Json::Array(items) => items.iter().any(has_nanos),
        Json::Object(fields) => fields.iter().any(|(name, it)| name == "nanos" || has_nanos(it)),
        _ => false,
    }
}

/// The encoders' form of `value`. The JSON parser's depth limit bounds the recursion.
fn into_json(value: Value) -> Result<Json, JsonError> {
    Ok(match value {
        Value::Null => Json::Null,
        Value::Bool(value) => Json::Bool(value),
        Value::Number(number) => Json::parse(number.as_str())?,
        Value::String(text) => Json::String(text),
        Value::Array(items) => {
            Json::Array(items.into_iter().map(into_json).collect::<Result<_, _>>()?)
        }
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, it)| Ok((name, into_json(it)?)));
            Json::Object(fields.collect::<Result<_, JsonError>>()?)
        }
    })
}

#[cfg(test)]
mod conversion_tests;

#[cfg(test)]
mod tests {
    use keld_schemas::Format;

    use super::*;

    /// Serializes a CSV row, and returns the record as a consumer decodes it.
    fn typed(format: Format, schema: &str, row: &str, mark: DecimalMark) -> Result<String, String> {
        let schema = Arc::new(Schema::parse(format, schema, &[]).expect("a schema"));
        let row = Item::new(serde_json::from_str(row).expect("JSON"), 0);
        let row = Item { untyped: Some(mark), ..row };
        let bytes = RegisteredSchema::new(1, Arc::clone(&schema)).serialize(&row)?;
        Ok(match format {
            Format::Json => String::from_utf8_lossy(&bytes[5..]).into_owned(),
            _ => schema.read_data(&bytes[5..]).expect("readable").to_text(),
        })
    }

    #[test]
    fn cells_get_the_types_of_an_avro_schema() {
        let cell = |field_type: &str, cell: &str, mark| {
            let schema = format!(
                r#"{{"type":"record","name":"R","fields":[{{"name":"a","type":{field_type}}}]}}"#
            );
            typed(Format::Avro, &schema, &format!(r#"{{"a":"{cell}"}}"#), mark)
        };
        let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
        let time = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
        for (field_type, text, expected) in [
            (r#""string""#, "007", r#""007""#),
            (r#""long""#, " 9007199254740993", "9007199254740993"),
            (r#"["null","double"]"#, "", "null"),
            (r#"["null","double"]"#, "19.99", "19.99"),
            (r#"["null","double"]"#, "#N/A", "null"),
            (r#"["null","string"]"#, "NA", r#""NA""#),
            (r#""double""#, "-Infinity", r#""-inf""#),
            (r#""boolean""#, "TRUE", "true"),
            (r#"{"type":"int","logicalType":"date"}"#, "9999-12-31", "2932896"),
            (time, "1970-01-01T01:00:01+01:00", "1000"),
            (time, "1969-12-31T23:59:59.877000Z", "-123"),
            (decimal, "0.65", r#""A""#),
            (r#"{"type":"array","items":"int"}"#, "[1]", "[1]"),
        ] {
            let found = cell(field_type, text, DecimalMark::Point);
            assert_eq!(found, Ok(format!(r#"{{"a":{expected}}}"#)), "{field_type}");
        }
        assert_eq!(cell(r#""double""#, "1,5", DecimalMark::Comma).as_deref(), Ok(r#"{"a":1.5}"#));
        for (field_type, text, mark, reason) in [
            (r#""double""#, "1,5", DecimalMark::Point, "column a: `1,5` is not a number"),
            (r#""double""#, "1.500", DecimalMark::Comma, "such as 1234,5"),
            (r#""long""#, "1.2E+17", DecimalMark::Point, "is not an integer"),
            (r#""long""#, "", DecimalMark::Point, "has no default"),
            (decimal, "0.655", DecimalMark::Point, "at most 2 decimal places"),
            (time, "2026-01-01 10:00", DecimalMark::Point, "a time with a zone"),
            (time, "2026-01-01T10:00:05.123999Z", DecimalMark::Point, "at most 3 decimal places"),
        ] {
            let error = cell(field_type, text, mark).expect_err(text);
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn cells_fit_an_enum_and_a_fixed_uuid() {
        let schema = r#"{"type":"record","name":"R","fields":[
            {"name":"a","type":{"type":"enum","name":"E","symbols":["A","B"]},"default":"B"},
            {"name":"b","type":"string","default":"x"},
            {"name":"c","type":{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}}]}"#;
        let row = r#"{"a":"","b":"","c":"61626364-6566-6768-696a-6b6c6d6e6f70"}"#;
        let found = typed(Format::Avro, schema, row, DecimalMark::Point);
        assert_eq!(found.as_deref(), Ok(r#"{"a":"B","b":"","c":"abcdefghijklmnop"}"#));

        let schema = r#"{"properties":{"a":{"enum":[1,2]},"b":{"enum":[1,"1"]},"c":{"enum":[1]}}}"#;
        let found = typed(Format::Json, schema, r#"{"a":"1","b":"1","c":""}"#, DecimalMark::Point);
        assert_eq!(found.as_deref(), Ok(r#"{"a":1,"b":"1"}"#));
        assert!(typed(Format::Json, schema, r#"{"a":"3"}"#, DecimalMark::Point).is_err());
    }

    #[test]
    fn a_column_may_have_the_json_name_of_a_protobuf_field() {
        let schema = r#"syntax = "proto3"; message R { bool is_paid = 1; double unit_price = 2; }"#;
        let row = r#"{"unitPrice":"1,5","is_paid":"TRUE"}"#;
        let found = typed(Format::Protobuf, schema, row, DecimalMark::Comma);
        assert_eq!(found.as_deref(), Ok(r#"{"unit_price":1.5,"is_paid":true}"#));
    }

    #[test]
    fn cells_get_the_types_of_json_and_protobuf_schemas() {
        let row = r#"{"id":"007","n":"0.12345678901234567890","ok":"false","count":""}"#;
        let schema = r##"{"properties":{"id":{"type":"string"},"n":{"$ref":"#/definitions/n"},
            "ok":{"type":["null","boolean"]},"count":{"type":"integer"}},
            "definitions":{"n":{"type":"number"}}}"##;
        let found = typed(Format::Json, schema, row, DecimalMark::Point);
        assert_eq!(found.as_deref(), Ok(r#"{"id":"007","n":0.12345678901234567890,"ok":false}"#));
        let schema = r#"syntax = "proto3";
            message R { string id = 1; double n = 2; bool ok = 3; int32 count = 4; }"#;
        let row = r#"{"id":"007","n":"1,5","ok":"TRUE","count":"12"}"#;
        let found = typed(Format::Protobuf, schema, row, DecimalMark::Comma);
        assert_eq!(found.as_deref(), Ok(r#"{"id":"007","n":1.5,"ok":true,"count":12}"#));
    }
}
