//! Legacy messages (magic 0 and 1) from before Kafka 0.11, which old segments may contain.
//!
//! | bytes | field | under the CRC |
//! |---|---|---|
//! | 0–7 | offset; for compressed messages, that of the last one | no |
//! | 8–11 | length of what follows | no |
//! | 12–15 | CRC-32 of bytes 16 to the end | – |
//! | 16 | magic 0 or 1 | yes |
//! | 17 | attributes: codec 0–2, and in magic 1 LogAppendTime 3 | yes |
//! | 18–25 | timestamp, in magic 1 only | yes |
//! | then | key length (i32, −1 is null), key, value length, value | yes |
//!
//! Compressed messages are the value of a wrapper message. Their offsets are absolute in magic 0.
//! In magic 1 they count from 0, and the wrapper's offset anchors them.
//!
//! Keld never writes these formats. A log stores them unchanged, and
//! [`stored_batches`](crate::stored_batches) converts them to magic 2 batches for reading.

use crate::attributes::{Attributes, TimestampType};
use crate::batch::RecordBatch;
use crate::builder::BatchBuilder;
use crate::compression::Compression;
use crate::crc::crc32;
use crate::error::BatchError;
use crate::header::{BatchHeader, LOG_OVERHEAD, MAGIC_POSITION};
use crate::iterate::DECOMPRESSED_BYTES_MAX;
use crate::record::Record;
use bytes::{Buf, Bytes};
use keld_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// The position of the first byte that the CRC covers in a legacy message (magic 0 or 1).
pub(crate) const LEGACY_CRC_START: usize = 16;
/// The approximate size in bytes up to which uncompressed legacy messages (magic 0 and 1) are
/// merged into one converted batch.
const GROUP_BYTES: usize = 64 << 10;

impl BatchHeader {
    /// Parses the header of a record batch or legacy message (magic 0 or 1) that was read from a
    /// log. A legacy message is presented as a batch with one record at the message's offset. For a
    /// compressed legacy message, that is the offset of its last inner message. In a header made
    /// from a legacy message, only [`size`](Self::size) and the field values are meaningful.
    pub fn parse_stored(bytes: &[u8]) -> Result<Self, BatchError> {
        match Self::parse(bytes) {
            Err(BatchError::OldMagic { magic }) => header(bytes, magic),
            parsed => parsed,
        }
    }
}

/// Builds a batch header that describes a legacy message (magic 0 or 1). The message is not
/// decompressed, so only its last offset is known.
fn header(bytes: &[u8], magic: i8) -> Result<BatchHeader, BatchError> {
    let mut fields = bytes;
    let incomplete = |_| BatchError::Incomplete { available: bytes.len(), needed: size_min(magic) };
    let offset = fields.try_get_i64().map_err(incomplete)?;
    let length = fields.try_get_i32().map_err(incomplete)?;
    let minimum = i32::try_from(size_min(magic) - LOG_OVERHEAD).unwrap_or(i32::MAX);
    if length < minimum {
        return Err(BatchError::SizeTooSmall { size: length, minimum });
    }
    let crc = fields.try_get_u32().map_err(incomplete)?;
    let (_, attributes) = (
        fields.try_get_i8().map_err(incomplete)?,
        i16::from(fields.try_get_u8().map_err(incomplete)?),
    );
    let (known, timestamp) = match magic {
        0 => (0x07, -1),
        _ => (0x0f, fields.try_get_i64().map_err(incomplete)?),
    };
    Ok(BatchHeader {
        base_offset: Offset::new(offset),
        length,
        partition_leader_epoch: LeaderEpoch::NONE,
        crc,
        attributes: Attributes::new(attributes & known),
        last_offset_delta: 0,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: -1,
        record_count: 1,
    })
}

/// The minimum size of a legacy message.
fn size_min(magic: i8) -> usize {
    if magic == 0 { 26 } else { 34 }
}

/// A legacy message, which may be a wrapper of compressed messages.
struct Message {
    header: BatchHeader,
    magic: i8,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

impl Message {
    /// Parses the first legacy message (magic 0 or 1) in `bytes` and verifies its checksum.
    fn parse(bytes: &Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse_stored(bytes)?;
        let magic = bytes.get(MAGIC_POSITION).map_or(-1, |magic| i8::from_be_bytes([*magic]));
        if !matches!(magic, 0 | 1) {
            return Err(BatchError::InvalidMagic { magic });
        }
        let size = header.size();
        if bytes.len() < size {
            return Err(BatchError::Incomplete { available: bytes.len(), needed: size });
        }
        let computed = crc32(bytes.get(LEGACY_CRC_START..size).unwrap_or_default());
        if computed != header.crc {
            return Err(BatchError::Crc { stored: header.crc, computed });
        }
        let mut fields = bytes.slice(size_min(magic) - 8..size);
        let (key, value) = (take_field(&mut fields, magic)?, take_field(&mut fields, magic)?);
        Ok(Self { header, magic, key, value })
    }

    /// Returns the codec with which this legacy message's inner messages are compressed, or `None`
    /// if it is a plain, uncompressed message.
    fn codec(&self) -> Result<Option<Compression>, BatchError> {
        let codec = self.header.compression();
        let codec = codec.filter(|codec| *codec != Compression::Zstd);
        let codec = codec.ok_or_else(|| {
            let id = self.header.attributes.compression_id();
            self.unreadable(format!("unknown compression type id {id}"))
        })?;
        Ok(Some(codec).filter(|codec| *codec != Compression::None))
    }

    /// Whether two legacy messages (magic 0 or 1) can be converted into the same record batch.
    /// Messages with `LogAppendTime` cannot, because a batch has only one append time.
    fn joins(&self, other: &Self) -> bool {
        self.header.attributes == other.header.attributes
            && self.magic == other.magic
            && self.header.timestamp_type() == TimestampType::CreateTime
            && self.header.compression() == Some(Compression::None)
    }

    fn unreadable(&self, reason: String) -> BatchError {
        BatchError::OldRecords { magic: self.magic, reason }
    }

    fn into_record(self) -> Record {
        Record {
            offset: self.header.base_offset,
            timestamp: self.header.max_timestamp,
            key: self.key,
            value: self.value,
            headers: Vec::new(),
        }
    }

    /// Decompresses a legacy wrapper message and returns its inner messages as records.
    fn unpack(&self, codec: Compression) -> Result<Vec<Record>, BatchError> {
        let mut packed = self.value.clone().unwrap_or_default();
        if self.magic == 0 && codec == Compression::Lz4 {
            packed = Compression::repair_legacy_lz4(&packed).into();
        }
        let mut rest = codec
            .decompress(packed, DECOMPRESSED_BYTES_MAX)
            .map_err(|error| self.unreadable(format!("{codec}: {error}")))?;
        let mut records = Vec::new();
        while !rest.is_empty() {
            let inner = Self::parse(&rest)?;
            if inner.magic != self.magic || inner.codec()?.is_some() {
                return Err(
                    self.unreadable("the wrapper contains a message of another format".to_owned())
                );
            }
            rest.advance(inner.header.size());
            records.push(inner.into_record());
        }
        let last = records.last().map(|record| record.offset);
        let last =
            last.ok_or_else(|| self.unreadable("the wrapper contains no message".to_owned()))?;
        for record in &mut records {
            if self.magic == 1 {
                record.offset = record.offset + (self.header.base_offset - last);
            }
        }
        Ok(records)
    }
}

fn take_field(fields: &mut Bytes, magic: i8) -> Result<Option<Bytes>, BatchError> {
    let cut_off = || BatchError::OldRecords { magic, reason: "a field is cut off".to_owned() };
    let length = fields.try_get_i32().map_err(|_| cut_off())?;
    let Ok(length) = usize::try_from(length) else { return Ok(None) };
    if length > fields.len() {
        return Err(cut_off());
    }
    Ok(Some(fields.split_to(length)))
}

/// Converts the leading legacy messages of `bytes` to a magic 2 batch: one compressed wrapper, or
/// several uncompressed messages. With `keeps_codec` the batch uses the original codec. Also
/// returns the number of input bytes consumed.
pub fn convert_legacy(
    bytes: &Bytes,
    keeps_codec: bool,
) -> Result<(RecordBatch, usize), BatchError> {
    let first = Message::parse(bytes)?;
    let mut size = first.header.size();
    let codec = first.codec()?;
    let (magic, header) = (first.magic, first.header);
    let records = match codec {
        Some(codec) => first.unpack(codec)?,
        None => {
            let mut records = Vec::new();
            let mut latest = first;
            // A malformed message ends the batch. The next call reports the error.
            while size < GROUP_BYTES
                && let Ok(next) = Message::parse(&bytes.slice(size..))
                && next.joins(&latest)
                && next.header.base_offset > latest.header.base_offset
                && next.header.base_offset - header.base_offset <= i64::from(i32::MAX)
            {
                size += next.header.size();
                records.push(std::mem::replace(&mut latest, next).into_record());
            }
            records.push(latest.into_record());
            records
        }
    };
    let unreadable = |reason: String| BatchError::OldRecords { magic, reason };
    let base_offset = records.first().map_or(header.base_offset, |record| record.offset);
    let codec = codec.filter(|_| keeps_codec).unwrap_or_default();
    let mut builder = BatchBuilder::new(codec).base_offset(base_offset);
    if header.timestamp_type() == TimestampType::LogAppendTime {
        builder = builder.log_append_time(header.max_timestamp);
    }
    for record in &records {
        builder.append_at(record).map_err(|error| unreadable(error.to_string()))?;
    }
    let batch = builder.finish_batch().map_err(|error| unreadable(error.to_string()))?;
    Ok((batch, size))
}

#[cfg(test)]
mod tests;
