//! Produces the records of a v2 request.
//!
//! Every record is serialized before the first is sent. An error status therefore means that
//! nothing was written, and the client can repeat the request without creating duplicates.

use axum::response::Response;
use bytes::Bytes;
use keld_client::{ClientError, ProducerRecord, RecordMetadata};
use keld_types::{PartitionIndex, TopicName};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::embedded_format::{Format, decode_base64};
use crate::error::{RestError, Result};
use crate::json::{Integer, Object, compact, present};
use crate::producer::send;
use crate::request::{Request, ok};
use crate::schemas::Serializer;
use crate::topic_lookup;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProduceRequest<'a> {
    #[serde(borrow)]
    records: Vec<Object<Record<'a>>>,
    key_schema: Option<String>,
    key_schema_id: Option<Integer<i32>>,
    value_schema: Option<String>,
    value_schema_id: Option<Integer<i32>>,
    #[serde(rename = "validate_only", alias = "dry_run")]
    _validate_only: Option<IgnoredAny>,
}

/// A record in a v2 REST produce request. Unknown fields are an error. If they were ignored, a
/// payload that the client forgot to wrap in `value` would be produced as a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    /// The record's value as raw JSON. `None` if the field is missing, and `Some(None)` for an
    /// explicit `null`.
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<Option<&'a RawValue>>,
    partition: Option<Integer<i32>>,
    // A consumed record has these two, and may be posted again as it is.
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
}

#[derive(Serialize)]
struct ProduceResponse {
    offsets: Vec<RecordResult>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Default, Serialize)]
struct RecordResult {
    partition: Option<i32>,
    offset: Option<i64>,
    /// The error code for a record that was not produced: 2 if a retry may succeed, and 1 if it
    /// cannot. `None` if the record was produced.
    error_code: Option<u8>,
    error: Option<String>,
}

impl From<Result<RecordMetadata, ClientError>> for RecordResult {
    fn from(delivery: Result<RecordMetadata, ClientError>) -> Self {
        match delivery {
            Ok(written) => Self {
                partition: Some(written.partition.partition.get()),
                offset: Some(written.offset.get()),
                ..Self::default()
            },
            Err(error) => {
                let is_retriable = !matches!(error, ClientError::Record { .. })
                    && error.code().is_none_or(|code| code.is_retriable());
                let error_code = Some(if is_retriable { 2 } else { 1 });
                Self { error_code, error: Some(error.to_string()), ..Self::default() }
            }
        }
    }
}

/// Converts either the keys or the values of a request to bytes.
struct Encoder {
    /// The part of each record that is encoded: `key` or `value`.
    part: &'static str,
    format: Format,
    serializer: Option<Serializer>,
}

impl Encoder {
    async fn new(
        request: &Request,
        format: Format,
        part: &'static str,
        (id, text): (Option<Integer<i32>>, Option<&str>),
    ) -> Result<Self> {
        let serializer = match (format, id, text) {
            (Format::Schema(format), Some(Integer(id)), _) => {
                Some(request.schemas.by_id(id).await?.require_format(format)?)
            }
            (Format::Schema(format), None, Some(text)) => {
                let subject = format!("{}-{part}", request.topic()?);
                Some(request.schemas.register(&subject, format, text).await?)
            }
            _ => None,
        };
        Ok(Self { part, format, serializer })
    }

    fn encode(&self, index: usize, data: &RawValue) -> Result<Bytes> {
        let part = self.part;
        let encoded = match (&self.serializer, self.format) {
            (Some(serializer), _) => serializer.serialize(data),
            (None, Format::Schema(_)) => {
                let code = if part == "key" { 42201 } else { 42202 };
                let message =
                    format!("Request includes {part}s but does not include {part} schema");
                return Err(RestError::unprocessable(code, message));
            }
            (None, Format::Binary) => decode_base64(data).ok_or_else(|| {
                let message = "expected a base64 string: to produce JSON, send Content-Type \
                               application/vnd.kafka.json.v2+json";
                RestError::unprocessable(42208, message)
            }),
            (None, Format::Json | Format::String) => Ok(compact(data).into()),
        };
        encoded.map_err(|error| error.at(format!("records[{index}].{part}")))
    }

    fn schema_id(&self) -> Option<i32> {
        self.serializer.as_ref().map(|serializer| serializer.id)
    }
}

/// Produces records and returns an offset or an error for each.
pub(crate) async fn records(request: &Request) -> Result<Response> {
    let format = Format::from_header(request.header("content-type"))?;
    let body: ProduceRequest<'_> = request.json_v2(422)?;
    let topic = topic_lookup::topic(&request.admin(), &request.topic()?).await?;
    let path_partition = match request.optional_param("partition") {
        Some(_) => Some(request.partition()?.partition),
        None => None,
    };
    let exists = |index| topic.partitions.iter().any(|partition| partition.index == index);
    if path_partition.is_some_and(|index| !exists(index)) {
        return Err(RestError::partition_not_found());
    }
    let key_schema = (body.key_schema_id, body.key_schema.as_deref());
    let keys = Encoder::new(request, format, "key", key_schema).await?;
    let value_schema = (body.value_schema_id, body.value_schema.as_deref());
    let values = Encoder::new(request, format, "value", value_schema).await?;

    let mut records = Vec::with_capacity(body.records.len());
    for (index, Object(record)) in body.records.iter().enumerate() {
        if record.key.is_none() && record.value.is_none() {
            let message = format!("records[{index}] has no `value`");
            return Err(RestError::unprocessable(422, message));
        }
        let partition = record.partition.map(|Integer(index)| PartitionIndex::new(index));
        let record = ProducerRecord {
            partition: path_partition.or(partition),
            key: record.key.map(|key| keys.encode(index, key)).transpose()?,
            value: record.value.flatten().map(|value| values.encode(index, value)).transpose()?,
            ..ProducerRecord::new(topic.name.clone(), "")
        };
        records.push(match record.partition {
            Some(index) if !exists(index) => Err(no_such_partition(&topic.name, index)),
            _ => Ok(record),
        });
    }
    let offsets =
        send(request, &topic, records).await?.into_iter().map(RecordResult::from).collect();
    ok(ProduceResponse {
        offsets,
        key_schema_id: keys.schema_id(),
        value_schema_id: values.schema_id(),
    })
}

fn no_such_partition(topic: &TopicName, index: PartitionIndex) -> ClientError {
    ClientError::Record {
        topic: topic.clone(),
        reason: format!("partition {index} does not exist"),
    }
}
