//! `kafka-verifiable-producer`, `kafka-verifiable-consumer` and `kafka-verifiable-share-consumer`.
//! They print one JSON event per line, so that test harnesses can compare produced and consumed
//! records.

mod consumer;
mod producer;
mod share_consumer;

use keld_client::ConsumerRecord;
use keld_env::Env;
use keld_types::TopicPartition;
use serde_json::{Map, Value, json};

pub(super) use consumer::{
    PURPOSE as CONSUMER_PURPOSE, SPECS as CONSUMER_SPECS, run as run_consumer,
};
pub(super) use producer::{
    PURPOSE as PRODUCER_PURPOSE, SPECS as PRODUCER_SPECS, run as run_producer,
};
pub(super) use share_consumer::{
    PURPOSE as SHARE_CONSUMER_PURPOSE, SPECS as SHARE_CONSUMER_SPECS, run as run_share_consumer,
};

use keld_terminal::stdio::Terminal;

/// Prints an event of a verifiable producer or consumer as one line of JSON, with the additional
/// fields in `more`.
fn print_event(terminal: &mut Terminal, env: &Env, name: &str, more: Value) {
    let mut event = Map::new();
    event.insert("timestamp".to_owned(), json!(env.clock.wall_ms()));
    event.insert("name".to_owned(), json!(name));
    if let Value::Object(more) = more {
        event.extend(more);
    }
    terminal.line(Value::Object(event).to_string());
    // The harness reacts to each event as it arrives.
    terminal.flush();
}

fn partition_json(partition: &TopicPartition) -> Value {
    json!({ "topic": partition.topic.as_str(), "partition": partition.partition.get() })
}

/// Returns the JSON fields of the event that a verifiable consumer prints for each record with
/// `--verbose`.
fn record_data(record: &ConsumerRecord) -> Value {
    let text = |bytes: &Option<bytes::Bytes>| {
        bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    };
    json!({
        "key": text(&record.key),
        "value": text(&record.value),
        "topic": record.partition.topic.as_str(),
        "partition": record.partition.partition.get(),
        "offset": record.offset.get(),
    })
}
