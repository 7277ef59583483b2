//! Produces a single record.

use std::time::Duration;

use keld_client::{Client, Producer, ProducerConfig};
use serde::Serialize;

use crate::command_error::Failure;
use crate::json_record;
use crate::schema_serde::{Schemas, ValueFormat};
use crate::shared_arguments::topic_name;

/// Selects whether a record's key and value are encoded from JSON with the latest schema of their
/// Schema Registry subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SchemaEncoding {
    /// Whether to encode the key with the latest schema of the subject `TOPIC-key`.
    pub key: bool,
    /// Whether to encode the value with the latest schema of the subject `TOPIC-value`.
    pub value: bool,
}

/// The position of a produced record.
#[derive(Clone, Debug, Serialize)]
pub struct WrittenRecord {
    topic: String,
    partition: i32,
    offset: i64,
    timestamp: i64,
}

/// Produces one record, given as a line in the format of `keld produce -J`.
pub async fn write_record(
    client: &Client,
    topic: &str,
    line: &[u8],
    encoding: SchemaEncoding,
) -> Result<WrittenRecord, Failure> {
    let topic = topic_name(topic)?;
    let read =
        json_record::read(line, &topic).map_err(|error| Failure::usage(error.to_string()))?;
    let mut record = read.record;
    record.partition = read.partition;
    let parts =
        [("key", encoding.key, &mut record.key), ("value", encoding.value, &mut record.value)];
    for (part, is_encoded, data) in parts {
        if let Some(data) = data.as_mut().filter(|_| is_encoded)
            && let Some(mut schemas) = Schemas::new(client, ValueFormat::Auto)
        {
            *data = schemas.written(ValueFormat::Auto, &format!("{topic}-{part}"), data).await?;
        }
    }
    let config = ProducerConfig {
        create_topics: false,
        linger: Duration::ZERO,
        request_bytes_max: 32 << 20,
        ..ProducerConfig::default()
    };
    let producer = Producer::new(client, config)?;
    let written = producer.send(record).await?.await?;
    Ok(WrittenRecord {
        topic: topic.to_string(),
        partition: written.partition.partition.get(),
        offset: written.offset.get(),
        timestamp: written.timestamp,
    })
}

/// An example of the JSON that the latest schema of `subject` accepts, if the subject has a schema.
pub async fn template(client: &Client, subject: &str) -> Result<Option<String>, Failure> {
    let mut schemas = keld_client::Schemas::new(client);
    let Some(id) = schemas.latest(subject).await? else { return Ok(None) };
    Ok(Some(schemas.schema(id).await?.template().to_text()))
}
