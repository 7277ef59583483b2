//! Produces the records of v3 requests. Each record succeeds or fails on its own.

use std::collections::BTreeSet;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use keld_client::{ProducerRecord, TopicDescription};
use keld_record::Header;
use keld_types::PartitionIndex;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::key_value_serialization::{Data, DataEncoder, DataSummary};
use crate::embedded_format::decode_base64;
use crate::error::{RestError, Result};
use crate::json::{Integer, Object, Timestamp};
use crate::request::Request;
use crate::{producer, topic_lookup};

/// A record in a v3 REST produce request. Unknown fields are an error. If they were ignored, a
/// payload that the client forgot to wrap in `value` would be produced as a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    /// The ID that the client gives this record in a batch produce request. It is declared here
    /// only so that it is not rejected as an unknown field.
    #[serde(rename = "id")]
    _id: Option<IgnoredAny>,
    partition_id: Option<Integer<i32>>,
    timestamp: Option<Timestamp>,
    #[serde(borrow)]
    headers: Option<Vec<RecordHeader<'a>>>,
    #[serde(borrow)]
    key: Option<Object<Data<'a>>>,
    #[serde(borrow)]
    value: Option<Object<Data<'a>>>,
    #[serde(rename = "validate_only", alias = "dry_run")]
    _validate_only: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordHeader<'a> {
    name: String,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
}

/// The part of a REST response that describes one successfully produced record.
#[derive(Serialize)]
struct Produced<'a> {
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    offset: i64,
    /// The record's timestamp in milliseconds since the epoch. Confluent's REST Proxy returns a
    /// string here. Keld keeps the number for compatibility with its earlier releases.
    timestamp: i64,
    key: Option<DataSummary>,
    value: Option<DataSummary>,
}

#[derive(Serialize)]
struct RecordResponse<'a> {
    /// The status of a successfully produced record, which is always 200.
    error_code: u16,
    #[serde(flatten)]
    record: Produced<'a>,
}

#[derive(Deserialize)]
struct BatchRequest<'a> {
    #[serde(borrow)]
    entries: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct EntryId {
    id: String,
}

#[derive(Serialize)]
struct BatchResponse<'a> {
    successes: Vec<BatchResult<Produced<'a>>>,
    failures: Vec<BatchResult<RestError>>,
}

#[derive(Serialize)]
struct BatchResult<T> {
    id: String,
    #[serde(flatten)]
    result: T,
}

fn invalid_record(error: serde_json::Error) -> RestError {
    RestError::bad_request(format!("invalid record: {error}"))
}

impl RecordHeader<'_> {
    fn decode(self) -> Result<Header> {
        let invalid = || RestError::bad_request(format!("header {} is not base64", self.name));
        let value = self.value.map(|value| decode_base64(value).ok_or_else(invalid)).transpose()?;
        Ok(Header { key: Bytes::from(self.name), value })
    }
}

/// Parses one record of a produce request and serializes its key and value. Also returns the
/// descriptions of that key and value for the response.
async fn encode(
    json: &RawValue,
    topic: &TopicDescription,
    encoder: &mut DataEncoder<'_>,
) -> Result<(ProducerRecord, [Option<DataSummary>; 2])> {
    let Object::<Record<'_>>(record) = serde_json::from_str(json.get()).map_err(invalid_record)?;
    let partition = record.partition_id.map(|Integer(index)| PartitionIndex::new(index));
    if partition.is_some_and(|index| topic.partitions.iter().all(|known| known.index != index)) {
        return Err(RestError::partition_not_found());
    }
    let headers = record.headers.unwrap_or_default().into_iter().map(RecordHeader::decode);
    let headers = headers.collect::<Result<_>>()?;
    let mut encoded = [(None, None), (None, None)];
    for (slot, (part, data)) in
        encoded.iter_mut().zip([("key", record.key), ("value", record.value)])
    {
        if let Some(Object(data)) = data {
            let (bytes, summary) =
                encoder.encode(part, &data).await.map_err(|error| error.at(part))?;
            *slot = (bytes, Some(summary));
        }
    }
    let [(key, key_summary), (value, value_summary)] = encoded;
    let record = ProducerRecord {
        partition,
        timestamp: record.timestamp.map(|Timestamp(millis)| millis),
        key,
        value,
        headers,
        ..ProducerRecord::new(topic.name.clone(), "")
    };
    Ok((record, [key_summary, value_summary]))
}

/// Produces the records in order and returns the outcome of each.
async fn produce<'a>(
    request: &'a Request,
    records: &[&RawValue],
) -> Result<Vec<Result<Produced<'a>>>> {
    let topic = topic_lookup::topic(&request.admin(), &request.topic()?).await?;
    let mut encoder = DataEncoder::new(&topic.name, &request.schemas);
    let (mut encoded, mut summaries) = (Vec::new(), Vec::new());
    for json in records {
        let (record, summary) = match encode(json, &topic, &mut encoder).await {
            Ok((record, summary)) => (Ok(record), summary),
            Err(error) => (Err(error), [None, None]),
        };
        encoded.push(record);
        summaries.push(summary);
    }
    let outcomes = producer::send(request, &topic, encoded).await?.into_iter().zip(summaries);
    let outcomes = outcomes.map(|(outcome, [key, value])| {
        outcome.map(|written| Produced {
            cluster_id: &request.cluster_id,
            topic_name: request.param("topic"),
            partition_id: written.partition.partition.get(),
            offset: written.offset.get(),
            timestamp: written.timestamp,
            key,
            value,
        })
    });
    Ok(outcomes.collect())
}

/// Handles a produce request whose body is a sequence of concatenated JSON objects, one per record.
/// Responds with one line for each record.
pub(crate) async fn records(request: &Request) -> Result<Response> {
    let (mut records, mut syntax_error) = (Vec::new(), None);
    for json in serde_json::Deserializer::from_slice(&request.body).into_iter() {
        match json {
            Ok(json) => records.push(json),
            Err(error) => {
                syntax_error = Some(invalid_record(error));
                break;
            }
        }
    }
    let mut outcomes = produce(request, &records).await?;
    outcomes.extend(syntax_error.map(Err));
    match &outcomes[..] {
        [] => return Err(RestError::bad_request("the request body is empty: send a record")),
        // The error of a single record becomes the HTTP status.
        [Err(error)] => return Err(error.clone()),
        _ => {}
    }
    let lines = outcomes.into_iter().map(|outcome| {
        let line = match outcome {
            Ok(record) => serde_json::to_string(&RecordResponse { error_code: 200, record }),
            Err(error) => serde_json::to_string(&error),
        };
        // Both consist of numbers and strings, which always serialize.
        line.unwrap_or_default() + "\n"
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], lines.collect::<String>()).into_response())
}

/// Handles a batch produce request: produces each record in the body's `entries` array, and reports
/// each outcome under that entry's `id`.
pub(crate) async fn batch(request: &Request) -> Result<Response> {
    let BatchRequest { entries } = request.json()?;
    let invalid = |message: &str| RestError::new(StatusCode::BAD_REQUEST, 42208, message);
    let ids = entries.iter().map(|entry| serde_json::from_str(entry.get()));
    let ids: Result<Vec<String>, _> = ids.map(|id| id.map(|Object(EntryId { id })| id)).collect();
    let ids = ids.map_err(|_| invalid("Batch entry identifier is not a valid string."))?;
    if ids.is_empty() {
        return Err(invalid("Empty batch."));
    }
    if ids.iter().collect::<BTreeSet<_>>().len() < ids.len() {
        return Err(invalid("Batch entry IDs are not distinct."));
    }
    let mut response = BatchResponse { successes: Vec::new(), failures: Vec::new() };
    for (id, outcome) in ids.into_iter().zip(produce(request, &entries).await?) {
        match outcome {
            Ok(result) => response.successes.push(BatchResult { id, result }),
            Err(result) => response.failures.push(BatchResult { id, result }),
        }
    }
    Ok((StatusCode::MULTI_STATUS, axum::Json(response)).into_response())
}
