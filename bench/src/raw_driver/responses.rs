//! Parses responses in place, without allocating, and only as far as the workloads need.
//!
//! A truncated or unexpected response is an error, never a panic.

use crate::wire_cursor::Cursor;

/// Parses a single-partition Produce v8 response into its error code.
pub(super) fn produce(body: &[u8]) -> anyhow::Result<i16> {
    let mut reply = Cursor(body);
    reply.one("topics")?;
    reply.string()?;
    reply.one("partitions")?;
    reply.i32()?;
    reply.i16()
}

/// Parses a single-partition OffsetCommit v7 response into its error code.
pub(super) fn offset_commit(body: &[u8]) -> anyhow::Result<i16> {
    let mut reply = Cursor(body);
    reply.i32()?;
    reply.one("topics")?;
    reply.string()?;
    reply.one("partitions")?;
    reply.i32()?;
    reply.i16()
}

/// One partition of a Fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fetched<'a> {
    pub(super) error: i16,
    pub(super) high_watermark: i64,
    pub(super) records: &'a [u8],
}

/// Parses a single-partition Fetch v11 response.
pub(super) fn fetch(body: &[u8]) -> anyhow::Result<Fetched<'_>> {
    let mut reply = Cursor(body);
    reply.i32()?;
    let error = reply.i16()?;
    reply.i32()?;
    if error != 0 {
        return Ok(Fetched { error, high_watermark: -1, records: &[] });
    }
    reply.one("topics")?;
    reply.string()?;
    reply.one("partitions")?;
    reply.i32()?;
    let error = reply.i16()?;
    let high_watermark = reply.i64()?;
    // Last stable offset and log start offset.
    reply.i64()?;
    reply.i64()?;
    for _ in 0..reply.i32()?.max(0) {
        reply.take(16)?;
    }
    // Preferred read replica.
    reply.i32()?;
    Ok(Fetched { error, high_watermark, records: reply.bytes()? })
}

/// The record count of each complete batch in `records`, ignoring a truncated last one.
pub(super) fn record_counts(mut records: &[u8]) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        let u32_at = |at: usize| Some(u32::from_be_bytes(*records.get(at..)?.first_chunk()?));
        let (length, count) = (u32_at(8)?, u32_at(57)?);
        records = records.get(usize::try_from(length).ok()?.checked_add(12)?..)?;
        Some(count.into())
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use keld_types::ErrorCode;
    use keld_wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use keld_wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
    use keld_wire::messages::{FetchResponse, ProduceResponse};
    use keld_wire::{Encode, encode_message};

    use super::super::requests::{record_batch, text};
    use super::*;

    fn encoded<M: Encode>(message: &M, version: i16) -> Bytes {
        encode_message(message, version).unwrap()
    }

    #[test]
    fn produce_response_yields_the_error_code() {
        let partition = PartitionProduceResponse {
            index: 4,
            error_code: ErrorCode::from_code(6),
            ..PartitionProduceResponse::default()
        };
        let response = ProduceResponse {
            responses: vec![TopicProduceResponse {
                name: text("topic"),
                partition_responses: vec![partition],
                ..TopicProduceResponse::default()
            }],
            ..ProduceResponse::default()
        };
        assert_eq!(produce(&encoded(&response, 8)).unwrap(), 6);
        assert!(produce(&encoded(&response, 8)[..9]).is_err());
    }

    #[test]
    fn fetch_response_yields_only_complete_batches() {
        let batch = record_batch(3, 10, 1).unwrap();
        let mut records = batch.to_vec();
        records.extend_from_slice(&batch);
        // A truncated third batch.
        records.extend_from_slice(&batch[..batch.len() - 1]);
        let partition = PartitionData {
            high_watermark: 9,
            records: Some(Bytes::from(records).into()),
            ..PartitionData::default()
        };
        let response = FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic: text("topic"),
                partitions: vec![partition],
                ..FetchableTopicResponse::default()
            }],
            ..FetchResponse::default()
        };
        let body = encoded(&response, 11);
        let fetched = fetch(&body).unwrap();
        assert_eq!((fetched.error, fetched.high_watermark), (0, 9));
        assert_eq!(record_counts(fetched.records).collect::<Vec<_>>(), [3, 3]);
    }
}
