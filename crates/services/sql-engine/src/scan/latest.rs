//! Finds the newest record of each key.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryReservation;
use keld_record::{Header, Record};
use keld_schemas::TypesHeader;

use super::range_reader::size;
use super::removals::{Order, Removals, order};
use super::snapshot_end::{self, SourceBoundary};
use super::{Key, RangeReader, Scan, TrackedReader};
use crate::change_events::is_replaced;
use crate::change_events::keyless_reason;
use crate::decode::RecordDecoder;
use crate::table::TableSpec;
use crate::{ErrorKind, OffsetRange, Result, StatementContext, lost_rows};

/// The memory of a map entry and its allocations, besides the record's data.
const ENTRY_BYTES: usize = 256;

/// Compaction can remove a record in favor of one that was written after the scan began, which
/// would hide the key. So a pass that took longer than this is followed by one over the new records.
const SLOW_PASS: Duration = Duration::from_secs(1);
const PASSES_MAX: usize = 4;

/// The newest record of a key in one partition.
#[derive(Clone)]
struct Newest {
    record: Record,
    /// If it has got unchanged values: the order of the oldest record that they may be from, and the
    /// record as it was written.
    filled: Option<Box<(Order, Record)>>,
}

impl Newest {
    fn of(scan: &Scan, record: &Record, previous: Option<&Self>) -> Self {
        let mut newest = Self { record: detached(record), filled: None };
        if let Some(previous) = previous
            && let Some(value) = scan.context.schemas().fill_unchanged(record, &previous.record)
        {
            let oldest = previous.filled.as_ref().map(|it| it.0);
            let oldest = oldest.unwrap_or_else(|| order(&scan.table, &previous.record));
            newest.filled = Some(Box::new((oldest, newest.record.clone())));
            replace_value(&mut newest.record, value);
        }
        newest
    }

    fn bytes(&self) -> usize {
        ENTRY_BYTES + size(&self.record) + self.filled.as_ref().map_or(0, |it| size(&it.1))
    }

    /// The record, without the values of a row that `truncation` has removed.
    fn after(self, truncation: Option<Order>) -> Record {
        self.filled.filter(|it| Some(it.0) < truncation).map_or(self.record, |it| it.1)
    }
}

/// Returns the newest record of each key with the index of its range, in the order of the log.
///
/// Within a partition the highest offset is the newest. If a key is in several partitions, the
/// highest timestamp decides between their newest records, and then the highest partition.
pub(super) async fn newest_records(
    scan: &Scan,
    ranges: &[OffsetRange],
    decoder: &RecordDecoder,
    memory: &MemoryReservation,
) -> Result<Vec<(usize, Record)>> {
    let clock = &*scan.context.client().env().clock;
    let mut partitions: Vec<HashMap<String, Newest>> = vec![HashMap::new(); ranges.len()];
    let mut pass = ranges.to_vec();
    let mut removals = Removals::new(ranges.len());
    let mut boundary = Box::pin(SourceBoundary::find(scan, &mut pass)).await?;
    for number in 0..PASSES_MAX {
        let start = if number == 0 { scan.context.snapshot_time() } else { clock.monotonic() };
        let mut has_gaps = false;
        for (index, (range, newest)) in pass.iter_mut().zip(&mut partitions).enumerate() {
            let mut reader = TrackedReader::new(scan, range);
            while let Some(mut records) = reader.next().await? {
                if let Some(boundary) = &boundary {
                    boundary.truncate(index, range, &mut records);
                }
                let (mut added, mut freed) = (0, 0);
                for record in records {
                    if removals.add(&scan.table, scan.context.schemas(), index, &record) {
                        freed += newest.drain().map(|(_, it)| it.bytes()).sum::<usize>();
                        continue;
                    }
                    let Some(key) = decoder.key(&record) else {
                        if !is_replaced(&record, scan.table.snapshot) {
                            let offset = record.offset.get();
                            scan.context.bad_record(
                                &range.partition,
                                offset,
                                keyless_reason(&record),
                            )?;
                        }
                        continue;
                    };
                    if scan.excludes(&key) {
                        continue;
                    }
                    let previous = scan.table.is_debezium.then(|| newest.get(&*key)).flatten();
                    let kept = Newest::of(scan, &record, previous);
                    added += kept.bytes();
                    let replaced = newest.insert(key.into_owned(), kept);
                    freed += replaced.map_or(0, |old| old.bytes());
                }
                memory.try_resize(memory.size() + added - freed)?;
            }
            has_gaps |= reader.reader.has_gaps();
        }
        if clock.monotonic() < start + SLOW_PASS
            || !has_gaps
            || number == 0 && !snapshot_end::may_be_compacted(scan).await?
        {
            break;
        }
        boundary = None;
        let now = scan.context.offsets_now(&scan.table.topic).await?;
        for (range, now) in pass.iter_mut().zip(now.ranges) {
            (range.start, range.end) = (range.end, range.end.max(now.end));
        }
        if scan.context.settings().is_repeatable {
            check_newer_keys(scan, decoder, &pass, &partitions).await?;
            break;
        }
    }
    let is_trimmed = ranges.iter().any(|range| range.start > 0);
    check_rows(&scan.context, &scan.table, removals.is_snapshot_open(), is_trimmed).await?;

    let mut newest: HashMap<String, (usize, Record)> = HashMap::new();
    for (index, records) in partitions.into_iter().enumerate() {
        let is_removed = removals.of_partition(&scan.table, index);
        let truncation = removals.truncation_elsewhere(index);
        for (key, record) in records {
            let record = record.after(truncation);
            if is_removed(&record) {
                continue;
            }
            match newest.entry(key) {
                Entry::Occupied(known) if known.get().1.timestamp > record.timestamp => {}
                entry => drop(entry.insert_entry((index, record))),
            }
        }
    }
    let mut records: Vec<_> = newest.into_values().collect();
    records.sort_unstable_by_key(|(index, record)| (*index, record.offset));
    Ok(records)
}

/// Reports why the latest rows of `table` may differ from those of its source.
pub(crate) async fn check_rows(
    context: &StatementContext,
    table: &TableSpec,
    is_snapshot_open: bool,
    is_trimmed: bool,
) -> Result<()> {
    if is_snapshot_open {
        context.progress().defect(format!(
            "the source of {} is sending a new snapshot, so some rows may be out of date",
            table.name
        ));
    }

    if is_trimmed && !context.settings().accepts_lost_records {
        lost_rows::check_table(context, table).await?;
    }
    Ok(())
}

/// Fails if a key of the `newer` ranges is not among the `known` ones of its partition. Nothing
/// shows whether it is new, or whether compaction has removed its earlier record.
async fn check_newer_keys(
    scan: &Scan,
    decoder: &RecordDecoder,
    newer: &[OffsetRange],
    known: &[HashMap<String, Newest>],
) -> Result<()> {
    for (range, known) in newer.iter().zip(known) {
        let mut reader = RangeReader::new(scan.context.client(), range.clone());
        while let Some(records) = reader.next().await? {
            let is_missing = |key: &str| {
                !matches!(&scan.key, Some(Key::Record(wanted)) if *wanted != *key)
                    && !known.contains_key(key)
            };
            if records.iter().filter_map(|it| decoder.key(it)).any(|it| is_missing(&it)) {
                let (name, topic) = (&scan.table.name, &scan.table.topic);
                let error = ErrorKind::Cluster.error(format!(
                    "compaction may have removed rows that {name} had when the transaction began"
                ));
                return Err(error.with_hint(format!(
                    "run the transaction again, or give topic {topic} a min.compaction.lag.ms that \
                     exceeds its duration"
                )));
            }
        }
    }
    Ok(())
}

/// Copies a record, so that it does not keep its whole Fetch response in memory.
fn detached(record: &Record) -> Record {
    let copy = |bytes: &Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
    let header =
        |it: &Header| Header { key: Bytes::copy_from_slice(&it.key), value: copy(&it.value) };
    let headers = record.headers.iter().map(header).collect();
    Record { key: copy(&record.key), value: copy(&record.value), headers, ..*record }
}

/// Gives `record` another value with the same types.
pub(super) fn replace_value(record: &mut Record, value: Vec<u8>) {
    let header = Header::last_value(&record.headers, TypesHeader::VALUE)
        .and_then(|header| TypesHeader::transfer(header, record.value.as_deref()?, &value));
    if let Some(header) = header {
        record.headers.retain(|it| it.key != TypesHeader::VALUE);
        record.headers.push(Header::new(TypesHeader::VALUE, header));
    }
    record.value = Some(value.into());
}
