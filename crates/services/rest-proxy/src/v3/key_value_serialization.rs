//! Serializes the `key` and `value` objects of v3 produce requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use keld_schemas::{Format as SchemaFormat, Schema};
use keld_types::TopicName;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::embedded_format::{Format, decode_base64};
use crate::error::{RestError, Result};
use crate::json::{Integer, compact};
use crate::schemas::{SchemaCache, Serializer, invalid_schema};

/// A record's key or value in a v3 REST produce request. Unknown fields are an error. If they were
/// ignored, a payload that the client put outside the field `data` would be produced as a
/// tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Data<'a> {
    #[serde(rename = "type")]
    format: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<Integer<i32>>,
    schema_version: Option<Integer<i32>>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

/// The format, schema and size of a produced key or value, as the REST response reports them.
#[derive(Serialize)]
pub(super) struct DataSummary {
    #[serde(rename = "type")]
    format: &'static str,
    #[serde(flatten)]
    schema: Option<SchemaSummary>,
    size: usize,
}

#[derive(Clone, Serialize)]
struct SchemaSummary {
    subject: String,
    schema_id: i32,
    schema_version: Option<i32>,
}

/// The subject name strategy: how the Schema Registry subject is derived if the produce request
/// does not name one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Strategy {
    Topic,
    Record,
    TopicRecord,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum SchemaChoice {
    Id(i32),
    Version(i32),
    Text(String),
    Latest,
}

/// The fields of a produce request that select the schema for a key or value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Selector {
    /// The part of the record that the schema is for: `key` or `value`.
    part: &'static str,
    format: Option<SchemaFormat>,
    subject: Option<String>,
    strategy: Option<Strategy>,
    choice: SchemaChoice,
}

type Resolved = Option<(Serializer, SchemaSummary)>;

/// Serializes the keys and values of one request, and resolves each distinct schema once.
pub(super) struct DataEncoder<'a> {
    topic: &'a TopicName,
    schemas: &'a SchemaCache,
    resolved: BTreeMap<Selector, Result<Resolved>>,
}

impl Strategy {
    fn parse(name: &str) -> Result<Self> {
        match name.to_uppercase().as_str() {
            "TOPIC_NAME" => Ok(Self::Topic),
            "RECORD_NAME" => Ok(Self::Record),
            "TOPIC_RECORD_NAME" => Ok(Self::TopicRecord),
            _ => Err(RestError::bad_request(
                "`subject_name_strategy` must be TOPIC_NAME, RECORD_NAME or TOPIC_RECORD_NAME",
            )),
        }
    }
}

impl Selector {
    fn new(part: &'static str, format: Option<SchemaFormat>, data: &Data<'_>) -> Result<Self> {
        let choice = match (data.schema_id, data.schema_version, &data.schema) {
            (Some(Integer(id)), None, None) => SchemaChoice::Id(id),
            (None, Some(Integer(version)), None) => SchemaChoice::Version(version),
            (None, None, Some(text)) => SchemaChoice::Text(text.clone()),
            (None, None, None) => SchemaChoice::Latest,
            _ => {
                let message = "use only one of `schema_id`, `schema_version` and `schema`";
                return Err(RestError::bad_request(message));
            }
        };
        let strategy = data.subject_name_strategy.as_deref().map(Strategy::parse).transpose()?;
        if data.subject.is_some() && strategy.is_some_and(|strategy| strategy != Strategy::Topic) {
            let message = "use only one of `subject` and `subject_name_strategy`";
            return Err(RestError::bad_request(message));
        }
        Ok(Self { part, format, subject: data.subject.clone(), strategy, choice })
    }

    /// Whether the produce request has any field that asks for this key or value to be serialized
    /// with a schema.
    fn requires_schema(&self) -> bool {
        self.format.is_some()
            || self.subject.is_some()
            || self.strategy.is_some()
            || self.choice != SchemaChoice::Latest
    }

    /// Returns the Schema Registry subject for the key or value. `record_name` is called only for
    /// the subject name strategies that depend on the schema.
    fn subject(
        &self,
        topic: &TopicName,
        record_name: impl FnOnce() -> Result<String>,
    ) -> Result<String> {
        match (&self.subject, self.strategy.unwrap_or(Strategy::Topic)) {
            (Some(subject), _) => Ok(subject.clone()),
            (None, Strategy::Topic) => Ok(format!("{topic}-{}", self.part)),
            (None, Strategy::Record) => record_name(),
            (None, Strategy::TopicRecord) => Ok(format!("{topic}-{}", record_name()?)),
        }
    }
}

fn record_name(schema: &Schema) -> Result<String> {
    schema.name().ok_or_else(|| {
        invalid_schema("this `subject_name_strategy` needs a schema with a record name or title")
    })
}

impl<'a> DataEncoder<'a> {
    pub(super) fn new(topic: &'a TopicName, schemas: &'a SchemaCache) -> Self {
        Self { topic, schemas, resolved: BTreeMap::new() }
    }

    /// Serializes the `part` (`key` or `value`) of a record. Null data stays null.
    pub(super) async fn encode(
        &mut self,
        part: &'static str,
        data: &Data<'_>,
    ) -> Result<(Option<Bytes>, DataSummary)> {
        let unknown = || {
            let message = "`type` must be BINARY, JSON, STRING, AVRO, JSONSCHEMA or PROTOBUF";
            RestError::bad_request(message)
        };
        let format = data.format.as_deref().map(|name| Format::from_name(name).ok_or_else(unknown));
        let format = format.transpose()?;
        let resolved = match format {
            None => self.resolve_once(Selector::new(part, None, data)?).await?,
            Some(Format::Schema(format)) => {
                self.resolve_once(Selector::new(part, Some(format), data)?).await?
            }
            Some(format) if Selector::new(part, None, data)?.requires_schema() => {
                let message = format!("type {} takes no schema or subject", format.name());
                return Err(RestError::bad_request(message));
            }
            Some(_) => None,
        };
        let (serializer, schema) = resolved.unzip();
        let format = match &serializer {
            Some(serializer) => Format::Schema(serializer.schema.format()),
            None => format.unwrap_or(Format::Json),
        };
        let expected = |what| RestError::bad_request(format!("`data` must be {what}"));
        let bytes = data.data.map(|data| match (&serializer, format) {
            (Some(serializer), _) => serializer.serialize(data),
            (None, Format::Binary) => {
                decode_base64(data).ok_or_else(|| expected("a base64 string"))
            }
            (None, Format::String) => {
                let text = serde_json::from_str::<String>(data.get());
                text.map(Bytes::from).map_err(|_| expected("a string"))
            }
            (None, _) => Ok(compact(data).into()),
        });
        let bytes = bytes.transpose()?;
        let size = bytes.as_ref().map_or(0, Bytes::len);
        Ok((bytes, DataSummary { format: format.name(), schema, size }))
    }

    async fn resolve_once(&mut self, selector: Selector) -> Result<Resolved> {
        if let Some(resolved) = self.resolved.get(&selector) {
            return resolved.clone();
        }
        let resolved = self.resolve(&selector).await;
        self.resolved.insert(selector, resolved.clone());
        resolved
    }

    /// Looks up or registers the schema that `selector` chooses for a key or value. Returns `None`
    /// if the request names no data type and the subject has no schema.
    async fn resolve(&self, selector: &Selector) -> Result<Resolved> {
        let (topic, schemas) = (self.topic, self.schemas);
        let without_schema = || {
            Err(RestError::bad_request(
                "this `subject_name_strategy` needs `schema` or `schema_id`",
            ))
        };
        let (subject, mut serializer) = match &selector.choice {
            SchemaChoice::Id(id) => {
                let serializer = schemas.by_id(*id).await?;
                (selector.subject(topic, || record_name(&serializer.schema))?, serializer)
            }
            SchemaChoice::Text(text) => {
                let format = selector.format.unwrap_or(SchemaFormat::Avro);
                let subject = selector.subject(topic, || {
                    let schema = Schema::parse(format, text, &[]);
                    record_name(
                        &schema.map_err(|e| invalid_schema(format!("Invalid schema: {e}")))?,
                    )
                })?;
                let serializer = schemas.register(&subject, format, text).await?;
                (subject, serializer)
            }
            SchemaChoice::Version(version) => {
                let subject = selector.subject(topic, without_schema)?;
                let serializer = schemas.by_version(&subject, *version).await?;
                (subject, serializer)
            }
            SchemaChoice::Latest => {
                let subject = selector.subject(topic, without_schema)?;
                match schemas.latest(&subject).await? {
                    Some(serializer) => (subject, serializer),
                    None if !selector.requires_schema() => return Ok(None),
                    None => {
                        return Err(invalid_schema(format!(
                            "subject {subject} has no schema: send `schema` or `schema_id`"
                        )));
                    }
                }
            }
        };
        if let Some(format) = selector.format {
            serializer = serializer.require_format(format)?;
        }
        let schema_version = match selector.choice {
            SchemaChoice::Version(version) if version > 0 => Some(version),
            _ => schemas.version(&subject, serializer.id).await,
        };
        let summary = SchemaSummary { subject, schema_id: serializer.id, schema_version };
        Ok(Some((serializer, summary)))
    }
}
