//! Converts values in the Schema Registry's wire format to the JSON that the columns decode.
//!
//! Timestamps and dates become ISO 8601, decimals numbers and bytes Base64. Protobuf fields have
//! the names of the `.proto` file.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, PoisonError, RwLock};

use keld_client::{Client, SchemaFault, Schemas};
use keld_record::Record;
use keld_schemas::json::Json;
use keld_schemas::{Schema, message_indexes};
use prost_reflect::MessageDescriptor;

use super::avro_values::{self, avro};
use crate::table::TableSpec;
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
    pub(crate) fn missing<'d>(&self, data: impl Iterator<Item = &'d [u8]>) -> BTreeSet<i32> {
        let mut ids: BTreeSet<i32> = data.filter_map(Schemas::id_of).collect();
        let loaded = self.loaded.read().unwrap_or_else(PoisonError::into_inner);
        ids.retain(|id| !loaded.contains_key(id));
        ids
    }

    /// The IDs that `table` needs to decode `records`, and that have not been loaded.
    pub fn missing_for<'r>(
        &self,
        table: &TableSpec,
        records: impl Iterator<Item = &'r Record>,
    ) -> BTreeSet<i32> {
        let mut ids = self.missing(records.flat_map(|record| table.registry_data(record)));
        let loaded = self.loaded.read().unwrap_or_else(PoisonError::into_inner);
        ids.extend(table.reader_schema.filter(|id| !loaded.contains_key(id)));
        ids
    }

    /// The loaded schema with this ID.
    pub(crate) fn get(&self, id: i32) -> Option<Arc<Schema>> {
        self.loaded.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned().flatten()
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

    /// Loads the latest schema of `subject`, and returns its ID.
    pub(crate) async fn latest(&self, subject: &str) -> Result<Option<i32>> {
        let id = self.source.lock().await.latest(subject).await.map_err(lookup_error)?;
        let id = id.and_then(|id| i32::try_from(id).ok());
        self.load(id.into_iter().collect()).await?;
        Ok(id)
    }

    /// Splits `data` into its loaded schema, the Protobuf message indexes and the payload.
    pub(crate) fn split<'d>(&self, data: &'d [u8]) -> Result<WireValue<'d>, String> {
        let id = Schemas::id_of(data).ok_or("the value has no schema ID")?;
        let schema = self.get(id).ok_or_else(|| Schemas::not_known(id.into()))?;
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
    /// The value as it was written.
    pub(crate) fn to_json(&self) -> Result<Vec<u8>, String> {
        self.to_json_for(None)
    }

    /// The value, with the fields that the Avro schema `reader` has under another name or by default.
    pub(crate) fn to_json_for(&self, reader: Option<&Schema>) -> Result<Vec<u8>, String> {
        let json = match &*self.schema {
            Schema::Json(_) => return Ok(self.payload.to_vec()),
            Schema::Avro(writer) => writer.read_named(self.payload).map(|json| {
                let mut json = avro(writer, writer.root(), json);
                if let Some(Schema::Avro(reader)) = reader {
                    avro_values::complete(writer, reader, &mut json);
                }
                json
            }),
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
