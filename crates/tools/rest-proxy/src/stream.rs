//! Streams a topic as server-sent events, one per record. Each event id has the next offset of
//! every partition, so a client that reconnects with `Last-Event-ID`, as browsers do, gets each
//! record exactly once.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use keld_client::{Consumer, ConsumerConfig, ConsumerRecord, OffsetSpec};
use keld_types::base64;
use keld_types::{Offset, TopicPartition};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::v2::described;
use crate::{RestError, RestRequest};

/// Events buffered for a slow client. Consumption pauses while the buffer is full.
const BUFFERED_EVENTS_MAX: usize = 64;

/// Keep-alive interval. Proxies close connections that look idle.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The next offset of each partition.
type Positions = BTreeMap<i32, i64>;

pub(crate) async fn answer(request: RestRequest) -> Result<Response, RestError> {
    let topic = described(&request.admin(), &request.topic(0)?).await?;
    let indexes = topic.partitions.iter().map(|partition| partition.index);
    let partitions: Vec<TopicPartition> =
        indexes.map(|index| TopicPartition::new(topic.name.clone(), index)).collect();
    let after = request.last_event.as_deref().filter(|id| !id.is_empty());
    let mut positions = after.map(read).transpose()?.unwrap_or_default();
    let from = request.query.iter().find(|(name, _)| name == "from").map(|(_, from)| &**from);
    let spec = match from {
        Some("earliest" | "beginning") => OffsetSpec::Earliest,
        None | Some("latest" | "end") => OffsetSpec::Latest,
        Some(other) => {
            let message = format!("`from` is earliest or latest, and not {other}");
            return Err(RestError::new(StatusCode::BAD_REQUEST, 400, message));
        }
    };
    let config =
        ConsumerConfig { auto_commit: false, create_topics: false, ..ConsumerConfig::default() };
    let mut consumer = Consumer::new(&request.client, config)?;
    consumer.assign(partitions.iter().cloned())?;
    for partition in &partitions {
        match positions.get(&partition.partition.get()) {
            Some(offset) => consumer.seek(partition, Offset::new(*offset))?,
            None => consumer.seek_to(partition, spec)?,
        }
    }
    for partition in &partitions {
        // Resolve the positions now, so that records produced while the response is in flight are
        // included.
        let position = consumer.position(partition).await?;
        positions.insert(partition.partition.get(), position.get());
    }
    let (events, mut received) = mpsc::channel::<Bytes>(BUFFERED_EVENTS_MAX);
    let task = async move {
        let gone = events.clone();
        tokio::select! {
            () = follow(&mut consumer, positions, &events) => {}
            () = gone.closed() => {}
        }
    };
    request.client.env().spawn.spawn("stream of records", Box::pin(task));
    let body = stream::poll_fn(move |context| received.poll_recv(context));
    let headers = [
        (header::CONTENT_TYPE.as_str(), "text/event-stream"),
        (header::CACHE_CONTROL.as_str(), "no-store"),
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, Body::from_stream(body.map(Ok::<_, Infallible>))).into_response())
}

async fn follow(consumer: &mut Consumer, mut positions: Positions, events: &mpsc::Sender<Bytes>) {
    // Gives a client that has not received a record yet an id to resume from.
    let begin = format!("id: {}\nevent: begin\ndata: {{}}\n\n", written(&positions));
    let mut is_connected = events.send(begin.into()).await.is_ok();
    while is_connected {
        match consumer.poll(KEEP_ALIVE_INTERVAL).await {
            Ok(records) if records.is_empty() => {
                is_connected = events.send(":\n\n".into()).await.is_ok()
            }
            Ok(records) => {
                for record in records {
                    let next = record.offset.next().get();
                    positions.insert(record.partition.partition.get(), next);
                    let event =
                        format!("id: {}\ndata: {}\n\n", written(&positions), shown(&record));
                    is_connected = is_connected && events.send(event.into()).await.is_ok();
                }
            }
            Err(error) => {
                let body = json!({ "message": error.to_string() });
                // End the stream. The client reconnects with the last id.
                events.send(format!("event: error\ndata: {body}\n\n").into()).await.ok();
                return;
            }
        }
    }
}

fn written(positions: &Positions) -> String {
    let positions = positions.iter().map(|(partition, offset)| format!("{partition}:{offset}"));
    positions.collect::<Vec<_>>().join(",")
}

fn read(text: &str) -> Result<Positions, RestError> {
    let position = |part: &str| {
        let (partition, offset) = part.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse::<i64>().ok().filter(|offset| *offset >= 0)?))
    };
    let positions: Option<Positions> = text.split(',').map(position).collect();
    positions.ok_or_else(|| {
        let message = format!("{text} is no id of an event from here");
        RestError::new(StatusCode::BAD_REQUEST, 400, message)
    })
}

/// A record as JSON. Keys and values that are not UTF-8 are base64-encoded.
fn shown(record: &ConsumerRecord) -> Value {
    let mut shown = json!({
        "partition": record.partition.partition.get(), "offset": record.offset.get(),
        "timestamp": record.timestamp,
    });
    for (name, data) in [("key", &record.key), ("value", &record.value)] {
        match data.as_deref().map(std::str::from_utf8) {
            None => shown[name] = Value::Null,
            Some(Ok(text)) => shown[name] = json!(text),
            Some(Err(_)) => {
                let bytes = data.as_deref().unwrap_or_default();
                shown[format!("{name}_base64")] = json!(base64::encode(bytes));
            }
        }
    }
    shown
}
