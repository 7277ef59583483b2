//! REST v2: consumer instances. An instance lives on the node that created it (`base_uri`) and
//! expires after five minutes without a request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use keld_client::{Consumer, ConsumerConfig, OffsetAndMetadata, OffsetReset, OffsetSpec};
use keld_env::Monotonic;
use keld_types::{GroupId, Offset, PartitionIndex, TopicName, TopicPartition};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::{Value, json};
use tokio::sync::Mutex as AsyncMutex;

use crate::request::Format;
use crate::v2::{BYTES, WAIT_MS, poll_limits, shown};
use crate::{Call, RestError, RestRequest};

const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// Maximum number of consumer instances on a node.
const CONSUMERS_MAX: usize = 1_000;

/// How long a consumer may take to leave its group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum length of a topic pattern. Parsing takes up to a few thousand bytes of memory per input
/// byte.
const PATTERN_BYTES_MAX: usize = 8 << 10;

/// Maximum size of a compiled pattern, which every consumer may hold. Typical patterns need a few
/// kilobytes.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// Compiles a pattern that must match the whole topic name.
fn compiled(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("`topic_pattern` is longer than {PATTERN_BYTES_MAX} bytes"));
    }
    let whole = format!("^(?:{pattern})$");
    let build = |is_unicode| {
        RegexBuilder::new(&whole)
            .unicode(is_unicode)
            .size_limit(COMPILED_BYTES_MAX)
            .dfa_size_limit(COMPILED_BYTES_MAX)
            .build()
    };
    // Topic names are ASCII, and most patterns compile much smaller without Unicode support.
    build(false).or_else(|_| build(true)).map_err(|error| error.to_string())
}

/// A consumer instance. It serves one request at a time.
#[derive(Debug)]
struct Instance {
    consumer: Consumer,
    format: Format,
    topics: Vec<String>,
    /// Polled records that did not fit into the last response.
    left: std::collections::VecDeque<keld_client::ConsumerRecord>,
}

/// User, group and instance name.
type Key = (Option<String>, String, String);

#[derive(Clone, Debug)]
struct InstanceEntry {
    instance: Arc<AsyncMutex<Instance>>,
    seen: Monotonic,
}

/// The consumer instances on this node.
#[derive(Debug, Default)]
pub struct Consumers(Mutex<BTreeMap<Key, InstanceEntry>>);

impl Consumers {
    fn held(&self) -> MutexGuard<'_, BTreeMap<Key, InstanceEntry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops expired instances. Their groups rebalance without them.
    fn sweep(&self, now: Monotonic) {
        let gone: Vec<InstanceEntry> = {
            let mut held = self.held();
            let is_gone = |held: &InstanceEntry| now.saturating_sub(held.seen) >= IDLE_TIMEOUT;
            held.extract_if(.., |_, held| is_gone(held)).map(|(_, held)| held).collect()
        };
        drop(gone);
    }

    fn find(&self, key: &Key, now: Monotonic) -> Result<Arc<AsyncMutex<Instance>>, RestError> {
        let mut held = self.held();
        let found = held.get_mut(key);
        let found =
            found.ok_or_else(|| RestError::missing(40403, "Consumer instance not found."))?;
        found.seen = now;
        Ok(Arc::clone(&found.instance))
    }
}

pub(crate) async fn answer(call: Call, request: &RestRequest) -> Result<Value, RestError> {
    let now = request.client.env().clock.monotonic();
    request.consumers.sweep(now);
    if call == Call::NewConsumer {
        return begin(request, now);
    }
    let key = (request.user.clone(), request.part(0).to_owned(), request.part(1).to_owned());
    if call == Call::EndConsumer {
        let held = request.consumers.held().remove(&key);
        let held = held.ok_or_else(|| RestError::missing(40403, "Consumer instance not found."))?;
        // If a request is still using the instance, it is dropped when that request ends.
        if let Some(instance) = Arc::into_inner(held.instance) {
            instance.into_inner().consumer.close(CLOSE_TIMEOUT).await?;
        }
        return Ok(Value::Null);
    }
    let instance = request.consumers.find(&key, now)?;
    let mut instance = instance.lock().await;
    instance.answer(call, request).await
}

fn begin(request: &RestRequest, now: Monotonic) -> Result<Value, RestError> {
    let (group, body) = (request.part(0), request.json()?);
    let text = |name: &str| match &body[name] {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    };
    let wrong = |what: &str| RestError::unprocessable(42204, what.to_owned());
    let format = text("format");
    let format = Format::of_consumer(format.as_deref()).ok_or_else(|| {
        let format = format.unwrap_or_default();
        wrong(&format!("`format` is binary, json, avro, jsonschema or protobuf, and not {format}"))
    })?;
    let offset_reset = match text("auto.offset.reset").as_deref() {
        None | Some("latest") => OffsetReset::Latest,
        Some("earliest") => OffsetReset::Earliest,
        Some("none") => OffsetReset::None,
        Some(_) => return Err(wrong("`auto.offset.reset` is earliest, latest or none")),
    };
    let number = |name: &str| {
        let read = |text: String| text.parse::<i32>();
        text(name).map(read).transpose().map_err(|_| wrong(&format!("`{name}` is a number")))
    };
    let usual = ConsumerConfig::default();
    let config = ConsumerConfig {
        group: Some(GroupId::new(group)),
        offset_reset,
        auto_commit: text("auto.commit.enable").as_deref() == Some("true"),
        fetch_bytes_min: number("fetch.min.bytes")?.unwrap_or(usual.fetch_bytes_min),
        create_topics: false,
        ..usual
    };
    let name = match text("name").or_else(|| text("id")) {
        Some(name) if !name.is_empty() => name,
        _ => format!("rest-{}", request.client.env().random.uuid()),
    };
    let key = (request.user.clone(), group.to_owned(), name.clone());
    let mut held = request.consumers.held();
    if held.contains_key(&key) {
        let message =
            "Consumer with specified consumer ID already exists in the specified consumer group.";
        return Err(RestError::new(StatusCode::CONFLICT, 40902, message));
    }
    if held.len() >= CONSUMERS_MAX {
        let message = format!("{CONSUMERS_MAX} consumers are here already: end some");
        return Err(RestError::new(StatusCode::SERVICE_UNAVAILABLE, 50301, message));
    }
    let consumer = Consumer::new(&request.client, config)?;
    let instance = Instance { consumer, format, topics: Vec::new(), left: Default::default() };
    held.insert(key, InstanceEntry { instance: Arc::new(AsyncMutex::new(instance)), seen: now });
    drop(held);
    let base =
        format!("{}/consumers/{}/instances/{}", request.base, escaped(group), escaped(&name));
    Ok(json!({ "instance_id": name, "base_uri": base }))
}

/// Percent-encodes a path segment.
fn escaped(name: &str) -> String {
    let letter = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    name.bytes().map(letter).collect()
}

/// Parses a list of partitions. Each is returned with its JSON entry.
fn named(list: &Value) -> Result<Vec<(TopicPartition, &Value)>, RestError> {
    let wrong = || RestError::unprocessable(422, "each has a `topic` and a `partition`");
    let name = |one| {
        let topic: &Value = one;
        let index = topic["partition"].as_i64().and_then(|index| i32::try_from(index).ok());
        let name = topic["topic"].as_str().and_then(|name| name.parse::<TopicName>().ok());
        let (index, name) = index.zip(name).ok_or_else(wrong)?;
        Ok((TopicPartition::new(name, PartitionIndex::new(index)), one))
    };
    list.as_array().ok_or_else(wrong)?.iter().map(name).collect()
}

fn rows(partitions: &[TopicPartition]) -> Value {
    let row = |partition: &TopicPartition| json!({ "topic": partition.topic.as_str(), "partition": partition.partition.get() });
    json!({ "partitions": partitions.iter().map(row).collect::<Vec<_>>() })
}

impl Instance {
    async fn answer(&mut self, call: Call, request: &RestRequest) -> Result<Value, RestError> {
        let body = request.json()?;
        match call {
            Call::Subscribe => self.subscribe(&body)?,
            Call::Subscription => return Ok(json!({ "topics": self.topics })),
            Call::Unsubscribe => {
                self.topics.clear();
                self.consumer.subscribe(Vec::<TopicName>::new())?;
            }
            Call::Consume => return self.records(request).await,
            Call::Commit if body["offsets"].is_array() => {
                // The request gives the last processed offset; Kafka commits the next one.
                let offsets = named(&body["offsets"])?.into_iter().map(|(partition, one)| {
                    let offset = Offset::new(one["offset"].as_i64().unwrap_or(-1) + 1);
                    let metadata = one["metadata"].as_str().unwrap_or_default().to_owned();
                    (partition, OffsetAndMetadata { offset, metadata })
                });
                let offsets = offsets.collect();
                self.consumer.commit_offsets(&offsets).await?;
            }
            Call::Commit => self.consumer.commit().await?,
            Call::Committed => {
                let wanted = named(&body["partitions"])?;
                let wanted: Vec<TopicPartition> = wanted.into_iter().map(|(it, _)| it).collect();
                let committed = self.consumer.committed(&wanted).await?;
                let mut offsets = Vec::new();
                for (partition, at) in committed {
                    let at = at?;
                    offsets.push(json!({
                        "topic": partition.topic.as_str(), "partition": partition.partition.get(),
                        "offset": at.offset.get(), "metadata": at.metadata,
                    }));
                }
                return Ok(json!({ "offsets": offsets }));
            }
            Call::Assign => {
                let wanted = named(&body["partitions"])?;
                self.consumer.assign(wanted.into_iter().map(|(partition, _)| partition))?;
            }
            Call::Assignment => return Ok(rows(&self.consumer.assignment())),
            Call::Seek => {
                self.left.clear();
                for (partition, one) in named(&body["offsets"])? {
                    let offset = one["offset"].as_i64().unwrap_or_default();
                    self.consumer.seek(&partition, Offset::new(offset))?;
                }
            }
            _ => {
                let is_end = call == Call::SeekEnd;
                let spec = if is_end { OffsetSpec::Latest } else { OffsetSpec::Earliest };
                self.left.clear();
                for (partition, _) in named(&body["partitions"])? {
                    self.consumer.seek_to(&partition, spec)?;
                }
            }
        }
        Ok(Value::Null)
    }

    fn subscribe(&mut self, body: &Value) -> Result<(), RestError> {
        let wrong = |what: &str| RestError::unprocessable(422, what.to_owned());
        if let Some(pattern) = body["topic_pattern"].as_str() {
            let pattern = compiled(pattern).map_err(|reason| wrong(&reason))?;
            self.consumer
                .subscribe_matching(move |topic| pattern.is_match(topic.as_str().as_bytes()))?;
            return Ok(());
        }
        let topics = body["topics"].as_array().ok_or_else(|| wrong("`topics` is a list"))?;
        let topics: Option<Vec<TopicName>> =
            topics.iter().map(|topic| topic.as_str()?.parse().ok()).collect();
        let topics = topics.ok_or_else(|| wrong("`topics` are names of topics"))?;
        self.topics = topics.iter().map(|topic| topic.as_str().to_owned()).collect();
        self.consumer.subscribe(topics)?;
        Ok(())
    }

    async fn records(&mut self, request: &RestRequest) -> Result<Value, RestError> {
        if request.accept.contains("vnd.kafka") && Format::of(&request.accept)? != self.format {
            let message = "The requested embedded data format does not match the deserializer for this consumer instance";
            return Err(RestError::new(StatusCode::NOT_ACCEPTABLE, 40601, message));
        }
        let (wait, bytes_max) = poll_limits(request, (WAIT_MS, BYTES))?;
        if self.left.is_empty() {
            self.left.extend(self.consumer.poll(wait).await?);
        }
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(record) = self.left.front() {
            bytes += record.key.iter().chain(&record.value).map(|data| data.len()).sum::<usize>();
            if bytes > bytes_max && !rows.is_empty() {
                break;
            }
            match shown(record, self.format, &request.schemas).await {
                Ok(row) => rows.push(row),
                // Return the earlier records first. The next poll reports the error.
                Err(_) if !rows.is_empty() => break,
                Err(refusal) => return Err(refusal),
            }
            self.left.pop_front();
        }
        Ok(rows.into())
    }
}
