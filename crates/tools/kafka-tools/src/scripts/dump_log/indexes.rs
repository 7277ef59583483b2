//! Dumps offset indexes, time indexes, producer snapshots and transaction indexes.

use std::path::Path;

use keld_record::{RecordBatch, decrement_sequence};

use super::entry::Entry;
use super::log_segment::BatchReader;
use super::{DumpOptions, Findings, absolute, base_offset};
use keld_ops::command_error::{Failure, Outcome};
use keld_terminal::output::OutputFormat;
use keld_terminal::stdio::Terminal;

/// Entries of an offset index: relative offset (4 bytes), position (4 bytes).
fn read_offsets(path: &Path) -> Result<Vec<(i64, u64)>, Failure> {
    let base = base_offset(path)?;
    let bytes = std::fs::read(path)?;
    Ok(bytes
        .as_chunks::<8>()
        .0
        .iter()
        .map(|entry| {
            let mut field = Fields(entry);
            (base + i64::from(field.i32()), u64::try_from(field.i32()).unwrap_or(0))
        })
        .collect())
}

pub(super) fn offsets(
    terminal: &mut Terminal,
    path: &Path,
    choice: DumpOptions,
    findings: &mut Findings,
) -> Outcome {
    let base = base_offset(path)?;
    let entries = read_offsets(path)?;
    let shown = path.display();
    if entries.is_empty() {
        match choice.form {
            OutputFormat::Table => terminal.line(format!("{shown} is empty.")),
            OutputFormat::Json => Entry::default().print(terminal, path, choice.form),
        }
        return Ok(());
    }
    if choice.sanity_only {
        let last = entries.last().map_or(base, |(offset, _)| *offset);
        let length = std::fs::metadata(path)?.len();
        if length % 8 != 0 || last < base {
            return Err(Failure::failed("did not pass the sanity check")
                .with_hint("a broker rebuilds it from the log at its next start"));
        }
        terminal.line(format!("{shown} passed sanity check."));
        return Ok(());
    }
    let mut batches = BatchReader::open(&path.with_extension("log"), u64::MAX)?;
    for (at, (offset, position)) in entries.into_iter().enumerate() {
        // The rest of a preallocated file is zeros.
        if offset == base && at > 0 {
            return Ok(());
        }
        batches.seek(position)?;
        let found = batches.next_batch()?.map_or(-1, |(_, batch)| last_offset(&batch));
        if found != offset {
            findings.mismatches.entry(absolute(path)).or_default().push((offset, found));
        }
        if !choice.verify_only {
            let entry = Entry::default().with("offset", offset).with("position", position);
            entry.print(terminal, path, choice.form);
        }
    }
    Ok(())
}

pub(super) fn times(
    terminal: &mut Terminal,
    path: &Path,
    choice: DumpOptions,
    findings: &mut Findings,
) -> Outcome {
    let base = base_offset(path)?;
    let bytes = std::fs::read(path)?;
    if choice.sanity_only {
        if bytes.len() % 12 != 0 {
            return Err(Failure::failed("did not pass the sanity check")
                .with_hint("a broker rebuilds it from the log at its next start"));
        }
        terminal.line(format!("{} passed sanity check.", path.display()));
        return Ok(());
    }
    let index = read_offsets(&path.with_extension("index")).unwrap_or_default();
    let mut batches = BatchReader::open(&path.with_extension("log"), u64::MAX)?;
    let mut before = -1_i64;
    for (at, entry) in bytes.as_chunks::<12>().0.iter().enumerate() {
        let mut field = Fields(entry);
        let (timestamp, offset) = (field.i64(), base + i64::from(field.i32()));
        // The rest of a preallocated file is zeros.
        if offset == base && at > 0 {
            return Ok(());
        }
        let below = index.iter().take_while(|(indexed, _)| *indexed <= offset).last();
        batches.seek(below.map_or(0, |(_, position)| *position))?;
        let mut found = None;
        while let Some((_, batch)) = batches.next_batch()? {
            if last_offset(&batch) >= offset {
                found = Some(batch);
                break;
            }
        }
        let name = absolute(path);
        match found {
            None => findings.missing.entry(name).or_default().push((offset, -1)),
            Some(batch) if last_offset(&batch) != offset => {
                findings.missing.entry(name).or_default().push((offset, last_offset(&batch)));
            }
            Some(batch) => {
                let newest = newest_timestamp(&batch)?;
                if newest != timestamp {
                    let pair = (timestamp, newest);
                    findings.timestamps.entry(name.clone()).or_default().push(pair);
                }
                if before >= timestamp {
                    findings.disorder.entry(name).or_default().push((timestamp, before));
                }
            }
        }
        if !choice.verify_only {
            let entry = Entry::default().with("timestamp", timestamp).with("offset", offset);
            entry.print(terminal, path, choice.form);
        }
        before = timestamp;
    }
    Ok(())
}

/// Dumps a producer snapshot: version (2 bytes), CRC (4), count (4), then 46 bytes per producer.
pub(super) fn producers(terminal: &mut Terminal, path: &Path, form: OutputFormat) -> Outcome {
    let bytes = std::fs::read(path)?;
    if bytes.len() < 10 {
        terminal.error("Snapshot is too short to hold its header");
        return Ok(());
    }
    let mut header = Fields(&bytes);
    let version = header.i16();
    if version != 1 && version != 2 {
        terminal.error(format!("Snapshot contained an unknown file version {version}"));
        return Ok(());
    }
    for entry in bytes[10..].as_chunks::<46>().0 {
        let mut field = Fields(entry);
        let (id, epoch, last_sequence) = (field.i64(), field.i16(), field.i32());
        let (last_offset, delta, timestamp) = (field.i64(), field.i32(), field.i64());
        let (coordinator_epoch, first) = (field.i32(), field.i64());
        let mut entry = Entry::default()
            .with("producerId", id)
            .with("producerEpoch", epoch)
            .with("coordinatorEpoch", coordinator_epoch)
            .with_optional("currentTxnFirstOffset", (first >= 0).then_some(first))
            .with("lastTimestamp", timestamp);
        if last_offset >= 0 {
            entry = entry
                .with("firstSequence", decrement_sequence(last_sequence, delta))
                .with("lastSequence", last_sequence)
                .with("lastOffset", last_offset)
                .with("offsetDelta", delta)
                .with("timestamp", timestamp);
        }
        entry.print(terminal, path, form);
    }
    Ok(())
}

/// Dumps a transaction index: a version (2 bytes) and four 8-byte numbers per aborted transaction.
pub(super) fn transactions(terminal: &mut Terminal, path: &Path, form: OutputFormat) -> Outcome {
    for entry in std::fs::read(path)?.as_chunks::<34>().0 {
        let mut field = Fields(entry);
        Entry::default()
            .with("version", field.i16())
            .with("producerId", field.i64())
            .with("firstOffset", field.i64())
            .with("lastOffset", field.i64())
            .with("lastStableOffset", field.i64())
            .print(terminal, path, form);
    }
    Ok(())
}

fn last_offset(batch: &RecordBatch) -> i64 {
    batch.header().last_offset().get()
}

fn newest_timestamp(batch: &RecordBatch) -> Result<i64, Failure> {
    let mut newest = -1;
    for record in batch.records().map_err(|error| Failure::failed(error.to_string()))? {
        let record = record.map_err(|error| Failure::failed(error.to_string()))?;
        newest = newest.max(record.timestamp);
    }
    Ok(newest)
}

/// A reader of big-endian numbers in an index or snapshot entry. It returns zeros past the end,
/// which never happens because entries have a fixed size.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> [u8; N] {
        match self.0.split_first_chunk::<N>() {
            Some((field, rest)) => {
                self.0 = rest;
                *field
            }
            None => [0; N],
        }
    }

    fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.take())
    }

    fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.take())
    }

    fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.take())
    }
}
