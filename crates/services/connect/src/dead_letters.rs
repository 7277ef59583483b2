//! Builds dead-letter records with Kafka Connect's `__connect.errors.*` headers.

use bytes::Bytes;
use keld_client::ProducerRecord;
use keld_pipes::{Item, Payload, Pipe, PipeDirection};
use keld_record::Header;
use keld_types::TopicName;

use crate::output_topics::batch_bytes;

/// The maximum length in characters of the error message in a dead-letter record. The message may
/// quote the failed record.
const REASON_CHARS_MAX: usize = 1000;

/// The name of the header that marks a truncated dead-letter record. Its value is the original size
/// in bytes.
const TRUNCATED: &str = "__connect.errors.truncated";

/// A record that a pipe cannot deliver, with the stage and reason of the failure.
#[derive(Debug)]
pub(crate) struct DeadLetter {
    /// The record that the pipe could not deliver, as modified by the transforms that ran before
    /// the failure.
    pub(crate) item: Item,
    /// The pipe stage at which the record failed: `source`, `schema`, `step.N` (transform N), `produce` or
    /// `sink`.
    pub(crate) stage: String,
    pub(crate) reason: String,
}

impl DeadLetter {
    /// Creates the dead-letter entry for a record that its output topic rejects for `reason`.
    pub(crate) fn rejected(record: ProducerRecord, reason: String) -> Self {
        let item = Item {
            topic: record.topic.to_string(),
            timestamp_ms: record.timestamp.unwrap_or(-1),
            key: record.key,
            value: record.value.map_or(Payload::Nothing, Payload::Bytes),
            headers: record.headers.into_iter().map(|it| (it.key, it.value)).collect(),
            ..Item::default()
        };
        Self { item, stage: "produce".to_owned(), reason }
    }

    /// Builds the record for the pipe's dead-letter topic, truncated if it would exceed
    /// `bytes_max`.
    pub(crate) fn into_record(self, pipe: &Pipe, bytes_max: usize) -> ProducerRecord {
        let Self { item, stage, reason } = self;
        let value = item.bytes();
        let own_headers = item.headers.len();
        let mut headers: Vec<Header> =
            item.headers.into_iter().map(|(key, value)| Header { key, value }).collect();
        let is_consumed = matches!(pipe.way, PipeDirection::Out { .. });
        for (name, value) in [
            ("topic", Some(item.topic).filter(|topic| !topic.is_empty())),
            ("partition", is_consumed.then(|| item.partition.to_string())),
            ("offset", is_consumed.then(|| item.offset.to_string())),
            ("timestamp", is_consumed.then(|| item.timestamp_ms.to_string())),
            ("connector.name", Some(pipe.name.clone())),
            ("class.name", Some(pipe.kind().name.to_owned())),
            ("stage", Some(stage)),
            ("exception.message", Some(reason.chars().take(REASON_CHARS_MAX).collect())),
        ] {
            headers.extend(value.map(|it| Header::new(format!("__connect.errors.{name}"), it)));
        }
        let topic = TopicName::new(pipe.errors.as_str());
        let mut record = ProducerRecord {
            topic,
            partition: None,
            timestamp: None,
            key: item.key,
            value,
            headers,
        };
        let bytes = batch_bytes(&record);
        if bytes > bytes_max {
            record.headers.push(Header::new(TRUNCATED, bytes.to_string()));
            truncate(&mut record, own_headers, bytes_max);
        }
        record
    }
}

/// Shrinks a dead-letter record to `bytes_max` by truncating its value. If even an empty value
/// would not fit, it also drops the original record's headers (the first `own_headers`) and then
/// truncates the key as needed.
fn truncate(record: &mut ProducerRecord, own_headers: usize, bytes_max: usize) {
    let shorten = |bytes: &mut Option<Bytes>, excess: usize| {
        bytes.iter_mut().for_each(|bytes| bytes.truncate(bytes.len().saturating_sub(excess)));
    };
    if batch_bytes(record) - record.value.as_ref().map_or(0, Bytes::len) > bytes_max {
        record.headers.drain(..own_headers);
    }
    let excess = batch_bytes(record).saturating_sub(bytes_max);
    shorten(&mut record.value, excess);
    let excess = batch_bytes(record).saturating_sub(bytes_max);
    shorten(&mut record.key, excess);
}

/// The warning for copies of database `tables` that have not applied every change.
pub(crate) fn rejected_changes(tables: &str) -> String {
    format!(
        "the copy of {tables} lacks changes that were rejected: the dead-letter topic has the \
         reasons; correct them, and run keld pipe resync"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_letter_is_truncated_to_the_size_limit_whichever_part_is_large() {
        let settings = [("source".to_owned(), "http".to_owned())].into();
        let pipe = Pipe::parse("web", &settings, crate::KINDS).expect("valid");
        let filler = |length: usize| Bytes::from(vec![b'x'; length]);
        for [key, value, header, reason] in
            [[1, 9000, 1, 1], [9000, 1, 1, 1], [1, 1, 9000, 1], [9000; 4], [1, 1, 1, 9000]]
        {
            let item = Item {
                key: Some(filler(key)),
                value: Payload::Bytes(filler(value)),
                headers: vec![("own".into(), Some(filler(header)))],
                ..Item::default()
            };
            let letter = DeadLetter { item, stage: "sink".to_owned(), reason: "r".repeat(reason) };
            let record = letter.into_record(&pipe, 5000);
            assert!(batch_bytes(&record) <= 5000, "{key} {value} {header} {reason}");
            let is_marked = record.headers.iter().any(|header| header.key == TRUNCATED);
            assert_eq!(is_marked, key + value + header > 3);
        }
    }
}
