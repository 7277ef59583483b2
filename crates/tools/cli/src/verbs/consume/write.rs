//! Produces a single record for the web console.

use std::time::Duration;

use keld_client::{Client, Producer, ProducerConfig};
use serde_json::{Value, json};

use keld_ops::failure::{Failure, Refused};
use keld_ops::json_record;
use keld_ops::schemas::{Schemas, ValueFormat};
use keld_ops::shared::topic_name;

/// Produces one record in the format of `keld produce -J` and returns its partition and offset.
/// `by_schema` lists which of `key` and `value` to encode from JSON with their subject's latest
/// schema.
pub async fn write_record(
    client: &Client,
    topic: &str,
    line: &[u8],
    by_schema: &[&str],
) -> Result<Value, Refused> {
    Ok(write(client, topic, line, by_schema).await?)
}

async fn write(
    client: &Client,
    topic: &str,
    line: &[u8],
    by_schema: &[&str],
) -> Result<Value, Failure> {
    let topic = topic_name(topic)?;
    let read = json_record::read(line, &topic).map_err(Failure::usage)?;
    let mut record = read.record;
    record.partition = read.partition;
    for (part, data) in [("key", &mut record.key), ("value", &mut record.value)] {
        if let Some(data) = data.as_mut().filter(|_| by_schema.contains(&part))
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
    Ok(json!({
        "topic": topic.as_str(),
        "partition": written.partition.partition.get(),
        "offset": written.offset.get(),
        "timestamp": written.timestamp,
    }))
}
