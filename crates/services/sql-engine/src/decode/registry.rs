//! Converts values in the Schema Registry's wire format to the JSON that the columns decode.
//!
//! Timestamps and dates become ISO 8601, decimals numbers and bytes Base64. Protobuf fields have
//! the names of the `.proto` file.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, PoisonError, RwLock};

use datafusion::arrow::datatypes::{Decimal256Type, DecimalType as _, i256};
use datafusion::arrow::temporal_conversions::{date32_to_datetime, timestamp_us_to_datetime};
use keld_client::{Client, SchemaFault, Schemas};
use keld_schemas::avro::{AvroSchema, Kind, TypeId};
use keld_schemas::json::Json;
use keld_schemas::{Schema, message_indexes};
use keld_types::base64;
use prost_reflect::MessageDescriptor;

use crate::types::from_schema::{integer_property, logical_type};
use crate::{ErrorKind, Result, SqlError};

/// The magic byte and the schema ID.
const HEADER_BYTES: usize = 5;

/// Loaded schemas by ID. Loading is asynchronous and decoding is not, so callers load first.
#[derive(Debug)]
pub struct SchemaCache {
    source: tokio::sync::Mutex<Schemas>,
    /// `None` for an ID that the registry does not know.
    loaded: RwLock<HashMap<i32, Option<Arc<Schema>>>>,
}

impl SchemaCache {
    /// Creates an empty cache.
    pub fn new(client: &Client) -> Self {
        Self { source: Schemas::new(client).into(), loaded: RwLock::default() }
    }

    /// The IDs in the wire-format headers of `data` that have not been loaded.
    pub fn missing<'d>(&self, data: impl Iterator<Item = &'d [u8]>) -> BTreeSet<i32> {
        let mut ids: BTreeSet<i32> = data.filter_map(Schemas::id_of).collect();
        let loaded = self.loaded.read().unwrap_or_else(PoisonError::into_inner);
        ids.retain(|id| !loaded.contains_key(id));
        ids
    }

    /// Loads schemas. An unknown ID is not an error until a value with it is decoded.
    pub async fn load(&self, ids: BTreeSet<i32>) -> Result<()> {
        for id in ids {
            let schema = match self.source.lock().await.schema(id.into()).await {
                Ok(schema) => Some(schema),
                Err(SchemaFault::Value(reason)) if reason == Schemas::not_known(id.into()) => None,
                Err(fault) => return Err(lookup_error(fault)),
            };
            self.loaded.write().unwrap_or_else(PoisonError::into_inner).insert(id, schema);
        }
        Ok(())
    }

    /// The latest schema of `subject`.
    pub(crate) async fn latest(&self, subject: &str) -> Result<Option<Arc<Schema>>> {
        let mut source = self.source.lock().await;
        let Some(id) = source.latest(subject).await.map_err(lookup_error)? else { return Ok(None) };
        source.schema(id).await.map(Some).map_err(lookup_error)
    }

    /// Splits `data` into its loaded schema, the Protobuf message indexes and the payload.
    pub(crate) fn split<'d>(&self, data: &'d [u8]) -> Result<WireValue<'d>, String> {
        let id = Schemas::id_of(data).ok_or("the value has no schema ID")?;
        let loaded = self.loaded.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned();
        let schema = loaded.flatten().ok_or_else(|| Schemas::not_known(id.into()))?;
        let (indexes, payload) = match &*schema {
            Schema::Protobuf(_) => message_indexes(&data[HEADER_BYTES..])
                .ok_or("the Protobuf message indexes are invalid")?,
            _ => (Vec::new(), &data[HEADER_BYTES..]),
        };
        Ok(WireValue { id, schema, indexes, payload })
    }
}

/// A value in the wire format.
pub(crate) struct WireValue<'d> {
    pub(crate) id: i32,
    pub(crate) schema: Arc<Schema>,
    pub(crate) indexes: Vec<usize>,
    pub(crate) payload: &'d [u8],
}

impl WireValue<'_> {
    pub(crate) fn to_json(&self) -> Result<Vec<u8>, String> {
        let json = match &*self.schema {
            Schema::Json(_) => return Ok(self.payload.to_vec()),
            Schema::Avro(schema) => {
                schema.read_named(self.payload).map(|json| avro(schema, schema.root(), json))
            }
            Schema::Protobuf(schema) => schema.descriptor_of(&self.indexes).and_then(|message| {
                Ok(protobuf(&message, schema.read_standard(&self.indexes, self.payload)?))
            }),
        };
        let mismatch = |error| format!("the value does not match schema {}: {error}", self.id);
        Ok(json.map_err(mismatch)?.to_text().into_bytes())
    }
}

fn lookup_error(fault: SchemaFault) -> SqlError {
    match fault {
        SchemaFault::Client(error) => error.into(),
        SchemaFault::Value(reason) => ErrorKind::Cluster.error(reason),
    }
}

/// Unwraps unions and applies logical types to a value in Avro's JSON encoding.
fn avro(schema: &AvroSchema, id: TypeId, value: Json) -> Json {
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
fn decimal(bytes: &[u8], scale: i8) -> Option<Json> {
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

fn time(logical_type: &str, number: i64) -> Option<Json> {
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

/// Renames the fields of a message in Protobuf's JSON mapping.
fn protobuf(message: &MessageDescriptor, value: Json) -> Json {
    match value {
        _ if message.full_name().starts_with("google.protobuf.") => value,
        Json::Array(items) => {
            Json::Array(items.into_iter().map(|it| protobuf(message, it)).collect())
        }
        Json::Object(entries) if message.is_map_entry() => {
            let kind = message.map_entry_value_field().kind();
            let Some(values) = kind.as_message() else { return Json::Object(entries) };
            Json::Object(entries.into_iter().map(|(key, it)| (key, protobuf(values, it))).collect())
        }
        Json::Object(mut fields) => {
            let renamed = message.fields().filter_map(|field| {
                let value = fields.swap_remove(field.json_name())?;
                let value = match field.kind().as_message() {
                    Some(nested) => protobuf(nested, value),
                    None => value,
                };
                Some((field.name().to_owned(), value))
            });
            Json::Object(renamed.collect())
        }
        _ => value,
    }
}
