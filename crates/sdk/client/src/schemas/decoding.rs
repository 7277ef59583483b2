//! Decodes a key or a value with the schema that its prefix or a record header names.
//!
//! ```text
//! prefix   0  4-byte ID     [Protobuf: message indexes]  value
//! header   0  4-byte ID     [Protobuf: message indexes]
//! header   1  16-byte GUID  [Protobuf: message indexes]
//! ```

use std::sync::Arc;

use keld_schemas::{Format, Schema, message_indexes, schema_guid};
use serde_json::{Value, json};

use super::{AbsentFields, SchemaFault, Schemas};
use crate::external_registry::fetch;

impl Schemas {
    /// The record header in which a serializer may name the key's schema.
    pub const KEY_HEADER: &str = "__key_schema_id";

    /// The record header in which a serializer may name the value's schema.
    pub const VALUE_HEADER: &str = "__value_schema_id";

    /// Decodes a record value in the Schema Registry wire format. Returns the value as JSON text,
    /// and the schema that it was written with.
    pub async fn decode(&mut self, value: &[u8]) -> Result<(String, Arc<Schema>), SchemaFault> {
        self.decode_with(value, None, AbsentFields::Omitted).await
    }

    /// Like [`Self::decode`], for a key or a value whose record may have the `header`
    /// [`Self::KEY_HEADER`] or [`Self::VALUE_HEADER`]. `absent` applies to Protobuf.
    pub async fn decode_with(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
        absent: AbsentFields,
    ) -> Result<(String, Arc<Schema>), SchemaFault> {
        let (id, rest) = match header {
            Some(header) => self.split_header(header).await?,
            None => split_id(data).ok_or_else(|| {
                invalid("the value does not start with the magic byte 0 and a schema ID")
            })?,
        };
        let payload = if header.is_some() { data } else { rest };
        let schema = self.schema(id.into()).await?;

        let refused = |error| SchemaFault::Value(format!("schema {id}: {error}"));
        let text = match &*schema {
            Schema::Avro(schema) => schema.read(payload).map_err(refused)?.to_text(),
            Schema::Json(_) => String::from_utf8_lossy(payload).into_owned(),
            Schema::Protobuf(schema) => {
                let (indexes, message) = message_indexes(rest)
                    .ok_or_else(|| invalid("the Protobuf message indexes are invalid"))?;
                let message = if header.is_some() { data } else { message };
                schema.read_with(&indexes, message, absent).map_err(refused)?.to_text()
            }
        };
        Ok((text, schema))
    }

    /// Returns the ID of the schema that a [`Self::KEY_HEADER`] or [`Self::VALUE_HEADER`] names.
    pub async fn id_of_header(&mut self, header: &[u8]) -> Result<i32, SchemaFault> {
        Ok(self.split_header(header).await?.0)
    }

    async fn split_header<'a>(&mut self, header: &'a [u8]) -> Result<(i32, &'a [u8]), SchemaFault> {
        match header.strip_prefix(&[1]).and_then(|rest| rest.split_first_chunk::<16>()) {
            Some((guid, rest)) => Ok((self.id_of_guid(*guid).await?, rest)),
            None => split_id(header).ok_or_else(|| invalid("the schema ID header is malformed")),
        }
    }

    async fn id_of_guid(&mut self, guid: [u8; 16]) -> Result<i32, SchemaFault> {
        if let Some(id) = self.ids_by_guid.get(&guid) {
            return Ok(*id);
        }

        if self.external.is_none() {
            self.catch_up().await?;
        }
        let text = guid_text(guid);
        let id = if let Some(registry) = self.external.clone() {
            let ids = fetch(&*registry, &["schemas", "guids", &text, "ids"], &[]).await?;
            let mut ids = ids.iter().filter_map(Value::as_array).flatten();
            ids.find(|it| it["context"] == ".").and_then(|it| it["id"].as_i64())
        } else {
            let own = self.versions.iter().filter(|((subject, _), _)| !subject.starts_with(":."));
            let mut records = own.map(|(_, record)| record);
            // Another registry stores the GUID, and may compute it differently.
            let found = records.find(|it| it["guid"] == text.as_str() || guid_of(it) == guid);
            found.and_then(|record| record["id"].as_i64())
        };

        let id = id.and_then(|id| i32::try_from(id).ok());
        let id = id.ok_or_else(|| SchemaFault::Value(format!("schema {text} is not known")))?;
        self.ids_by_guid.insert(guid, id);
        Ok(id)
    }
}

fn invalid(reason: &str) -> SchemaFault {
    SchemaFault::Value(reason.to_owned())
}

fn split_id(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (id, rest) = bytes.strip_prefix(&[0])?.split_first_chunk::<4>()?;
    Some((i32::from_be_bytes(*id), rest))
}

/// The GUID of the schema in a record of the `_schemas` topic.
fn guid_of(record: &Value) -> [u8; 16] {
    let format = record["schemaType"].as_str().and_then(Format::parse).unwrap_or_default();
    let references = record["references"].as_array().into_iter().flatten();
    let references = references.map(
        |it| json!({ "name": it["name"], "subject": it["subject"], "version": it["version"] }),
    );
    let contract = ["metadata", "ruleSet"].map(|name| record.get(name).filter(|it| !it.is_null()));
    schema_guid(format, record["schema"].as_str().unwrap_or_default(), references, contract)
}

/// Formats a GUID in UUID notation.
fn guid_text(guid: [u8; 16]) -> String {
    let mut text = format!("{:032x}", u128::from_be_bytes(guid));
    for position in [20, 16, 12, 8] {
        text.insert(position, '-');
    }
    text
}
