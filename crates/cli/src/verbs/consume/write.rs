//! One record written from where people look at others.

use std::time::Duration;

use keld_client::{Client, Producer, ProducerConfig};
use serde_json::{Value, json};

use crate::failure::{Failure, Refused};
use crate::json_record;
use crate::schemas::{Schemas, ValueFormat};
use crate::shared::topic_name;

/// Writes one record, given as `keld produce -J` reads it, and says where it is. By the schema of its
/// subject, if that is asked.
pub async fn write_record(
    client: &Client,
    topic: &str,
    line: &[u8],
    is_by_schema: bool,
) -> Result<Value, Refused> {
    Ok(write(client, topic, line, is_by_schema).await?)
}

async fn write(
    client: &Client,
    topic: &str,
    line: &[u8],
    is_by_schema: bool,
) -> Result<Value, Failure> {
    let topic = topic_name(topic)?;
    let read = json_record::read(line, &topic).map_err(Failure::usage)?;
    let mut record = read.record;
    record.partition = read.partition;
    if let Some(value) = record.value.as_ref().filter(|_| is_by_schema)
        && let Some(mut schemas) = Schemas::new(client, ValueFormat::Auto)
    {
        let subject = format!("{topic}-value");
        record.value = Some(schemas.written(ValueFormat::Auto, &subject, value).await?);
    }
    let config = ProducerConfig {
        create_topics: false,
        linger: Duration::ZERO,
        request_bytes_max: 32 << 20,
        ..ProducerConfig::default()
    };
    let producer = Producer::new(client, config)?;
    let written = producer.send(record).await?.await?;
    Ok(json!({
        "topic": topic.as_str(),
        "partition": written.partition.partition.get(),
        "offset": written.offset.get(),
        "timestamp": written.timestamp,
    }))
}
