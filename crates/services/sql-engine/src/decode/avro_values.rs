//! Applies Avro's logical types, defaults and aliases to decoded values.

use datafusion::arrow::datatypes::{Decimal256Type, DecimalType as _, i256};
use datafusion::arrow::temporal_conversions::{date32_to_datetime, timestamp_us_to_datetime};
use keld_schemas::avro::{AvroSchema, Field, Kind, Named, TypeId};
use keld_schemas::json::Json;
use keld_types::base64;

use crate::types::from_schema::{integer_property, logical_type};

/// The most values in one default. The defaults of nested records can refer to each other.
const DEFAULT_VALUES_MAX: usize = 1000;

/// Unwraps unions and applies logical types to a value in Avro's JSON encoding.
pub(super) fn avro(schema: &AvroSchema, id: TypeId, value: Json) -> Json {
    let described = schema.get(id);
    match (&described.kind, value) {
        (Kind::Union(branches), Json::Object(mut named)) => {
            let Some((name, value)) = named.pop() else { return Json::Null };
            let is_named = |kind: &Kind| match kind.named() {
                Some(named) => named.name.full() == name,
                None => kind.word() == name,
            };
            match branches.iter().find(|branch| is_named(&schema.get(**branch).kind)) {
                Some(branch) => avro(schema, *branch, value),
                None => value,
            }
        }
        (Kind::Record(_, record), Json::Object(fields)) => {
            let fields = fields.into_iter().zip(&record.fields);
            Json::Object(
                fields.map(|((name, value), it)| (name, avro(schema, it.of, value))).collect(),
            )
        }
        (Kind::Array(item), Json::Array(items)) => {
            Json::Array(items.into_iter().map(|value| avro(schema, *item, value)).collect())
        }
        (Kind::Map(item), Json::Object(entries)) => Json::Object(
            entries.into_iter().map(|(key, value)| (key, avro(schema, *item, value))).collect(),
        ),
        (Kind::Bytes | Kind::Fixed(..), Json::String(characters)) => {
            let bytes: Vec<u8> = characters.chars().map(|it| it as u8).collect();
            let scale = i8::try_from(integer_property(described, "scale")).ok();
            let number = scale.filter(|_| logical_type(described) == "decimal");
            number
                .and_then(|scale| decimal(&bytes, scale))
                .unwrap_or_else(|| Json::String(base64::encode(&bytes)))
        }
        (Kind::Int | Kind::Long, value) => {
            value.as_i64().and_then(|number| time(logical_type(described), number)).unwrap_or(value)
        }
        (_, value) => value,
    }
}

/// A decimal from its unscaled value in big-endian two's complement.
pub(super) fn decimal(bytes: &[u8], scale: i8) -> Option<Json> {
    let mut extended = [if *bytes.first()? >= 0x80 { 0xff } else { 0 }; 32];
    extended[32_usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    let precision = Decimal256Type::MAX_PRECISION;
    // This variant holds the text of a number, which is written unchanged.
    Some(Json::Integer(Decimal256Type::format_decimal(
        i256::from_be_bytes(extended),
        precision,
        scale,
    )))
}

pub(super) fn time(logical_type: &str, number: i64) -> Option<Json> {
    let micros = match logical_type.trim_start_matches("local-") {
        "date" => {
            return Some(Json::String(
                date32_to_datetime(number.try_into().ok()?)?.date().to_string(),
            ));
        }
        "timestamp-millis" => number.checked_mul(1000)?,
        "timestamp-micros" => number,
        "timestamp-nanos" => number.div_euclid(1000),
        _ => return None,
    };
    Some(Json::String(timestamp_us_to_datetime(micros)?.and_utc().to_rfc3339()))
}

/// Adds to a result of [`avro`] the fields that `reader` has and `writer` lacks: from an alias, or
/// else from their default. The writer's own fields stay, because they are columns too.
pub(super) fn complete(writer: &AvroSchema, reader: &AvroSchema, value: &mut Json) {
    Resolution { writer, reader }.complete(writer.root(), reader.root(), value);
}

#[derive(Clone, Copy)]
struct Resolution<'s> {
    writer: &'s AvroSchema,
    reader: &'s AvroSchema,
}

/// The branches of a union, or else the type itself.
fn branches(schema: &AvroSchema, id: TypeId) -> Vec<&Kind> {
    match &schema.get(id).kind {
        Kind::Union(branches) => branches.iter().map(|branch| &schema.get(*branch).kind).collect(),
        kind => vec![kind],
    }
}

/// Whether a value of `kind` can have been decoded to `value`, which is an array or an object.
fn describes(kind: &Kind, value: &Json) -> bool {
    match (kind, value) {
        (Kind::Array(_), Json::Array(_)) | (Kind::Map(_), Json::Object(_)) => true,
        (Kind::Record(_, record), Json::Object(fields)) => {
            fields.keys().eq(record.fields.iter().map(|field| &field.name))
        }
        _ => false,
    }
}

/// A view's reader is older than later records, so the aliases of both sides count.
fn is_same_record(written: &Named, read: &Named) -> bool {
    let has_name = |of: &Named, other: &Named| {
        of.aliases.iter().chain([&of.name]).any(|name| name.name == other.name.name)
    };
    has_name(written, read) || has_name(read, written)
}

impl Resolution<'_> {
    fn complete(self, written: TypeId, read: TypeId, value: &mut Json) {
        if !matches!(value, Json::Array(_) | Json::Object(_)) {
            return;
        }
        let mut candidates = branches(self.writer, written).into_iter();
        let Some(written) = candidates.find(|kind| describes(kind, value)) else { return };

        for read in branches(self.reader, read) {
            match (written, read, &mut *value) {
                (Kind::Array(written), Kind::Array(read), Json::Array(items)) => {
                    items.iter_mut().for_each(|item| self.complete(*written, *read, item));
                }
                (Kind::Map(written), Kind::Map(read), Json::Object(entries)) => {
                    entries.values_mut().for_each(|item| self.complete(*written, *read, item));
                }
                (Kind::Record(one, written), Kind::Record(other, read), Json::Object(fields))
                    if is_same_record(one, other) =>
                {
                    for field in &read.fields {
                        let found = match source_of(field, &written.fields) {
                            Some(source) => fields.get(&source.name).cloned().map(|mut value| {
                                self.complete(source.of, field.of, &mut value);
                                value
                            }),
                            None => field.default.as_ref().map(|default| {
                                self.default_value(field.of, default, &mut { DEFAULT_VALUES_MAX })
                            }),
                        };
                        fields.extend(found.map(|value| (field.name.clone(), value)));
                    }
                }
                _ => continue,
            }
            return;
        }
    }

    /// Converts a default, in which a union's value is that of its first branch, without a name.
    fn default_value(self, id: TypeId, default: &Json, budget: &mut usize) -> Json {
        if *budget == 0 {
            return Json::Null;
        }
        *budget -= 1;

        match (&self.reader.get(id).kind, default) {
            (_, Json::Null) => Json::Null,
            (Kind::Union(branches), _) => {
                let branch =
                    branches.iter().find(|it| !matches!(self.reader.get(**it).kind, Kind::Null));
                branch.map_or(Json::Null, |branch| self.default_value(*branch, default, budget))
            }
            (Kind::Array(item), Json::Array(items)) => {
                Json::Array(items.iter().map(|it| self.default_value(*item, it, budget)).collect())
            }
            (Kind::Map(item), Json::Object(entries)) => {
                let entries = entries.iter();
                let entries =
                    entries.map(|(key, it)| (key.clone(), self.default_value(*item, it, budget)));
                Json::Object(entries.collect())
            }
            (Kind::Record(_, record), Json::Object(given)) => {
                let fields = record.fields.iter().filter_map(|field| {
                    let value = given.get(&field.name).or(field.default.as_ref())?;
                    Some((field.name.clone(), self.default_value(field.of, value, budget)))
                });
                Json::Object(fields.collect())
            }
            _ => avro(self.reader, id, default.clone()),
        }
    }
}

/// The written field that supplies the reader's `field`.
fn source_of<'f>(field: &Field, written: &'f [Field]) -> Option<&'f Field> {
    let is_alias =
        |it: &&Field| field.aliases.contains(&it.name) || it.aliases.contains(&field.name);
    written.iter().find(|it| it.name == field.name).or_else(|| written.iter().find(is_alias))
}
