//! The JSON of a `.rsm-manifest`, field for field as Aiven's plugin writes it.
//!
//! The plugin rejects unknown fields, except inside `remoteLogSegmentMetadata`, which it never
//! reads. Keld's checksums are therefore stored there.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

/// The top-level JSON object of a segment manifest. Unknown fields are rejected, because a
/// corrupted field name would otherwise silently disable the checksums.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ManifestJson {
    pub(super) version: String,
    pub(super) chunk_index: ChunkIndexJson,
    pub(super) segment_indexes: IndexesJson,
    pub(super) compression: bool,
    #[serde(default, skip_serializing)]
    pub(super) encryption: Option<IgnoredAny>,
    pub(super) remote_log_segment_metadata: Option<SegmentJson>,
}

/// The manifest's description of how a segment is split into chunks. Kind `fixed` sets the two
/// `transformed_chunk_size` fields. Kind `variable` lists every size in `transformed_chunks`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ChunkIndexJson {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) original_chunk_size: u32,
    pub(super) original_file_size: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) transformed_chunk_size: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) final_transformed_chunk_size: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) transformed_chunks: Option<String>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct IndexesJson {
    pub(super) offset: IndexJson,
    pub(super) timestamp: IndexJson,
    pub(super) producer_snapshot: IndexJson,
    pub(super) leader_epoch: IndexJson,
    pub(super) transaction: Option<IndexJson>,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct IndexJson {
    pub(super) position: u32,
    pub(super) size: u32,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SegmentJson {
    pub(super) remote_log_segment_id: SegmentIdJson,
    pub(super) start_offset: i64,
    pub(super) end_offset: i64,
    pub(super) max_timestamp_ms: i64,
    pub(super) broker_id: i32,
    pub(super) event_timestamp_ms: i64,
    pub(super) segment_leader_epochs: BTreeMap<i32, i64>,
    /// The CRC-32C of the `.indexes` object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) keld_indexes_crc32c: Option<u32>,
    /// The CRC-32C of the manifest's JSON, re-encoded from its known fields with this field left
    /// out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) keld_manifest_crc32c: Option<u32>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SegmentIdJson {
    pub(super) topic_id_partition: TopicIdPartitionJson,
    pub(super) id: String,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopicIdPartitionJson {
    pub(super) topic_id: String,
    pub(super) topic_partition: TopicPartitionJson,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct TopicPartitionJson {
    pub(super) topic: String,
    pub(super) partition: i32,
}

impl ManifestJson {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("map keys are integers")
    }
}
