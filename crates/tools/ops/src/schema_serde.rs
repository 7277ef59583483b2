//! Converts between text and values that are prefixed with a schema ID.

use bytes::Bytes;
use keld_client::{AbsentFields, Client, ConsumerRecord};
use keld_schemas::Schema;
use keld_schemas::json::Json;

use crate::command_error::Failure;
use crate::schemaless_formats::SchemalessFormat;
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
    /// Consumed values are in a binary format without a schema.
    Schemaless(SchemalessFormat),
}

/// A cache of the Schema Registry's schemas in the default context, for encoding and decoding
/// record values.
#[derive(Debug)]
pub struct Schemas {
    cache: keld_client::Schemas,
    /// How Protobuf fields are shown that are not on the wire.
    absent: AbsentFields,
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
        let absent = AbsentFields::Omitted;
        (format != ValueFormat::Raw)
            .then(|| Self { cache: keld_client::Schemas::new(client), absent })
    }

    /// Sets whether decoded Protobuf has the fields whose value is zero, false or empty. They take
    /// no bytes, but a condition must see them.
    pub fn set_zero_values(&mut self, are_shown: bool) {
        self.absent = if are_shown { AbsentFields::Defaults } else { AbsentFields::Omitted };
    }

    /// Decodes a record's key and value for display, each unless its format is `ValueFormat::Raw`.
    /// If decoding fails, leaves the bytes for `ValueFormat::Auto`, and otherwise puts an error
    /// message in their place.
    pub async fn show(
        &mut self,
        record: &mut ConsumerRecord,
        [key_format, value_format]: [ValueFormat; 2],
    ) -> Result<(), Failure> {
        let [key_header, value_header] = schema_headers(record);
        for (data, header, format) in [
            (&mut record.key, key_header, key_format),
            (&mut record.value, value_header, value_format),
        ] {
            if let Some(data) = data.as_mut().filter(|_| format != ValueFormat::Raw) {
                *data = self.shown(format, data.clone(), header.as_deref()).await?;
            }
        }
        Ok(())
    }

    async fn shown(
        &mut self,
        format: ValueFormat,
        value: Bytes,
        header: Option<&[u8]>,
    ) -> Result<Bytes, Failure> {
        let decoded = match format {
            ValueFormat::Schemaless(format) => {
                format.decode(&value).map_err(|error| Failure::failed(error.to_string()))
            }
            _ => self.decode(&value, header).await,
        };
        match decoded {
            Ok(text) => Ok(text.into()),
            Err(Failure::Failed { .. }) if format == ValueFormat::Auto => Ok(value),
            Err(Failure::Failed { message, .. }) => Ok(format!("(not decoded: {message})").into()),
            Err(failure) => Err(failure),
        }
    }

    /// The schema ID that prefixes `data`, if any. IDs start at 1.
    pub fn id_of(data: &[u8]) -> Option<i32> {
        keld_client::Schemas::id_of(data)
    }

    /// The error message for an unregistered schema ID.
    pub fn not_known(id: i64) -> String {
        keld_client::Schemas::not_known(id)
    }

    /// The ID of the schema that a record header names.
    pub(crate) async fn id_of_header(&mut self, header: &[u8]) -> Result<i32, Failure> {
        Ok(self.cache.id_of_header(header).await?)
    }

    /// Decodes a key or a value with the schema that `header` or else its prefix names.
    pub async fn decode(&mut self, value: &[u8], header: Option<&[u8]>) -> Result<String, Failure> {
        Ok(self.cache.decode_with(value, header, self.absent).await?.0)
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
