//! Builds dead-letter records with Kafka Connect's `__connect.errors.*` headers.

use bytes::Bytes;
use keld_client::ProducerRecord;
use keld_pipes::{Item, Pipe};
use keld_record::Header;
use keld_types::TopicName;

/// Dead-letter values are truncated to this size, so that they fit into a record.
const VALUE_BYTES_MAX: usize = 512 * 1024;

/// The dead-letter record for an item that failed at `stage`. It has the item as transformed so
/// far.
pub(crate) fn dead_letter(pipe: &Pipe, item: &Item, stage: &str, reason: &str) -> ProducerRecord {
    let mut headers: Vec<Header> = item
        .headers
        .iter()
        .map(|(key, value)| Header { key: key.clone(), value: value.clone() })
        .collect();
    let is_read = !item.topic.is_empty();
    for (name, value) in [
        ("topic", is_read.then(|| item.topic.clone())),
        ("partition", is_read.then(|| item.partition.to_string())),
        ("offset", is_read.then(|| item.offset.to_string())),
        ("connector.name", Some(pipe.name.clone())),
        ("class.name", Some(pipe.kind().name.to_owned())),
        ("stage", Some(stage.to_owned())),
        ("exception.message", Some(reason.to_owned())),
    ] {
        if let Some(value) = value {
            headers.push(Header::new(format!("__connect.errors.{name}"), value));
        }
    }
    let value = item.bytes().map(|bytes| bytes.slice(..bytes.len().min(VALUE_BYTES_MAX)));
    ProducerRecord {
        topic: TopicName::new(pipe.errors.as_str()),
        partition: None,
        timestamp: None,
        key: item.key.clone().filter(|key: &Bytes| key.len() <= VALUE_BYTES_MAX / 2),
        value,
        headers,
    }
}
