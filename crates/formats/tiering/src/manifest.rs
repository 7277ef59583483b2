//! A remote segment's `.rsm-manifest` and `.indexes` objects, in the format of Aiven's tiered
//! storage plugin.
//!
//! Keld writes uncompressed segments, and also reads those whose chunks the plugin compressed.

mod json;

use std::io::Read;
use std::ops::Range;

use bytes::Bytes;
use keld_types::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, base64,
};

use self::json::{
    ChunkIndexJson, IndexJson, IndexesJson, ManifestJson, SegmentIdJson, SegmentJson,
    TopicIdPartitionJson, TopicPartitionJson,
};
use crate::codec::{Reader, crc32c};
use crate::error::{FormatError, malformed};
use crate::metadata_record::checked;
use crate::segment::{RemotePartition, RemoteSegment, SegmentState};

/// The maximum decompressed size of a manifest's list of chunk sizes, as in Aiven's tiered storage
/// plugin.
const CHUNK_LIST_BYTES_MAX: u64 = 10 << 20;

/// One of the files in a segment's `.indexes` object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IndexKind {
    /// A remote segment's offset index file.
    Offset,
    /// A remote segment's time index file.
    Time,
    /// The producer snapshot at the segment's end.
    ProducerSnapshot,
    /// The leader epoch checkpoint up to the segment's end.
    LeaderEpochs,
    /// The index of aborted transactions.
    Transactions,
}

/// The files in a segment's `.indexes` object, each in Kafka's format.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentIndexes {
    /// The contents of the segment's offset index file.
    pub offset: Bytes,
    /// The contents of the segment's time index file.
    pub time: Bytes,
    /// The producer snapshot at the segment's end.
    pub producer_snapshot: Bytes,
    /// The leader epoch checkpoint up to the segment's end.
    pub leader_epochs: Bytes,
    /// The index of aborted transactions. Empty if there are none.
    pub transactions: Bytes,
}

/// A part of a segment that is stored, and possibly compressed, as a unit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chunk {
    /// The chunk's byte range in the uncompressed segment.
    pub original: Range<u64>,
    /// The chunk's byte range in the stored `.log` object, which may be compressed.
    pub stored: Range<u64>,
}

/// A validated segment manifest.
#[derive(Clone, PartialEq, Debug)]
pub struct Manifest {
    json: ManifestJson,
    /// The end of each chunk in the `.log` object. Empty if the segment is not compressed.
    stored_ends: Vec<u64>,
}

impl Manifest {
    /// Builds the manifest and the `.indexes` object for an uncompressed segment. `chunk_bytes` is
    /// the size of the chunks in which Aiven's tiered storage plugin will download the segment.
    pub fn build(
        partition: &RemotePartition,
        segment: &RemoteSegment,
        indexes: &SegmentIndexes,
        chunk_bytes: u32,
    ) -> (Self, Bytes) {
        let mut object = Vec::new();
        let mut append = |file: &Bytes| {
            let size = |length: usize| u32::try_from(length).expect("indexes are below 4 GiB");
            let index = IndexJson { position: size(object.len()), size: size(file.len()) };
            object.extend_from_slice(file);
            index
        };
        let segment_indexes = IndexesJson {
            offset: append(&indexes.offset),
            timestamp: append(&indexes.time),
            producer_snapshot: append(&indexes.producer_snapshot),
            leader_epoch: append(&indexes.leader_epochs),
            transaction: (!indexes.transactions.is_empty()).then(|| append(&indexes.transactions)),
        };
        let size = segment.size_bytes;
        let mut json = ManifestJson {
            version: "1".to_owned(),
            chunk_index: ChunkIndexJson {
                kind: "fixed".to_owned(),
                original_chunk_size: chunk_bytes,
                original_file_size: size,
                transformed_chunk_size: Some(chunk_bytes),
                final_transformed_chunk_size: Some(
                    size.checked_sub(1).map_or(0, |last| last % chunk_bytes + 1),
                ),
                transformed_chunks: None,
            },
            segment_indexes,
            compression: false,
            encryption: None,
            remote_log_segment_metadata: Some(segment_json(partition, segment, crc32c(&object))),
        };
        let checksum = crc32c(&json.encode());
        if let Some(metadata) = &mut json.remote_log_segment_metadata {
            metadata.keld_manifest_crc32c = Some(checksum);
        }
        (Self { json, stored_ends: Vec::new() }, object.into())
    }

    /// The content of the `.rsm-manifest` object.
    pub fn encode(&self) -> Vec<u8> {
        self.json.encode()
    }

    /// Parses and validates a `.rsm-manifest` object.
    pub fn parse(bytes: &[u8]) -> Result<Self, FormatError> {
        let json: ManifestJson = serde_json::from_slice(bytes)
            .map_err(|error| malformed(format!("the manifest is invalid: {error}")))?;
        if json.encryption.is_some() {
            return Err(FormatError::Encrypted);
        }
        let mut unsigned = json.clone();
        let metadata = unsigned.remote_log_segment_metadata.as_mut();
        let checksum = metadata.and_then(|metadata| metadata.keld_manifest_crc32c.take());
        if checksum.is_some_and(|checksum| checksum != crc32c(&unsigned.encode())) {
            return Err(malformed("the manifest does not match its checksum"));
        }
        if json.version != "1" {
            return Err(malformed("the manifest has an unknown version"));
        }
        let chunks = &json.chunk_index;
        if chunks.original_chunk_size == 0 {
            return Err(malformed("the manifest has a chunk size of 0"));
        }
        let count = chunks.original_file_size.div_ceil(chunks.original_chunk_size);
        let is_plain = chunks.transformed_chunk_size == Some(chunks.original_chunk_size);
        let stored_ends = match (json.compression, &chunks.transformed_chunks) {
            (true, Some(sizes)) => decode_chunk_ends(sizes, count)?,
            (false, None) if is_plain => Vec::new(),
            _ => return Err(malformed("the manifest's chunk index contradicts its compression")),
        };
        Ok(Self { json, stored_ends })
    }

    /// Returns the partition and segment metadata that the manifest holds, with the state
    /// `CopyFinished`. Returns `None` if that metadata is missing or invalid.
    pub fn segment(&self) -> Option<(RemotePartition, RemoteSegment)> {
        let json = self.json.remote_log_segment_metadata.as_ref()?;
        let SegmentIdJson { topic_id_partition: owner, id } = &json.remote_log_segment_id;
        let partition = RemotePartition {
            topic: owner.topic_partition.topic.parse().ok()?,
            id: TopicIdPartition {
                topic_id: TopicId::new(owner.topic_id.parse().ok()?),
                partition: PartitionIndex::new(owner.topic_partition.partition),
            },
        };
        let epochs = json.segment_leader_epochs.iter();
        let segment = RemoteSegment {
            id: id.parse().ok()?,
            start_offset: Offset::new(json.start_offset),
            end_offset: Offset::new(json.end_offset),
            max_timestamp_ms: json.max_timestamp_ms,
            event_timestamp_ms: json.event_timestamp_ms,
            broker: BrokerId::new(json.broker_id),
            size_bytes: self.json.chunk_index.original_file_size,
            epochs: epochs
                .map(|(e, offset)| (LeaderEpoch::new(*e), Offset::new(*offset)))
                .collect(),
            custom_metadata: None,
            state: SegmentState::CopyFinished,
            txn_index_empty: self.index_range(IndexKind::Transactions).is_none_or(|r| r.is_empty()),
        };
        Some((partition, checked(segment).ok()?))
    }

    /// The segment's uncompressed size.
    pub fn size_bytes(&self) -> u64 {
        self.json.chunk_index.original_file_size.into()
    }

    /// Whether the segment's chunks are compressed. If not, the `.log` object is byte for byte the
    /// segment file.
    pub fn is_compressed(&self) -> bool {
        self.json.compression
    }

    /// The chunk that contains byte `position` of the segment.
    pub fn chunk_at(&self, position: u64) -> Option<Chunk> {
        if position >= self.size_bytes() {
            return None;
        }
        let chunk_bytes = u64::from(self.json.chunk_index.original_chunk_size);
        let number = position / chunk_bytes;
        let original = number * chunk_bytes..self.size_bytes().min((number + 1) * chunk_bytes);
        if !self.is_compressed() {
            return Some(Chunk { stored: original.clone(), original });
        }
        let (end, before) = self.stored_ends.get(..=usize::try_from(number).ok()?)?.split_last()?;
        Some(Chunk { original, stored: before.last().copied().unwrap_or(0)..*end })
    }

    /// Converts a chunk's `stored` bytes from the `.log` object to the original segment bytes,
    /// decompressing them if needed.
    pub fn decode_chunk(&self, chunk: &Chunk, stored: Bytes) -> Result<Bytes, FormatError> {
        let expected = chunk.original.end - chunk.original.start;
        let bytes = match self.is_compressed() {
            true => decompress(&stored, expected)?.into(),
            false => stored,
        };
        if bytes.len() as u64 != expected {
            let (position, length) = (chunk.stored.start, bytes.len());
            return Err(malformed(format!(
                "the chunk at byte {position} has {length} bytes instead of {expected}"
            )));
        }
        Ok(bytes)
    }

    /// The byte range of one file in the `.indexes` object. Only the transaction index can be
    /// absent.
    pub fn index_range(&self, kind: IndexKind) -> Option<Range<u64>> {
        let indexes = &self.json.segment_indexes;
        let IndexJson { position, size } = match kind {
            IndexKind::Offset => indexes.offset,
            IndexKind::Time => indexes.timestamp,
            IndexKind::ProducerSnapshot => indexes.producer_snapshot,
            IndexKind::LeaderEpochs => indexes.leader_epoch,
            IndexKind::Transactions => indexes.transaction?,
        };
        Some(u64::from(position)..u64::from(position) + u64::from(size))
    }

    /// Splits the `.indexes` object into its files. Verifies its checksum if Keld wrote it.
    pub fn split_indexes(&self, object: &Bytes) -> Result<SegmentIndexes, FormatError> {
        let metadata = self.json.remote_log_segment_metadata.as_ref();
        let checksum = metadata.and_then(|metadata| metadata.keld_indexes_crc32c);
        if checksum.is_some_and(|checksum| checksum != crc32c(object)) {
            return Err(malformed("the indexes do not match the checksum in the manifest"));
        }
        let file = |kind| match self.index_range(kind) {
            None => Ok(Bytes::new()),
            Some(range) if range.end <= object.len() as u64 => {
                Ok(object.slice(range.start as usize..range.end as usize))
            }
            Some(_) => Err(malformed("the indexes are shorter than the manifest says")),
        };
        Ok(SegmentIndexes {
            offset: file(IndexKind::Offset)?,
            time: file(IndexKind::Time)?,
            producer_snapshot: file(IndexKind::ProducerSnapshot)?,
            leader_epochs: file(IndexKind::LeaderEpochs)?,
            transactions: file(IndexKind::Transactions)?,
        })
    }
}

fn segment_json(
    partition: &RemotePartition,
    segment: &RemoteSegment,
    indexes_checksum: u32,
) -> SegmentJson {
    let epochs = segment.epochs.iter().map(|(epoch, offset)| (epoch.get(), offset.get()));
    SegmentJson {
        remote_log_segment_id: SegmentIdJson {
            topic_id_partition: TopicIdPartitionJson {
                topic_id: partition.id.topic_id.to_string(),
                topic_partition: TopicPartitionJson {
                    topic: partition.topic.to_string(),
                    partition: partition.id.partition.get(),
                },
            },
            id: segment.id.to_string(),
        },
        start_offset: segment.start_offset.get(),
        end_offset: segment.end_offset.get(),
        max_timestamp_ms: segment.max_timestamp_ms,
        broker_id: segment.broker.get(),
        event_timestamp_ms: segment.event_timestamp_ms,
        segment_leader_epochs: epochs.collect(),
        keld_indexes_crc32c: Some(indexes_checksum),
        keld_manifest_crc32c: None,
    }
}

/// Decompresses a Zstandard frame, allocating only for the bytes that it yields.
fn decompress(frame: &[u8], bytes_max: u64) -> Result<Vec<u8>, FormatError> {
    let mut bytes = Vec::new();
    zstd::stream::read::Decoder::with_buffer(frame)
        .and_then(|decoder| decoder.take(bytes_max + 1).read_to_end(&mut bytes))
        .map_err(|error| malformed(format!("a Zstandard frame is damaged: {error}")))?;
    Ok(bytes)
}

/// Decodes `transformedChunks`, which is this layout, compressed and in base64, to the end position
/// of each of `count` chunks.
///
/// | field | bytes |
/// |---|---|
/// | count | 4 |
/// | base size (if count > 1) | 4 |
/// | width of an entry (if count > 1) | 1 |
/// | each size but the last, minus the base | width |
/// | last size | 4 |
fn decode_chunk_ends(text: &str, count: u32) -> Result<Vec<u64>, FormatError> {
    let invalid = || malformed("the manifest's list of chunk sizes is invalid");
    let bytes = decompress(&base64::decode(text).ok_or_else(invalid)?, CHUNK_LIST_BYTES_MAX)?;
    let reader = &mut Reader(&bytes);
    if reader.u32()? != count {
        return Err(invalid());
    }
    let (mut ends, mut end) = (Vec::new(), 0);
    if count > 1 {
        let (base, width @ 1..=4) = (reader.u32()?, reader.u8()?) else { return Err(invalid()) };
        for _ in 1..count {
            let digits = reader.take(width.into())?.iter();
            end += u64::from(base) + digits.fold(0, |size, byte| (size << 8) | u64::from(*byte));
            ends.push(end);
        }
    }
    if count > 0 {
        ends.push(end + u64::from(reader.u32()?));
    }
    Ok(ends)
}
