//! The join of a stream: each record is matched with the table's rows at that moment.
//!
//! Every process holds the whole table, and reads it to its end before each batch. So a
//! record always sees the rows that were committed before it, also in a backfill.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_arrays;
use datafusion::arrow::datatypes::SchemaRef;
use keld_client::TopicPartition;
use keld_record::Record;
use keld_sql_engine::change_events::lost_value;
use keld_sql_engine::decode::{fill_unchanged, has_literal_placeholder, has_unchanged};
use keld_sql_engine::{ErrorKind, OffsetRange, Result, SqlError, TopicSnapshot};
use parking_lot::Mutex;

use super::input_guard::{Interruption, position};
use super::key_versions::{Version, Versions};
use super::source::TopicSource;
use super::stateless::{self, Projection, Step};
use crate::changes::{Changes, RowCodec, batch_of};
use crate::complete_inputs::lost_records;
use crate::lookup_copy;
use rows::Rows;
pub(crate) use rows::Spill;

mod disk_rows;
mod rows;

/// A table that has changed, but has not been read for this long, is loaded again. Compaction may
/// have removed the tombstones that it has missed.
const RELOAD_AFTER_MS: i64 = 3_600_000;

/// The most keys with a bad record that a table reads past, to see whether later records replace them.
const BAD_KEYS_MAX: usize = 100_000;

/// The join key and the row of a table entry, as JSON. An empty key matches nothing.
type Entry = (Bytes, Bytes);

/// The expressions of one side of an equi-join.
#[derive(Clone)]
pub(crate) struct JoinKey {
    pub(crate) projection: Projection,
    pub(crate) codec: RowCodec,
}

/// The part of a view's lookup tables that its runner sees.
#[derive(Debug, Default)]
pub(crate) struct Lookups {
    /// The memory of their rows.
    pub(crate) bytes: AtomicU64,
    /// The records that they could not decode.
    pub(crate) bad_records: AtomicU64,
    /// The runner sets it before the view starts.
    pub(crate) spill: OnceLock<Spill>,
}

pub(crate) struct LookupJoin {
    pub(crate) key: JoinKey,
    pub(crate) table: LookupTable,
    pub(crate) is_outer: bool,
    /// The columns of the stream, followed by those of the table.
    pub(crate) schema: SchemaRef,
}

/// The right side of a [`LookupJoin`].
pub(crate) struct LookupTable {
    pub(crate) source: TopicSource,
    /// Filters and projections.
    pub(crate) steps: Vec<Arc<Step>>,
    pub(crate) key: JoinKey,
    pub(crate) codec: RowCodec,
    /// For change events, the codec of the scanned columns. An entry keeps them, also if it is
    /// filtered out, because the next event can lack a large value. Without `steps` they are its row.
    pub(crate) scanned: Option<RowCodec>,
    pub(crate) lookups: Arc<Lookups>,
    pub(crate) contents: Mutex<TableContents>,
}

#[derive(Default)]
pub(crate) struct TableContents {
    next_offsets: BTreeMap<TopicPartition, i64>,
    rows: Rows,
    truncations: Versions<Entry>,
    /// The position and the error of each bad record that no later one has replaced, by key.
    bad_records: BTreeMap<Option<String>, Versions<Entry>>,
    /// The ID of the newest complete snapshot, or 0.
    snapshot: i64,
    /// When the table was last read to its end, in Unix milliseconds.
    read_ms: Option<i64>,
    /// This table's part of [`Lookups::bytes`].
    reported_bytes: u64,
}

impl JoinKey {
    /// The key of each row, or `None` if part of it is null and so matches nothing.
    pub(crate) fn of(&self, rows: &RecordBatch) -> Result<Vec<Option<Bytes>>> {
        let values = self.projection.evaluate(rows)?;
        let nulls: Vec<_> = values.columns().iter().filter_map(|it| it.logical_nulls()).collect();
        let keys = self.codec.encode_keys(&values)?.into_iter().enumerate();
        Ok(keys.map(|(row, key)| nulls.iter().all(|it| it.is_valid(row)).then_some(key)).collect())
    }
}

impl LookupJoin {
    pub(crate) fn apply(&self, changes: &Changes) -> Result<Changes> {
        let keys = self.key.of(&changes.rows)?;
        let (mut rows, mut matches) = (Vec::new(), Vec::new());
        {
            let mut contents = self.table.contents.lock();
            self.table.catch_up(&mut contents)?;
            for (row, key) in (0_u32..).zip(&keys) {
                if let Some(key) = key {
                    contents.rows.find(key, &mut matches)?;
                }
                if self.is_outer && matches.len() == rows.len() {
                    matches.push(Bytes::from_static(b"{}"));
                }
                rows.resize(matches.len(), row);
            }
        }
        let origins = rows.iter().map(|row| changes.origins[*row as usize].clone()).collect();
        let mut arrays = take_arrays(changes.rows.columns(), &UInt32Array::from(rows), None)?;
        arrays.extend_from_slice(
            self.table.codec.decode(matches.iter().map(|it| &it[..]))?.columns(),
        );
        Ok(Changes { rows: batch_of(&self.schema, &arrays, matches.len())?, origins })
    }
}

impl LookupTable {
    fn catch_up(&self, contents: &mut TableContents) -> Result<()> {
        let client = &self.source.client;
        let source = client.offsets(&self.source.table.topic)?;
        let clock = &client.context.client().env().clock;
        let next = |contents: &TableContents, range: &OffsetRange| {
            contents.next_offsets.get(&range.partition).copied().unwrap_or(0)
        };

        let is_old = contents.read_ms.is_some_and(|it| clock.wall_ms() - it > RELOAD_AFTER_MS);
        let is_outdated = |it: &OffsetRange| {
            next(contents, it) < it.start || is_old && next(contents, it) != it.end
        };
        if source.ranges.iter().any(is_outdated) {
            let reported_bytes = contents.reported_bytes;
            *contents = TableContents { reported_bytes, ..TableContents::default() };
            if source.ranges.iter().any(|range| range.start > 0) {
                self.load_deleted(contents, &source)?;
            }
        }

        for range in source.ranges {
            let partition = range.partition.clone();
            let start = next(contents, &range);
            let end = range.end.max(start);
            client.read(OffsetRange { start, ..range }, |records| {
                self.load(contents, &records)?;
                let next = records.last().map_or(start, |(_, last)| last.offset.get() + 1);
                contents.next_offsets.insert(partition.clone(), next);
                self.limit_memory(contents)
            })?;
            contents.next_offsets.insert(partition, end);
        }
        contents.read_ms = Some(clock.wall_ms());
        self.check_bad_records(contents)
    }

    /// Loads the rows that the topic has deleted into the empty `contents`, or interrupts the view.
    fn load_deleted(&self, contents: &mut TableContents, source: &TopicSnapshot) -> Result<()> {
        let TopicSource { client, table, .. } = self.source.clone();
        let read = TopicSnapshot { id: source.id, ranges: source.ranges.clone() };
        let (copy, lost) = self.source.client.wait(async move {
            let (context, view) = (&client.context, &client.view);
            Ok(match lookup_copy::find(context, view, &read).await? {
                None if !view.accepts_lost_records() => {
                    (None, lost_records(context, view, &table, &read).await?)
                }
                copy => (copy, None),
            })
        })?;
        if let Some(cause) = lost {
            return Err(self.source.client.guard.interrupt(Interruption::LostRecords(cause)));
        }

        if let Some((progress, range)) = &copy {
            self.source.client.read(range.clone(), |copies| {
                let records = copies.into_iter().filter_map(|(_, it)| progress.original(it));
                self.load(contents, &records.collect::<Vec<_>>())?;
                self.limit_memory(contents)
            })?;
        }
        for range in &source.ranges {
            let next = copy.as_ref().map_or(range.start, |(progress, _)| progress.next(range));
            contents.next_offsets.insert(range.partition.clone(), next);
        }
        Ok(())
    }

    /// Interrupts the view if the newest record of a key is a bad one.
    fn check_bad_records(&self, contents: &mut TableContents) -> Result<()> {
        contents.bad_records.retain(|_, versions| versions.current().is_some());
        let Some((position, reason)) = contents.bad_records.values().find_map(Versions::current)
        else {
            return Ok(());
        };
        let [position, reason] = [position, reason].map(|it| String::from_utf8_lossy(it).into());
        let bad_record = Interruption::BadRecord { position: Some(position), reason };
        Err(self.source.client.guard.interrupt(bad_record))
    }

    fn note_bad_record(
        &self,
        contents: &mut TableContents,
        (partition, record): &(i32, Record),
        error: SqlError,
    ) -> Result<()> {
        let position = position(&self.source.table.topic, *partition, record.offset.get());
        if self.source.client.view.skips_bad_records() {
            tracing::warn!(%error, position, "a lookup table skips a bad record");
            self.lookups.bad_records.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }

        let row = Some((position.into(), error.message.into()));
        let version = Version { row, ..Version::of(&self.source.table, *partition, record) };
        let versions = contents.bad_records.entry(self.source.key(record)?).or_default();
        versions.update_after(&contents.truncations, version);
        versions.drop_replaced(contents.snapshot);
        if contents.bad_records.len() > BAD_KEYS_MAX {
            self.check_bad_records(contents)?;
        }
        Ok(())
    }

    fn limit_memory(&self, contents: &mut TableContents) -> Result<()> {
        if let Some(spill) = self.lookups.spill.get() {
            contents.rows.spill_if_full(spill)?;
        }

        let bytes = contents.rows.memory_bytes();
        let before = std::mem::replace(&mut contents.reported_bytes, bytes);
        self.lookups.bytes.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        Ok(())
    }

    fn load(&self, contents: &mut TableContents, records: &[(i32, Record)]) -> Result<()> {
        if let Some(truncation) = self.source.truncation(records)? {
            contents.update_all(|versions| {
                versions.truncate(&truncation);
            })?;
            contents.truncations.add_truncation(truncation);
            return Ok(());
        }

        let entries = match (self.entries(contents, records), records) {
            (Ok(entries), _) => entries,
            (Err(error), _) if error.kind == ErrorKind::Cluster => return Err(error),
            (Err(error), []) => return Err(error),
            (Err(error), [record]) => return self.note_bad_record(contents, record, error),
            (Err(_), _) => {
                let (first, second) = records.split_at(records.len() / 2);
                return self.load(contents, first).and_then(|()| self.load(contents, second));
            }
        };
        if let Some(id) =
            self.source.completed_snapshot(records).filter(|it| *it > contents.snapshot)
        {
            contents.update_all(|versions| {
                versions.drop_replaced(id);
            })?;
            contents.snapshot = id;
        }

        let snapshot = contents.snapshot;
        for ((key, row), (partition, record)) in entries.into_iter().zip(records) {
            let version = Version::of(&self.source.table, *partition, record);
            if !contents.bad_records.is_empty()
                && let Some(versions) = contents.bad_records.get_mut(&Some(key.clone()))
            {
                versions.update(version.clone());
            }
            let truncations = &contents.truncations;
            contents.rows.update(key, |versions| {
                versions.update_after(truncations, Version { row, ..version });
                versions.drop_replaced(snapshot);
            })?;
        }
        Ok(())
    }

    /// The key of each record, and its entry unless it is a deletion or is not needed.
    fn entries(
        &self,
        contents: &mut TableContents,
        records: &[(i32, Record)],
    ) -> Result<Vec<(String, Option<Entry>)>> {
        let mut decoded = self.source.decode(records, false)?;
        let mut entries: Vec<_> = decoded.keys.into_iter().map(|key| (key, None)).collect();
        if let Some(codec) = &self.scanned {
            let mut rows = codec.encode(&decoded.changes.rows)?;
            let is_literal =
                |(_, it): &(i32, Record)| it.value.as_deref().is_some_and(has_literal_placeholder);
            if decoded.has_unchanged && !records.iter().all(is_literal) {
                // A larger batch is halved, because it can have the previous event of the same key.
                let filled = match (&entries[..], &rows[..]) {
                    ([(key, _)], [row]) => contents.filled(key, row)?,
                    _ => None,
                };
                let lost = || ErrorKind::Data.error(lost_value(&self.source.table.topic));
                rows = vec![filled.ok_or_else(lost)?];
                decoded.changes.rows = codec.decode(rows.iter().map(|row| &row[..]))?;
            }
            for (origin, row) in decoded.changes.origins.iter().zip(rows) {
                entries[origin.input].1 = Some((Bytes::new(), Bytes::copy_from_slice(&row)));
            }
        }

        if let Some(Changes { rows, origins }) = stateless::apply(&self.steps, decoded.changes)? {
            for ((origin, key), row) in
                origins.iter().zip(self.key.of(&rows)?).zip(self.codec.encode(&rows)?)
            {
                let Some(key) = key else { continue };
                let entry = &mut entries[origin.input].1;
                // Copies, because the slices would keep their whole batch in memory.
                let row = match entry.take() {
                    Some((_, scanned)) if !self.steps.is_empty() => merged(&row, &scanned),
                    _ => Bytes::copy_from_slice(&row),
                };
                *entry = Some((Bytes::copy_from_slice(&key), row));
            }
        }
        Ok(entries)
    }
}

impl TableContents {
    fn update_all(&mut self, change: impl Fn(&mut Versions<Entry>)) -> Result<()> {
        self.bad_records.values_mut().for_each(&change);
        self.rows.update_all(change)
    }

    /// `row` with the values of the key's current row in place of its placeholders, if those are known.
    fn filled(&mut self, key: &str, row: &[u8]) -> Result<Option<Bytes>> {
        if self.bad_records.get(&Some(key.to_owned())).is_some_and(|it| it.current().is_some()) {
            return Ok(None);
        }
        let mut previous = None;
        self.rows.update(key.to_owned(), |versions| previous = versions.current().cloned())?;
        let filled = previous.and_then(|(_, previous)| fill_unchanged(row, &previous));
        Ok(filled.filter(|it| !has_unchanged(it, |_| true)).map(Bytes::from))
    }
}

/// The JSON object with the fields of both.
fn merged(one: &[u8], other: &[u8]) -> Bytes {
    let separator: &[u8] = if one == b"{}" || other == b"{}" { b"" } else { b"," };
    [&one[..one.len() - 1], separator, &other[1..]].concat().into()
}
