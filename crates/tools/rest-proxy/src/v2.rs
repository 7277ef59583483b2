//! REST v2: topic metadata, producing, and fetching without a consumer instance.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Admin, ConfigResource, ConfigResourceType, Consumer, ConsumerConfig, ConsumerRecord,
    OffsetSpec, Producer, ProducerConfig, ProducerRecord, TopicDescription,
};
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::{Map, Value, json};

use crate::request::Format;
use crate::schemas::{SchemaCache, SchemaSelector, Writer};
use crate::{Call, RestError, RestRequest};

/// Default and maximum time to wait for records.
pub(crate) const WAIT_MS: i64 = 1_000;
const WAIT_MS_MAX: i64 = 30_000;

/// Default and maximum bytes of records in a response.
pub(crate) const BYTES: i64 = 1 << 20;
const BYTES_MAX: i64 = 64 << 20;

/// Timeout for closing an idle producer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn answer(call: Call, request: &RestRequest) -> Result<Value, RestError> {
    let admin = request.admin();
    match call {
        Call::Brokers => {
            let cluster = admin.describe_cluster(false).await?;
            let ids: Vec<i32> = cluster.brokers.iter().map(|broker| broker.broker_id).collect();
            Ok(json!({ "brokers": ids }))
        }
        Call::Topics => {
            let topics = admin.list_topics(true).await?;
            Ok(topics.iter().map(|topic| json!(topic.name.as_str())).collect())
        }
        Call::Topic => {
            let topic = described(&admin, &request.topic(0)?).await?;
            let resource = ConfigResource::new(ConfigResourceType::Topic, topic.name.as_str());
            let configs = admin.describe_configs(&[resource], false, false).await?;
            let configs = configs.into_values().flatten().flatten();
            let configs: Map<String, Value> =
                configs.map(|entry| (entry.name, json!(entry.value))).collect();
            let partitions = partitions(&topic);
            Ok(json!({ "name": topic.name.as_str(), "configs": configs, "partitions": partitions }))
        }
        Call::Partitions => Ok(partitions(&described(&admin, &request.topic(0)?).await?)),
        Call::Partition => {
            let name = request.partition(0)?;
            let all = partitions(&described(&admin, &name.topic).await?);
            let index = json!(name.partition.get());
            let found = all.as_array().into_iter().flatten().find(|it| it["partition"] == index);
            found.cloned().ok_or_else(|| RestError::missing(40402, "Partition not found."))
        }
        Call::Offsets => {
            let (first, end) = bounds(&admin, &request.partition(0)?).await?;
            Ok(json!({ "beginning_offset": first, "end_offset": end }))
        }
        Call::Records => records(request).await,
        _ => produce(request, call == Call::ProduceToPartition).await,
    }
}

pub(crate) async fn described(
    admin: &Admin,
    topic: &TopicName,
) -> Result<TopicDescription, RestError> {
    let found = admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic);
    Ok(found.ok_or_else(|| RestError::missing(40401, "Topic not found."))??)
}

fn partitions(topic: &TopicDescription) -> Value {
    let partition = |found: &keld_client::PartitionDescription| {
        let replicas = found.replicas.iter().map(|id| {
            json!({
                "broker": id.get(), "leader": found.leader == Some(*id),
                "in_sync": found.isr.contains(id),
            })
        });
        json!({
            "partition": found.index.get(),
            "leader": found.leader.map_or(-1, |leader| leader.get()),
            "replicas": replicas.collect::<Vec<_>>(),
        })
    };
    topic.partitions.iter().map(partition).collect()
}

pub(crate) async fn bounds(
    admin: &Admin,
    partition: &TopicPartition,
) -> Result<(i64, i64), RestError> {
    let mut both = [0, 0];
    for (offset, spec) in both.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
        let wanted = BTreeMap::from([(partition.clone(), spec)]);
        let listed = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
        let found = listed.into_values().next();
        let found = found.ok_or_else(|| RestError::missing(40402, "Partition not found."))?;
        *offset = found?.offset.get();
    }
    let [first, end] = both;
    Ok((first, end))
}

/// Reads the `timeout` and `max_bytes` parameters, within their limits.
pub(crate) fn poll_limits(
    request: &RestRequest,
    (wait_ms, bytes): (i64, i64),
) -> Result<(Duration, usize), RestError> {
    let wait_ms = request.number("timeout")?.unwrap_or(wait_ms).clamp(0, WAIT_MS_MAX);
    let bytes = request.number("max_bytes")?.unwrap_or(bytes).clamp(1, BYTES_MAX);
    let wait = Duration::from_millis(u64::try_from(wait_ms).unwrap_or_default());
    Ok((wait, usize::try_from(bytes).unwrap_or(usize::MAX)))
}

pub(crate) async fn shown(
    record: &ConsumerRecord,
    format: Format,
    schemas: &SchemaCache,
) -> Result<Value, RestError> {
    Ok(json!({
        "topic": record.partition.topic.as_str(),
        "key": format.write_key(record.key.as_ref(), schemas).await?,
        "value": format.write(record.value.as_ref(), schemas).await?,
        "partition": record.partition.partition.get(),
        "offset": record.offset.get(),
    }))
}

/// Fetches from one partition, for clients that track their own offset.
async fn records(request: &RestRequest) -> Result<Value, RestError> {
    let (partition, format) = (request.partition(0)?, Format::of(&request.accept)?);
    let (wait, bytes_max) = poll_limits(request, (WAIT_MS, BYTES))?;
    let (first, end) = bounds(&request.admin(), &partition).await?;
    let from = request.number("offset")?.unwrap_or(first);
    if !(first..=end).contains(&from) {
        let message = format!("there are the offsets {first} to {end}, and no {from}");
        return Err(RestError::missing(40402, message));
    }
    let config = ConsumerConfig {
        auto_commit: false,
        create_topics: false,
        partition_fetch_bytes_max: i32::try_from(bytes_max).unwrap_or(i32::MAX),
        ..ConsumerConfig::default()
    };
    let mut consumer = Consumer::new(&request.client, config)?;
    consumer.assign([partition.clone()])?;
    consumer.seek(&partition, Offset::new(from))?;
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for record in consumer.poll(wait).await? {
        bytes += record.key.iter().chain(&record.value).map(|data| data.len()).sum::<usize>();
        if bytes > bytes_max && !rows.is_empty() {
            break;
        }
        rows.push(shown(&record, format, &request.schemas).await?);
    }
    Ok(rows.into())
}

/// How the keys or the values of a produce request are serialised.
enum Data {
    Plain(Format),
    By(Writer),
}

impl Data {
    /// Uses the request's key or value schema if the format has schemas.
    async fn of(
        request: &RestRequest,
        format: Format,
        part: &str,
        (topic, body): (&TopicName, &Value),
    ) -> Result<Self, RestError> {
        let Format::Schema(kind) = format else { return Ok(Self::Plain(format)) };
        let selector = SchemaSelector {
            id: body[format!("{part}_schema_id")].as_i64(),
            text: body[format!("{part}_schema")].as_str(),
            version: None,
        };
        if selector.id.is_none() && selector.text.is_none() {
            let mut records = body["records"].as_array().into_iter().flatten();
            if records.any(|record| !record[part].is_null()) {
                let code = if part == "key" { 42201 } else { 42202 };
                let message =
                    format!("Request includes {part}s but does not include {part} schema");
                return Err(RestError::unprocessable(code, message));
            }
            return Ok(Self::Plain(Format::Json));
        }
        let subject = format!("{topic}-{part}");
        Ok(Self::By(request.schemas.writer(&subject, kind, selector).await?))
    }

    fn write(&self, value: Option<&Value>) -> Result<Option<Bytes>, RestError> {
        match self {
            Self::Plain(format) => format.read(value),
            Self::By(writer) => writer.write(value),
        }
    }

    fn schema_id(&self) -> Option<i64> {
        match self {
            Self::Plain(_) => None,
            Self::By(writer) => Some(writer.id),
        }
    }
}

/// Produces records and returns an offset or an error for each.
async fn produce(request: &RestRequest, is_to_partition: bool) -> Result<Value, RestError> {
    let format = Format::of(&request.content_type)?;
    let (topic, body) = (request.topic(0)?, request.json()?);
    let fixed = match is_to_partition {
        true => Some(request.partition(0)?.partition),
        false => None,
    };
    let Some(records) = body["records"].as_array() else {
        return Err(RestError::unprocessable(422, "`records` is a list of records"));
    };
    // Fail if the topic does not exist: producing never creates one.
    described(&request.admin(), &topic).await?;
    let keys = Data::of(request, format, "key", (&topic, &body)).await?;
    let values = Data::of(request, format, "value", (&topic, &body)).await?;
    let config = ProducerConfig { create_topics: false, ..ProducerConfig::default() };
    let producer = Producer::new(&request.client, config)?;
    let mut deliveries = Vec::with_capacity(records.len());
    for record in records {
        let own = record["partition"].as_i64().map(i32::try_from).transpose();
        let own = own.map_err(|_| RestError::missing(40402, "Partition not found."))?;
        let record = ProducerRecord {
            partition: fixed.or(own.map(PartitionIndex::new)),
            key: keys.write(record.get("key"))?,
            value: values.write(record.get("value"))?,
            ..ProducerRecord::new(topic.clone(), "")
        };
        deliveries.push(producer.send(record).await);
    }
    let mut offsets = Vec::with_capacity(deliveries.len());
    for delivery in deliveries {
        let delivered = match delivery {
            Ok(delivery) => delivery.await,
            Err(error) => Err(error),
        };
        offsets.push(match delivered {
            Ok(written) => json!({
                "partition": written.partition.partition.get(), "offset": written.offset.get(),
                "error_code": null, "error": null,
            }),
            // Error code 1 is not retriable, and 2 is.
            Err(error) => {
                let may_retry = error.code().is_none_or(|code| code.is_retriable());
                json!({
                    "partition": null, "offset": null, "error_code": 1 + u8::from(may_retry),
                    "error": error.to_string(),
                })
            }
        });
    }
    producer.close(CLOSE_TIMEOUT).await?;
    Ok(json!({
        "offsets": offsets, "key_schema_id": keys.schema_id(), "value_schema_id": values.schema_id(),
    }))
}
