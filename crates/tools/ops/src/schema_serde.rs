//! Converts between text and values that are prefixed with a schema ID.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use keld_client::{AbsentFields, Client, ConsumerRecord, SchemaFault, SchemaLookupError};
use keld_config::decode_text;
use keld_connect::RecordTypes;
use keld_pipes::{RecordError, RegisteredSchema, StringInput};
pub use keld_schemas::SchemalessFormat;
use keld_schemas::json::Json;
use keld_schemas::{DecodeOptions, Framed, Readable, Schema, SchemaId, TypeTree};

use crate::command_error::Failure;
use crate::search::{Search, make_readable};
use crate::text_formatting::shell_quote;

/// The most schema IDs that are remembered as unavailable. Binary data can start like any ID.
const UNAVAILABLE_MAX: usize = 10_000;

/// How record values are encoded and decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ValueFormat {
    /// Record values are raw bytes, and no schema is applied.
    #[default]
    Raw,
    /// Record values are stored as Avro with a Schema Registry schema. The user reads and writes
    /// them as JSON.
    Avro,
    /// Record values are encoded with their Schema Registry schema, whatever its format. When
    /// consuming, values without a schema are printed raw.
    Auto,
    /// Like `Auto`, with decimals as numbers, dates and times in ISO 8601, bytes
    /// in Base64 and Protobuf's zero values, and without Kafka Connect's wrapper.
    Typed,
    /// Like `Typed`, also for the times of Keld's change events and of the JSON that pipes write.
    Readable,
    /// Consumed values are in a binary format without a schema.
    Schemaless(SchemalessFormat),
}

impl ValueFormat {
    /// This format with the flag `--readable`, if that `is_set`.
    #[must_use]
    pub fn readable(self, is_set: bool) -> Self {
        if is_set && matches!(self, Self::Auto | Self::Typed) { Self::Readable } else { self }
    }

    /// The meaning of the strings that a user gives for Avro's decimals and bytes.
    pub fn strings(self) -> StringInput {
        match self {
            Self::Avro => StringInput::AvroJson,
            Self::Typed | Self::Readable => StringInput::Readable,
            _ => StringInput::Printed,
        }
    }

    fn scope(self) -> Option<Readable> {
        match self {
            Self::Typed => Some(Readable::Declared),
            Self::Readable => Some(Readable::All),
            _ => None,
        }
    }
}

/// A cache of the Schema Registry's schemas in the default context, for encoding and decoding
/// record values.
#[derive(Debug)]
pub struct Schemas {
    cache: keld_client::Schemas,
    types: RecordTypes,
    /// The Avro schema of the last value that was encoded.
    writer: Option<RegisteredSchema>,
    /// The schemas that are unknown or denied, with the error. Each lookup would cost a request.
    unavailable: BTreeMap<SchemaId, String>,
}

/// A key or a value that was decoded with its schema.
pub(crate) struct Decoded {
    pub(crate) id: i32,
    pub(crate) text: String,
    /// The types that `text` does not show.
    pub(crate) types: TypeTree,
}

/// Whether a pipe has stored the types of `record` in a header.
fn has_type_header(record: &ConsumerRecord) -> bool {
    record
        .headers
        .iter()
        .any(|header| keld_pipes::TypeHeaders::NAMES.iter().any(|it| header.key == *it))
}

/// The record headers that name the schemas of the key and of the value, if it has them.
pub(crate) fn schema_headers(record: &ConsumerRecord) -> [Option<Bytes>; 2] {
    [keld_client::Schemas::KEY_HEADER, keld_client::Schemas::VALUE_HEADER]
        .map(|name| record.headers.iter().rfind(|header| header.key == name)?.value.clone())
}

impl Schemas {
    /// Creates a cache that loads Schema Registry schemas on demand. Returns `None` for
    /// `ValueFormat::Raw`, which needs no schemas.
    pub fn new(client: &Client, format: ValueFormat) -> Option<Self> {
        (format != ValueFormat::Raw).then(|| Self {
            cache: keld_client::Schemas::new(client),
            types: RecordTypes::new(client),
            writer: None,
            unavailable: BTreeMap::new(),
        })
    }

    /// Whether `record` matches `search` once it is decoded. A condition on a field also sees what
    /// is not printed: Protobuf's zero values, and the types of Avro's decimals and times.
    pub async fn finds(
        &mut self,
        search: &Search,
        record: &ConsumerRecord,
        formats: [ValueFormat; 2],
    ) -> Result<bool, Failure> {
        let mut tested = record.clone();
        let is_tested = search.reads_value_fields() || search.reads_key_fields();
        let types = self.decode_record(&mut tested, formats, is_tested.then_some(search)).await?;
        if !search.holds(&tested, &types) {
            return Ok(false);
        }
        let is_found = search.matches(&tested, &types);
        if is_found || formats[1] != ValueFormat::Raw {
            return Ok(is_found);
        }

        // The stored bytes of a value with a schema do not contain its numbers as text.
        let mut decoded = record.clone();
        let types = self.decode_record(&mut decoded, [ValueFormat::Auto; 2], Some(search)).await?;
        Ok(search.matches(&decoded, &types))
    }

    /// The types of a key and a value without a schema. Those of a change event are looked up only if
    /// the reader `needs_times`.
    pub(crate) async fn recorded_types(
        &mut self,
        record: &ConsumerRecord,
        needs_times: bool,
    ) -> Result<[TypeTree; 2], Failure> {
        if !needs_times && !has_type_header(record) {
            return Ok(Default::default());
        }
        Box::pin(self.types.of(record)).await.map_err(|error| Failure::failed(error.to_string()))
    }

    /// Decodes a record's key and value for display, each unless its format is `ValueFormat::Raw`.
    /// If decoding fails, leaves the bytes for `ValueFormat::Auto`, and otherwise puts an error
    /// message in their place.
    pub async fn show(
        &mut self,
        record: &mut ConsumerRecord,
        formats: [ValueFormat; 2],
    ) -> Result<(), Failure> {
        self.decode_record(record, formats, None).await.map(drop)
    }

    async fn decode_record(
        &mut self,
        record: &mut ConsumerRecord,
        [key_format, value_format]: [ValueFormat; 2],
        search: Option<&Search>,
    ) -> Result<[TypeTree; 2], Failure> {
        let is_tested = search.is_some();
        let topic = record.partition.topic.clone();
        let needs_times =
            value_format == ValueFormat::Readable || search.is_some_and(Search::has_times);
        let mut all_types = self.recorded_types(record, needs_times).await?;
        let [key_types, value_types] = &mut all_types;
        let [key_header, value_header] = schema_headers(record);
        let readers = search
            .map(Search::reads_fields)
            .unwrap_or_default()
            .map(|is_read| search.filter(|_| is_read));
        for (data, header, format, search, reader, types) in [
            (&mut record.key, key_header, key_format, None, readers[0], key_types),
            (&mut record.value, value_header, value_format, search, readers[1], value_types),
        ] {
            let Some(data) = data.as_mut().filter(|_| format != ValueFormat::Raw) else { continue };
            let is_typed = format.scope().is_some();
            let decoded = match format {
                ValueFormat::Schemaless(format) => match format.to_text(data) {
                    Ok(text) => Ok((text, TypeTree::Unknown)),
                    Err(error) => Err(Failure::failed(error.to_string())),
                },
                _ => {
                    let decoded = match search {
                        Some(search) => {
                            self.decode_for(search, topic.as_str(), data, header.as_deref()).await
                        }
                        None => self.decode(data, header.as_deref(), is_tested || is_typed).await,
                    };
                    decoded.map(|it| (it.text, it.types))
                }
            };

            if let (Err(failure), Some(reader)) = (&decoded, reader)
                && (matches!(format, ValueFormat::Schemaless(_))
                    || Framed::detect(data, header.as_deref()).is_ok())
            {
                reader.note_undecodable(data, failure.message());
            }
            match decoded {
                Ok((text, found)) => (*data, *types) = (text.into(), found),
                Err(Failure::Failed { .. }) if is_typed || format == ValueFormat::Auto => {}
                Err(Failure::Failed { message, .. }) => {
                    *data = format!("(not decoded: {message})").into();
                }
                Err(failure) => return Err(failure),
            }
            if let Some(scope) = format.scope().filter(|_| !is_tested) {
                make_readable(data, types, scope);
                *types = TypeTree::Unknown;
            }
        }
        Ok(all_types)
    }

    /// The schema ID that prefixes `data`, if any. IDs start at 1.
    pub fn id_of(data: &[u8]) -> Option<i32> {
        keld_client::Schemas::id_of(data)
    }

    /// Fails if `data` names a schema that is unknown or denied.
    async fn check_available(&mut self, data: &[u8], header: Option<&[u8]>) -> Result<(), Failure> {
        let framed = Framed::split(data, header).ok();
        let Some(Framed { id, .. }) = framed.filter(|_| !Framed::has_fallback_prefix(data, header))
        else {
            return Ok(());
        };
        if let Some(reason) = self.unavailable.get(&id) {
            return Err(Failure::failed(reason));
        }

        let found = match self.cache.try_numeric_id(id).await {
            Ok(number) => self.cache.try_schema(number.into()).await,
            Err(error) => Err(error),
        };
        let reason = match found {
            Ok(_) => return Ok(()),
            Err(SchemaLookupError::Denied(reason)) => reason,
            Err(error) if error.to_string() == format!("schema {id} is not known") => {
                error.to_string()
            }
            Err(error) => return Err(SchemaFault::from(error).into()),
        };
        if self.unavailable.len() < UNAVAILABLE_MAX {
            self.unavailable.insert(id, reason.clone());
        }
        Err(Failure::failed(reason))
    }

    /// Decodes a key or a value with the schema that `header` or else its prefix names. If it
    /// `is_tested`, it gets Protobuf's zero values.
    pub(crate) async fn decode(
        &mut self,
        value: &[u8],
        header: Option<&[u8]>,
        is_tested: bool,
    ) -> Result<Decoded, Failure> {
        self.check_available(value, header).await?;
        let absent = if is_tested { AbsentFields::Defaults } else { AbsentFields::Omitted };
        let options = DecodeOptions { absent, ..DecodeOptions::default() };
        let (json, _, id) = self.cache.decode_typed(value, header, options, None).await?;
        Ok(Decoded { id, text: json.text, types: json.types })
    }

    /// Like [`Self::decode`]. An older Avro value gets the fields of the latest schema that the
    /// conditions of `search` name.
    pub(crate) async fn decode_for(
        &mut self,
        search: &Search,
        topic: &str,
        value: &[u8],
        header: Option<&[u8]>,
    ) -> Result<Decoded, Failure> {
        let fields: Vec<&str> = search.value_fields().iter().map(|it| it.0.as_str()).collect();
        if fields.is_empty() {
            return self.decode(value, header, true).await;
        }
        self.check_available(value, header).await?;
        let (json, id) =
            self.cache.decode_for_condition(value, header, topic, &fields.join(" ")).await?;
        Ok(Decoded { id, text: json.text, types: json.types })
    }

    /// Encodes a JSON value with the subject's latest schema.
    pub async fn written(
        &mut self,
        format: ValueFormat,
        subject: &str,
        value: &[u8],
    ) -> Result<Bytes, Failure> {
        let id = self.cache.latest(subject).await?.ok_or_else(|| {
            Failure::failed(format!("{subject} has no schema")).with_hint(format!(
                "register one: keld schema register {} FILE",
                shell_quote(subject)
            ))
        })?;
        let text = decode_text(value, None).map_err(|_| {
            Failure::failed(format!("`{}` is not text in UTF-8", value.escape_ascii()))
                .with_hint("save the input as UTF-8, or name its --encoding, such as windows-1252")
        })?;
        let json = Json::parse(&text)
            .map_err(|error| Failure::failed(format!("`{text}` is not JSON: {error}")))?;
        let refused = |error: String| {
            Failure::failed(format!("`{text}` does not match schema {subject}: {error}"))
        };

        let schema = self.cache.schema(id).await?;
        self.cache
            .check_writable(id)
            .map_err(|rule| Failure::failed(format!("{subject}: {rule}")))?;
        let id = i32::try_from(id).unwrap_or_default();
        let mut bytes = vec![0];
        bytes.extend_from_slice(&id.to_be_bytes());
        match &*schema {
            Schema::Avro(_) => {
                self.writer.take_if(|writer| writer.id != id);
                let new = || {
                    RegisteredSchema::new(id, Arc::clone(&schema)).with_strings(format.strings())
                };
                let written = self.writer.get_or_insert_with(new).serialize_parsed(&text, &json);
                return written.map_err(|error| match error {
                    RecordError::Schema { reason, .. } => refused(reason),
                    other => refused(other.to_string()),
                });
            }
            _ if format == ValueFormat::Avro => {
                return Err(Failure::failed(format!("the schema of {subject} is not Avro"))
                    .with_hint("use --value-format auto"));
            }
            Schema::Json(schema) => match schema.problem(&json) {
                None => bytes.extend_from_slice(value),
                Some(problem) => {
                    let message = format!("`{text}` does not match schema {subject}: {problem}");
                    return Err(Failure::failed(message));
                }
            },
            Schema::Protobuf(schema) => {
                // Message index 0: the first message in the file.
                bytes.push(0);
                bytes.extend(schema.write(&json).map_err(|error| refused(error.to_string()))?);
            }
        }
        Ok(bytes.into())
    }
}
