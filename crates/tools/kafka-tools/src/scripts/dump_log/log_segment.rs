//! Dumps a `.log` file or a metadata snapshot.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use keld_record::{
    BatchError, BatchHeader, HEADER_LENGTH, LOG_OVERHEAD, Record, RecordBatch, convert_legacy,
    increment_sequence,
};

use super::entry::Entry;
use super::{DumpOptions, Findings, absolute, base_offset, control_records, is_truncated_records};
use keld_ops::command_error::{Failure, Outcome};
use keld_terminal::stdio::Terminal;

pub(super) fn dump(
    terminal: &mut Terminal,
    path: &Path,
    choice: DumpOptions,
    findings: &mut Findings,
) -> Outcome {
    terminal.line(title(path)?);
    let mut batches = BatchReader::open(path, choice.bytes_max)?;
    let mut last_offset = -1_i64;
    while let Some((position, batch)) = batches.next_batch()? {
        let old = batches.old;
        terminal.line(match old {
            Some(old) => old_line(&old, position),
            None => batch_entry(batch.header(), position, batch.verify_crc().is_ok()).to_string(),
        });
        if !choice.deep {
            continue;
        }
        let records = batch.records().map_err(|error| Failure::failed(error.to_string()))?;
        for record in records {
            let record = record.map_err(|error| Failure::failed(error.to_string()))?;
            let offset = record.offset.get();
            if offset != last_offset + 1 && !is_truncated_records(path) {
                findings.gaps.entry(absolute(path)).or_default().push((last_offset, offset));
            }
            last_offset = offset;
            terminal.write(&record_line(batch.header(), &record, old, choice)?);
        }
    }
    let trailing = batches.length - batches.position;
    if trailing > 0 && choice.bytes_max == u64::MAX {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        terminal.line(format!("Found {trailing} invalid bytes at the end of {name}"));
    }
    Ok(())
}

fn title(path: &Path) -> Result<String, Failure> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if name.ends_with(".log") {
        return Ok(format!("Log starting offset: {}", base_offset(path)?));
    }
    if is_truncated_records(path) {
        return Ok("Truncated records".to_owned());
    }
    if name == "bootstrap.checkpoint" {
        return Ok("KRaft bootstrap snapshot".to_owned());
    }
    let stem = name.split('.').next().unwrap_or_default();
    let ids = stem.split_once('-').and_then(|(offset, epoch)| {
        Some((offset.parse::<i64>().ok()?, epoch.parse::<i32>().ok()?))
    });
    match ids {
        Some((offset, epoch)) => Ok(format!("Snapshot end offset: {offset}, epoch: {epoch}")),
        None => Err(Failure::failed("is not named as a snapshot, offset-epoch.checkpoint")),
    }
}

/// The maximum number of preallocated zero bytes at the end of an active segment. An all-zero tail
/// up to this size is the end of the log, not corruption.
const ZEROS_AHEAD_MAX: u64 = 3 << 20;

/// Reads the record batches of a log segment file in order, and stops before an incomplete batch.
pub(in crate::scripts) struct BatchReader {
    file: File,
    /// How many bytes of the segment file to read in total.
    pub(super) length: u64,
    /// The byte position in the segment file after the last complete batch that was read.
    pub(super) position: u64,
    /// The original message header, if the batch read last was converted from a legacy message
    /// (format 0 or 1).
    old: Option<LegacyMessage>,
}

/// The header of a message in Kafka's legacy message format, with magic byte 0 or 1.
#[derive(Clone, Copy)]
struct LegacyMessage {
    header: BatchHeader,
    magic: u8,
}

impl BatchReader {
    pub(in crate::scripts) fn open(path: &Path, bytes_max: u64) -> Result<Self, Failure> {
        let file = File::open(path)?;
        let length = file.metadata()?.len().min(bytes_max);
        Ok(Self { file, length, position: 0, old: None })
    }

    pub(super) fn seek(&mut self, position: u64) -> Outcome {
        use std::io::Seek;
        self.file.seek(std::io::SeekFrom::Start(position))?;
        self.position = position;
        Ok(())
    }

    /// Reads the next record batch, and returns it with its byte position in the segment file.
    pub(in crate::scripts) fn next_batch(&mut self) -> Result<Option<(u64, RecordBatch)>, Failure> {
        use std::io::{Seek, SeekFrom};
        let left = self.length.saturating_sub(self.position);
        let head_length = left.min(u64::try_from(HEADER_LENGTH).unwrap_or(u64::MAX));
        let mut bytes = vec![0; usize::try_from(head_length).unwrap_or(0)];
        self.file.read_exact(&mut bytes)?;
        let damaged = |error: &dyn std::fmt::Display| {
            Failure::failed(format!("at position {}: {error}", self.position))
                .with_hint("the file may be damaged here")
        };
        let header = match BatchHeader::parse_stored(&bytes) {
            Ok(header) => header,
            Err(BatchError::Incomplete { .. }) => return Ok(None),
            Err(_) if left <= ZEROS_AHEAD_MAX && bytes.iter().all(|byte| *byte == 0) => {
                return Ok(None);
            }
            Err(error) => return Err(damaged(&error)),
        };
        let size = u64::try_from(header.size()).unwrap_or(u64::MAX);
        if size > left {
            return Ok(None);
        }
        // The check above bounds this allocation by the file size.
        bytes.resize(header.size(), 0);
        self.file.seek(SeekFrom::Start(self.position))?;
        self.file.read_exact(&mut bytes)?;
        let magic = bytes.get(16).copied().unwrap_or_default();
        let bytes = Bytes::from(bytes);
        let old = (magic < 2).then_some(LegacyMessage { header, magic });
        let batch = match old {
            Some(_) => convert_legacy(&bytes, true).map(|(batch, _)| batch),
            None => RecordBatch::parse(&bytes),
        };
        let batch = batch.map_err(|error| damaged(&error))?;
        self.old = old;
        let position = self.position;
        self.position += size;
        Ok(Some((position, batch)))
    }
}

/// Formats a legacy message whose checksum has been verified.
fn old_line(old: &LegacyMessage, position: u64) -> String {
    let LegacyMessage { header, magic } = old;
    format!(
        "offset: {} position: {position} {}: {} size: {} magic: {magic} compresscodec: {} crc: {} \
         isvalid: true",
        header.base_offset,
        old.timestamp_type(),
        header.max_timestamp,
        header.size(),
        header.compression().map_or("unknown", |codec| codec.name()),
        header.crc,
    )
}

impl LegacyMessage {
    fn timestamp_type(&self) -> &'static str {
        if self.magic == 0 { "NoTimestampType" } else { self.header.timestamp_type().name() }
    }
}

pub(super) fn batch_entry(header: &BatchHeader, position: u64, is_valid: bool) -> Entry {
    let last_sequence = if header.base_sequence < 0 { -1 } else { header.last_sequence() };
    let size = u64::try_from(header.length).unwrap_or(0) + u64::try_from(LOG_OVERHEAD).unwrap_or(0);
    Entry::default()
        .with("baseOffset", header.base_offset.get())
        .with("lastOffset", header.last_offset().get())
        .with("count", header.record_count)
        .with("baseSequence", header.base_sequence)
        .with("lastSequence", last_sequence)
        .with("producerId", header.producer_id.get())
        .with("producerEpoch", header.producer_epoch.get())
        .with("partitionLeaderEpoch", header.partition_leader_epoch.get())
        .with("isTransactional", header.is_transactional())
        .with("isControl", header.is_control())
        .with_optional("deleteHorizonMs", header.delete_horizon_ms())
        .with("position", position)
        .with(header.timestamp_type().name(), header.max_timestamp)
        .with("size", size)
        .with("magic", 2)
        .with("compresscodec", header.compression().map_or("unknown", |codec| codec.name()))
        .with("crc", header.crc)
        .with("isvalid", is_valid)
}

fn record_line(
    header: &BatchHeader,
    record: &Record,
    old: Option<LegacyMessage>,
    choice: DumpOptions,
) -> Result<Vec<u8>, Failure> {
    let mut line = Vec::new();
    if !choice.skip_metadata {
        let size = |field: &Option<Bytes>| {
            field.as_ref().map_or_else(|| "-1".to_owned(), |bytes| bytes.len().to_string())
        };
        let delta = record.offset.get() - header.base_offset.get();
        let sequence = match i32::try_from(delta) {
            Ok(delta) if header.base_sequence >= 0 => {
                increment_sequence(header.base_sequence, delta)
            }
            _ => -1,
        };
        let keys: Vec<_> = record.headers.iter().map(|header| header.key_text()).collect();
        let timestamp_type =
            old.map_or_else(|| header.timestamp_type().name(), |old| old.timestamp_type());
        line.extend_from_slice(
            format!(
                "| offset: {} {timestamp_type}: {} keySize: {} valueSize: {}",
                record.offset,
                record.timestamp,
                size(&record.key),
                size(&record.value),
            )
            .as_bytes(),
        );
        if old.is_none() {
            let more = format!(" sequence: {sequence} headerKeys: [{}]", keys.join(","));
            line.extend_from_slice(more.as_bytes());
        }
        if header.is_control() {
            line.extend_from_slice(control_records::describe(record).as_bytes());
        }
    }
    if choice.contents && !header.is_control() {
        let mut prefix = if choice.skip_metadata { "| " } else { " " };
        let contents = choice.shown.contents(record)?;
        for (name, text) in [("key: ", contents.key), ("payload: ", contents.payload)] {
            if let Some(text) = text {
                for part in [prefix, name, &text] {
                    line.extend_from_slice(part.as_bytes());
                }
                prefix = " ";
            }
        }
    }
    line.push(b'\n');
    Ok(line)
}
