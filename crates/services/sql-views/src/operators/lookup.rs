//! The join of a stream: each record is matched with the table's rows at that moment.
//!
//! Every process holds the whole table in memory, and reads it to its end before each batch. So a
//! record always sees the rows that were committed before it, also in a backfill.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_arrays;
use datafusion::arrow::datatypes::SchemaRef;
use keld_client::TopicPartition;
use keld_record::Record;
use keld_sql_engine::{ErrorKind, OffsetRange, RangeReader, Result};

use super::latest::{Version, Versions};
use super::source::TopicSource;
use super::stateless::{self, Projection, Step};
use crate::changes::{Changes, RowCodec, batch_of};

/// The most memory of one table.
const TABLE_BYTES_MAX: u64 = 1 << 30;

/// The memory of a key's map entries and allocations, besides its data.
const ENTRY_BYTES: usize = 300;

/// The join key and the row of a table entry, as JSON.
type Entry = (Bytes, Bytes);

/// The expressions of one side of an equi-join.
#[derive(Clone)]
pub(crate) struct JoinKey {
    pub(crate) projection: Projection,
    pub(crate) codec: RowCodec,
}

/// The size of a view's lookup tables, and the records that they could not decode.
#[derive(Debug, Default)]
pub(crate) struct LookupMetrics {
    pub(crate) bytes: AtomicU64,
    pub(crate) bad_records: AtomicU64,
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
    pub(crate) metrics: Arc<LookupMetrics>,
    pub(crate) contents: Mutex<TableContents>,
}

#[derive(Default)]
pub(crate) struct TableContents {
    next_offsets: BTreeMap<TopicPartition, i64>,
    versions: HashMap<String, Versions<Entry>>,
    truncations: Versions<Entry>,
    /// The current rows by join key and record key.
    index: HashMap<Bytes, BTreeMap<String, Bytes>>,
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
            let mut contents = self.table.contents.lock().unwrap_or_else(PoisonError::into_inner);
            self.table.catch_up(&mut contents)?;
            for (row, key) in (0_u32..).zip(&keys) {
                match key.as_ref().and_then(|key| contents.index.get(key)) {
                    Some(found) => matches.extend(found.values().cloned()),
                    None if self.is_outer => matches.push(Bytes::from_static(b"{}")),
                    None => {}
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
        let (context, topic) = (Arc::clone(&client.context), self.source.table.topic.clone());
        for range in client.wait(async move { context.offsets_now(&topic).await })?.ranges {
            let partition = range.partition.clone();
            let start =
                contents.next_offsets.get(&partition).copied().unwrap_or(0).max(range.start);
            let end = range.end.max(start);
            let mut reader = (start < end)
                .then(|| RangeReader::new(client.context.client(), OffsetRange { start, ..range }));
            while let Some(mut taken) = reader.take() {
                self.check_size()?;
                let (records, returned) =
                    client.wait(async move { Ok((taken.next().await?, taken)) })?;
                let Some(records) = records else { break };
                let next = records.last().map_or(start, |last| last.offset.get() + 1);
                let records: Vec<_> =
                    records.into_iter().map(|it| (partition.partition.get(), it)).collect();
                self.load(contents, &records)?;
                contents.next_offsets.insert(partition.clone(), next);
                reader = Some(returned);
            }
            contents.next_offsets.insert(partition, end);
        }
        Ok(())
    }

    fn check_size(&self) -> Result<()> {
        if self.metrics.bytes.load(Ordering::Relaxed) <= TABLE_BYTES_MAX {
            return Ok(());
        }
        Err(ErrorKind::Cluster.error(format!(
            "the lookup table {} needs more than {} MiB: select fewer of its columns, or use a \
             materialized view, whose state is partitioned",
            self.source.table.name,
            TABLE_BYTES_MAX >> 20
        )))
    }

    /// Applies records. One that cannot be decoded is logged and counted, and changes nothing.
    fn load(&self, contents: &mut TableContents, records: &[(i32, Record)]) -> Result<()> {
        if let Some(truncation) = self.source.truncation(records)? {
            for key in contents.versions.keys().cloned().collect::<Vec<_>>() {
                self.update(contents, key, |versions, _| {
                    versions.truncate(&truncation);
                });
            }
            contents.truncations.add_truncation(truncation);
            return Ok(());
        }

        let entries = match (self.entries(records), records) {
            (Ok(entries), _) => entries,
            (Err(error), _) if error.kind == ErrorKind::Cluster => return Err(error),
            (Err(error), [(partition, record)]) => {
                let (topic, offset) = (&self.source.table.topic, record.offset.get());
                tracing::warn!(%error, topic, partition, offset, "a lookup table skips a bad record");
                self.metrics.bad_records.fetch_add(1, Ordering::Relaxed);
                return Ok(());
            }
            (Err(_), _) => {
                let (first, second) = records.split_at(records.len() / 2);
                return self.load(contents, first).and_then(|()| self.load(contents, second));
            }
        };
        for ((key, row), (partition, record)) in entries.into_iter().zip(records) {
            let version = Version { row, ..Version::of(&self.source.table, *partition, record) };
            self.update(contents, key, |versions, truncations| {
                versions.update_after(truncations, version);
            });
        }
        Ok(())
    }

    /// Changes the versions of one key, and keeps the index current. `change` also gets the table's
    /// `TRUNCATE` events.
    fn update(
        &self,
        contents: &mut TableContents,
        key: String,
        change: impl FnOnce(&mut Versions<Entry>, &Versions<Entry>),
    ) {
        let size = |key: &str, (join_key, row): &Entry| {
            (2 * key.len() + join_key.len() + row.len() + ENTRY_BYTES) as u64
        };
        let versions = contents.versions.entry(key.clone()).or_default();
        if let Some(old) = versions.current()
            && let Some(rows) = contents.index.get_mut(&old.0)
        {
            rows.remove(&key);
            if rows.is_empty() {
                contents.index.remove(&old.0);
            }
            self.metrics.bytes.fetch_sub(size(&key, old), Ordering::Relaxed);
        }

        change(versions, &contents.truncations);
        if let Some(new) = versions.current() {
            self.metrics.bytes.fetch_add(size(&key, new), Ordering::Relaxed);
            contents.index.entry(new.0.clone()).or_default().insert(key, new.1.clone());
        }
    }

    /// The key of each record, and its entry unless it is a deletion or can match nothing.
    fn entries(&self, records: &[(i32, Record)]) -> Result<Vec<(String, Option<Entry>)>> {
        let decoded = self.source.decode(records, false)?;
        let mut entries: Vec<_> = decoded.keys.into_iter().map(|key| (key, None)).collect();
        if let Some(Changes { rows, origins }) = stateless::apply(&self.steps, decoded.changes)? {
            for ((origin, key), row) in
                origins.iter().zip(self.key.of(&rows)?).zip(self.codec.encode(&rows)?)
            {
                // Copies, because the slices would keep their whole batch in memory.
                entries[origin.input].1 =
                    key.map(|key| (Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&row)));
            }
        }
        Ok(entries)
    }
}
