//! Decodes a key or a value with the schema that its prefix or a record header names.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use keld_schemas::avro::{Field, NewField, WantedFields};
use keld_schemas::json::Json;
use keld_schemas::{
    DecodeOptions, Format, Framed, FramingError, KEY_SCHEMA_HEADER, NodeMut, Schema, SchemaId,
    TypeTree, TypedJson, VALUE_SCHEMA_HEADER, schema_guid,
};
use serde_json::{Value, json};

use super::{AbsentFields, SchemaFault, SchemaLookupError, Schemas};
use crate::ClientError;
use crate::external_registry::fetch;

impl Schemas {
    /// The record header in which a serializer may name the key's schema.
    pub const KEY_HEADER: &str = KEY_SCHEMA_HEADER;

    /// The record header in which a serializer may name the value's schema.
    pub const VALUE_HEADER: &str = VALUE_SCHEMA_HEADER;

    /// Decodes a record value in the Schema Registry wire format. Returns the value as JSON text,
    /// and the schema that it was written with.
    pub async fn decode(&mut self, value: &[u8]) -> Result<(String, Arc<Schema>), SchemaFault> {
        self.decode_with(value, None, AbsentFields::Omitted).await
    }

    /// Like [`Self::decode`], for a key or a value whose record may have the `header`
    /// [`Self::KEY_HEADER`] or [`Self::VALUE_HEADER`]. If that header does not describe the data, a
    /// prefix applies. `absent` applies to Protobuf.
    pub async fn decode_with(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
        absent: AbsentFields,
    ) -> Result<(String, Arc<Schema>), SchemaFault> {
        let (text, schema, _) = self.decode_with_id(data, header, absent).await?;
        Ok((text, schema))
    }

    /// Like [`Self::decode_with`], and also returns the ID of the schema that applied.
    pub async fn decode_with_id(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
        absent: AbsentFields,
    ) -> Result<(String, Arc<Schema>, i32), SchemaFault> {
        let options = DecodeOptions { absent, ..DecodeOptions::default() };
        let (json, schema, id) = self.decode_typed(data, header, options, None).await?;
        Ok((json.text, schema, id))
    }

    /// Like [`Self::decode_with_id`], with the types that the JSON text does not show. `latest` names a
    /// topic, and the fields of its latest value schema that are listed if an Avro value lacks them.
    pub async fn decode_typed(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
        options: DecodeOptions<'_>,
        latest: Option<(&str, WantedFields<'_>)>,
    ) -> Result<(TypedJson, Arc<Schema>, i32), SchemaFault> {
        let is_mismatch = |fault: &SchemaFault| matches!(fault, SchemaFault::Value(_));
        let mut attempts = Framed::attempts(data, header, is_mismatch);
        loop {
            let result = self.decode_framed(data, attempts.header(), options, latest).await;
            if let Some(result) = attempts.finish(result) {
                return result;
            }
        }
    }

    async fn decode_framed(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
        options: DecodeOptions<'_>,
        latest: Option<(&str, WantedFields<'_>)>,
    ) -> Result<(TypedJson, Arc<Schema>, i32), SchemaFault> {
        let framed = Framed::split(data, header).map_err(invalid)?;
        let id = self.numeric_id(framed.id).await?;
        let schema = self.schema(id.into()).await?;

        let newer = match (latest, &*schema) {
            (Some((topic, _)), Schema::Avro(_)) => {
                self.latest_value_schema(topic).await.map_err(SchemaFault::Client)?
            }
            _ => None,
        };
        let newer = newer.filter(|it| !Arc::ptr_eq(it, &schema));
        let reader = newer.as_deref().zip(latest.map(|(_, wanted)| wanted)).or(options.reader);
        let json = framed.to_typed_json(&schema, DecodeOptions { reader, ..options });
        let json = json.map_err(|error| SchemaFault::Value(format!("schema {id}: {error}")))?;
        Ok((json, schema, id))
    }

    /// Decodes a value of `topic` for `condition`: with Protobuf's zero values, and with the fields that
    /// [`Self::complete`] adds.
    pub async fn decode_for_condition(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
        topic: &str,
        condition: &str,
    ) -> Result<(TypedJson, i32), SchemaFault> {
        let options = DecodeOptions { absent: AbsentFields::Defaults, ..DecodeOptions::default() };
        let is_wanted = |field: &Field| names_field(condition, &field.name);
        let (mut json, _, id) =
            self.decode_typed(data, header, options, Some((topic, &is_wanted))).await?;
        add_fields(
            &std::mem::take(&mut json.new_fields),
            condition,
            &mut json.text,
            &mut json.types,
        );
        Ok((json, id))
    }

    /// Gives `json`, which was decoded from an Avro value of `topic` with `writer`, the fields that
    /// only the latest schema of `<topic>-value` has and that `text`, such as a condition, names. An
    /// alias is renamed, and other fields get their default. Their logical types are added to `types`.
    pub async fn complete(
        &mut self,
        topic: &str,
        writer: &Arc<Schema>,
        text: &str,
        json: &mut String,
        types: &mut TypeTree,
    ) -> Result<(), ClientError> {
        let Schema::Avro(written) = &**writer else { return Ok(()) };
        let reader =
            self.latest_value_schema(topic).await?.filter(|reader| !Arc::ptr_eq(reader, writer));
        let Some(Schema::Avro(reader)) = reader.as_deref() else { return Ok(()) };

        let data = Json::parse(json).ok().and_then(|value| written.write(&value).ok());
        if let Some(value) = data.as_deref().and_then(|data| written.decode(data).ok()) {
            let fields = reader.new_fields(written, value, &|field| names_field(text, &field.name));
            add_fields(&fields, text, json, types);
        }
        Ok(())
    }

    /// The latest value schema of `topic`. It is looked up again after a record with a new schema.
    pub async fn latest_value_schema(
        &mut self,
        topic: &str,
    ) -> Result<Option<Arc<Schema>>, ClientError> {
        if let Some((count, reader)) = self.readers.get(topic)
            && *count == self.parsed.len()
        {
            return Ok(reader.clone());
        }

        self.catch_up().await?;
        let found = match self.latest(&format!("{topic}-value")).await {
            Ok(Some(id)) => self.schema(id).await.map(Some),
            other => other.map(|_| None),
        };
        let reader = match found {
            Ok(reader) => reader,
            Err(SchemaFault::Client(error)) => return Err(error),
            Err(SchemaFault::Value(_)) => None,
        };
        self.readers.insert(topic.to_owned(), (self.parsed.len(), reader.clone()));
        Ok(reader)
    }

    /// Returns the ID of the schema that a [`Self::KEY_HEADER`] or [`Self::VALUE_HEADER`] names.
    pub async fn id_of_header(&mut self, header: &[u8]) -> Result<i32, SchemaFault> {
        self.numeric_id(Framed::split(&[], Some(header)).map_err(invalid)?.id).await
    }

    /// Returns the registry's ID of the schema that a record names by its ID or its GUID.
    pub async fn numeric_id(&mut self, id: SchemaId) -> Result<i32, SchemaFault> {
        Ok(self.try_numeric_id(id).await?)
    }

    /// Like [`numeric_id`](Self::numeric_id), with a separate error for a denial.
    pub async fn try_numeric_id(&mut self, id: SchemaId) -> Result<i32, SchemaLookupError> {
        match id {
            SchemaId::Id(id) => Ok(id),
            SchemaId::Guid(guid) => self.id_of_guid(guid).await,
        }
    }

    fn id_of_guid(&mut self, guid: [u8; 16]) -> BoxFuture<'_, Result<i32, SchemaLookupError>> {
        Box::pin(async move {
            if let Some(id) = self.ids_by_guid.get(&guid) {
                return Ok(*id);
            }

            if self.external.is_none() {
                self.catch_up().await?;
            }
            let text = SchemaId::Guid(guid).to_string();
            let id = if let Some(registry) = self.external.clone() {
                let ids = fetch(&*registry, &["schemas", "guids", &text, "ids"], &[]).await?;
                let mut ids = ids.iter().filter_map(Value::as_array).flatten();
                ids.find(|it| it["context"] == ".").and_then(|it| it["id"].as_i64())
            } else {
                let own =
                    self.versions.iter().filter(|((subject, _), _)| !subject.starts_with(":."));
                let mut records = own.map(|(_, record)| record);
                // Another registry stores the GUID, and may compute it differently.
                let found = records.find(|it| it["guid"] == text.as_str() || guid_of(it) == guid);
                found.and_then(|record| record["id"].as_i64())
            };

            let id = id.and_then(|id| i32::try_from(id).ok());
            let id = id.ok_or_else(|| SchemaFault::Value(format!("schema {text} is not known")))?;
            self.ids_by_guid.insert(guid, id);
            Ok(id)
        })
    }
}

fn names_field(condition: &str, name: &str) -> bool {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"_.".contains(letter);
    let mut names = condition.split(is_separator).flat_map(|word| word.split('.').skip(1));
    names.any(|it| it == name) || condition.contains(&format!(".\"{name}\""))
}

/// Adds `fields` to `json`. A field whose old name is in `condition` keeps that name.
fn add_fields(fields: &[NewField], condition: &str, json: &mut String, types: &mut TypeTree) {
    let Some(mut value) = fields.first().and_then(|_| json.parse::<Value>().ok()) else { return };
    for new in fields {
        if new.alias.as_ref().is_none_or(|alias| !names_field(condition, alias)) {
            new.add_to(&mut NodeMut { value: &mut value, types }, false);
        }
    }
    *json = value.to_string();
}

fn invalid(error: FramingError) -> SchemaFault {
    SchemaFault::Value(error.to_string())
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
