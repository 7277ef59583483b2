//! Finds the newest record of each key.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryReservation;
use keld_record::{Header, Record};
use keld_schemas::TypesHeader;

use super::key_index::Key;
use super::range_reader::size;
use super::removals::Removals;
use super::{Scan, TrackedReader};
use crate::change_events::is_replaced;
use crate::decode::RecordDecoder;
use crate::table::{NO_KEY, TableSpec};
use crate::{OffsetRange, Result, StatementContext, lost_rows};

/// The memory of a map entry and its allocations, besides the record's data.
const ENTRY_BYTES: usize = 256;

/// Compaction can remove a record in favor of one that was written after the scan began, which
/// would hide the key. So a pass that took longer than this is followed by one over the new records.
const SLOW_PASS: Duration = Duration::from_secs(1);
const PASSES_MAX: usize = 4;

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
    let mut partitions: Vec<HashMap<String, Record>> = vec![HashMap::new(); ranges.len()];
    let mut pass = ranges.to_vec();
    let mut removals = Removals::new(ranges.len());
    for number in 0..PASSES_MAX {
        let slow_at = clock.monotonic() + SLOW_PASS;
        for (index, (range, newest)) in pass.iter().zip(&mut partitions).enumerate() {
            let mut reader = TrackedReader::new(scan, range);
            while let Some(records) = reader.next().await? {
                let (mut added, mut freed) = (0, 0);
                for record in records {
                    if removals.add(&scan.table, scan.context.schemas(), index, &record) {
                        freed +=
                            newest.drain().map(|(_, it)| size(&it) + ENTRY_BYTES).sum::<usize>();
                        continue;
                    }
                    let Some(key) = decoder.key(&record) else {
                        if !is_replaced(&record, scan.table.snapshot) {
                            let offset = record.offset.get();
                            scan.context.bad_record(&range.partition, offset, NO_KEY)?;
                        }
                        continue;
                    };
                    if matches!(&scan.key, Some(Key::Record(wanted)) if *wanted != *key) {
                        continue;
                    }
                    let mut kept = detached(&record);
                    if scan.table.is_debezium
                        && let Some(previous) = newest.get(&*key)
                        && let Some(filled) =
                            scan.context.schemas().fill_unchanged(&record, previous)
                    {
                        replace_value(&mut kept, filled);
                    }
                    added += size(&kept) + ENTRY_BYTES;
                    let replaced = newest.insert(key.into_owned(), kept);
                    freed += replaced.map_or(0, |old| size(&old) + ENTRY_BYTES);
                }
                memory.try_resize(memory.size() + added - freed)?;
            }
        }
        // The snapshot of a transaction block can have any age.
        let may_be_old = number == 0 && scan.context.settings().is_repeatable;
        if clock.monotonic() < slow_at && !may_be_old {
            break;
        }
        let now = scan.context.offsets_now(&scan.table.topic).await?;
        for (range, now) in pass.iter_mut().zip(now.ranges) {
            (range.start, range.end) = (range.end, range.end.max(now.end));
        }
        if may_be_old && pass.iter().any(|range| range.offsets() > 0) {
            scan.context.progress().notice(format!(
                "the rows of {} are newer than the transaction's snapshot, because compaction may \
                 have removed the older ones",
                scan.table.name
            ));
        }
    }
    let is_trimmed = ranges.iter().any(|range| range.start > 0);
    check_rows(&scan.context, &scan.table, removals.is_snapshot_open(), is_trimmed).await?;

    let mut newest: HashMap<String, (usize, Record)> = HashMap::new();
    for (index, records) in partitions.into_iter().enumerate() {
        let is_removed = removals.of_partition(&scan.table, index);
        for (key, record) in records {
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
