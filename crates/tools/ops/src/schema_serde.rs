//! Converts between text and values that are prefixed with a schema ID.

use std::sync::Arc;

use bytes::Bytes;
use keld_client::{AbsentFields, Client, ConsumerRecord};
pub use keld_schemas::SchemalessFormat;
use keld_schemas::json::Json;
use keld_schemas::{LogicalFields, Schema};
use serde_json::Value;

use crate::command_error::Failure;
use crate::search::Search;
use crate::text_formatting::shell_quote;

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
    /// Like `Auto` for consumed values, with decimals as numbers, dates and times in ISO 8601, bytes
    /// in Base64 and Protobuf's zero values, and without Kafka Connect's wrapper.
    Typed,
    /// Consumed values are in a binary format without a schema.
    Schemaless(SchemalessFormat),
}

/// A cache of the Schema Registry's schemas in the default context, for encoding and decoding
/// record values.
#[derive(Debug)]
pub struct Schemas {
    cache: keld_client::Schemas,
}

/// A key or a value that was decoded with its schema.
pub(crate) struct Decoded {
    pub(crate) id: i32,
    pub(crate) schema: Option<Arc<Schema>>,
    pub(crate) text: String,
    /// The types that `text` does not show. Empty unless the value is to be tested.
    pub(crate) types: LogicalFields,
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
        (format != ValueFormat::Raw).then(|| Self { cache: keld_client::Schemas::new(client) })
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
        Ok(search.finds_decoded(&tested, &types))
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
    ) -> Result<LogicalFields, Failure> {
        let is_tested = search.is_some();
        let topic = record.partition.topic.clone();
        let mut all_types = LogicalFields::default();
        let [key_header, value_header] = schema_headers(record);
        for (data, header, format, search) in [
            (&mut record.key, key_header, key_format, None),
            (&mut record.value, value_header, value_format, search),
        ] {
            let Some(data) = data.as_mut().filter(|_| format != ValueFormat::Raw) else { continue };
            let is_typed = format == ValueFormat::Typed;
            let decoded = match format {
                ValueFormat::Schemaless(format) => match format.to_text(data) {
                    Ok(text) => Ok((text, LogicalFields::default())),
                    Err(error) => Err(Failure::failed(error.to_string())),
                },
                _ => {
                    let mut decoded =
                        self.decode(data, header.as_deref(), is_tested || is_typed).await;
                    if let (Ok(decoded), Some(search)) = (&mut decoded, search) {
                        self.complete(search, topic.as_str(), decoded).await?;
                    }
                    decoded.map(|it| (it.text, it.types))
                }
            };

            let mut types = LogicalFields::default();
            match decoded {
                Ok((text, found)) => (*data, types) = (text.into(), found),
                Err(Failure::Failed { .. }) if is_typed || format == ValueFormat::Auto => {}
                Err(Failure::Failed { message, .. }) => {
                    *data = format!("(not decoded: {message})").into();
                }
                Err(failure) => return Err(failure),
            }
            if is_typed && !is_tested {
                make_readable(data, &types);
            }
            all_types.merge(types);
        }
        Ok(all_types)
    }

    /// The schema ID that prefixes `data`, if any. IDs start at 1.
    pub fn id_of(data: &[u8]) -> Option<i32> {
        keld_client::Schemas::id_of(data)
    }

    /// Decodes a key or a value with the schema that `header` or else its prefix names. If it
    /// `is_tested`, it gets Protobuf's zero values and its types.
    pub(crate) async fn decode(
        &mut self,
        value: &[u8],
        header: Option<&[u8]>,
        is_tested: bool,
    ) -> Result<Decoded, Failure> {
        let absent = if is_tested { AbsentFields::Defaults } else { AbsentFields::Omitted };
        let (text, schema, id) = self.cache.decode_with_id(value, header, absent).await?;

        let types = match &*schema {
            Schema::Avro(schema) if is_tested && schema.has_logical_types() => {
                LogicalFields::of_avro_data(schema, value, header)
            }
            Schema::Protobuf(schema) if is_tested => {
                LogicalFields::of_protobuf_data(schema, value, header)
            }
            _ => LogicalFields::default(),
        };
        Ok(Decoded { id, schema: Some(schema), text, types })
    }

    /// Gives the decoded value of an older Avro record the fields of the latest schema that the
    /// conditions of `search` name.
    pub(crate) async fn complete(
        &mut self,
        search: &Search,
        topic: &str,
        decoded: &mut Decoded,
    ) -> Result<(), Failure> {
        let fields: Vec<&str> = search.value_fields().iter().map(|it| it.0.as_str()).collect();
        if let Some(writer) = decoded.schema.as_ref().filter(|_| !fields.is_empty()) {
            self.cache
                .complete(topic, writer, &fields.join(" "), &mut decoded.text, &mut decoded.types)
                .await?;
        }
        Ok(())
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
        let text = String::from_utf8_lossy(value);
        let json = Json::parse(&text)
            .map_err(|error| Failure::failed(format!("`{text}` is not JSON: {error}")))?;
        let refused =
            |error| Failure::failed(format!("`{text}` does not match schema {subject}: {error}"));
        let mut bytes = vec![0];
        bytes.extend_from_slice(&i32::try_from(id).unwrap_or_default().to_be_bytes());
        match &*self.cache.schema(id).await? {
            Schema::Avro(schema) => bytes.extend(schema.write(&json).map_err(refused)?),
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
                bytes.extend(schema.write(&json).map_err(refused)?);
            }
        }
        Ok(bytes.into())
    }
}

/// Data in which nothing changes keeps its bytes.
fn make_readable(data: &mut Bytes, types: &LogicalFields) {
    let Ok(written) = serde_json::from_slice::<Value>(data) else { return };
    let mut value = written.clone();
    types.make_readable(&mut value);
    if value != written {
        *data = value.to_string().into();
    }
}
