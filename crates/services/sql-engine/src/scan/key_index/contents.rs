//! The records of one index, and the search among them.
//!
//! | key | value |
//! |---|---|
//! | digest of a record key | its newest [`Version`] in each partition that has one |
//! | digest of the key columns' values | the digests of the record keys that have those values |
//!
//! The second kind assumes nothing about how a record key is made from its row.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use keld_client::Offset;
use keld_env::Monotonic;
use keld_record::{Header, Record};

use super::key_columns::Key;
use super::store::{Digest, Store};
use crate::SqlError;
use crate::decode::{RecordDecoder, SchemaCache};
use crate::scan::latest::replace_value;
use crate::scan::removals::Removals;
use crate::table::TableSpec;

/// Columns are no key if more record keys than this have the same values.
const KEYS_PER_VALUE_MAX: usize = 64;

/// Stands for the values of a row whose key columns cannot be decoded.
const UNDECODABLE: Digest = [0; 16];

/// An index with fewer record keys is never built again only to drop the dead ones.
const WASTED_KEYS_MIN: u64 = 1_000_000;

/// The time within which a commit reaches all its partitions.
pub(super) const COMMIT_DURATION_MAX: Duration = Duration::from_secs(1);

/// Bounds the memory of the recent moves, and the search among them.
const MOVES_MAX: usize = 1 << 15;

pub(super) struct Contents {
    store: Store,
    removals: Removals,
    /// The log start offset of each partition.
    starts: Vec<i64>,
    /// The last record without a key in each partition.
    keyless: Vec<Option<i64>>,
    has_undecodable: bool,
    /// The record keys in the store, including the deleted ones.
    keys: u64,
    /// The tombstones that were added since the index first caught up, if it has.
    deletions: Option<u64>,
    /// The values that have recently gained or lost a record key, with the time of that fetch.
    moves: VecDeque<(Monotonic, Digest)>,
    fetched_at: Monotonic,
    /// The last complete round, until a fetch of the next one is added.
    pub(super) round: Option<CompleteRound>,
}

/// The index of a partition, and its last stable offset.
pub(super) type OpenTransaction = (usize, i64);

pub(super) struct CompleteRound {
    /// When its first fetch began.
    pub(super) began: Monotonic,
    /// The open transactions at that fetch.
    pub(super) open: Vec<OpenTransaction>,
}

/// The result of a search.
#[derive(Debug)]
pub(crate) struct Found {
    /// The newest record of each matching key with the index of its partition, in the order of the
    /// log. It may delete its key.
    pub(crate) records: Vec<(usize, Record)>,
    pub(crate) is_snapshot_open: bool,
    /// The sum of the log start offsets, which every trim raises.
    pub(crate) trimmed: i64,
}

/// Why records cannot be indexed.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddError {
    #[error("the columns do not identify a row")]
    NotKey,
    #[error("{0}")]
    Decoder(#[from] SqlError),
    #[error("{0}")]
    Disk(#[from] io::Error),
}

/// A record of a key. It is stored as these fields in order, big-endian. Bytes follow their length
/// as 4 bytes, which is −1 for none, and the headers follow their number.
#[derive(Clone, PartialEq, Debug)]
struct Version {
    partition: usize,
    /// The lowest offset from which the record may have taken an unchanged value.
    oldest_offset: i64,
    /// The timestamp of the record at that offset.
    oldest_timestamp: i64,
    /// The digest of the key columns' values, unless one is null or the record has no row.
    values: Option<Digest>,
    record: Record,
}

impl Contents {
    pub(super) fn new(store: Store, partitions: usize) -> Self {
        Self {
            store,
            removals: Removals::new(partitions),
            starts: vec![0; partitions],
            keyless: vec![None; partitions],
            has_undecodable: false,
            keys: 0,
            deletions: None,
            moves: VecDeque::new(),
            fetched_at: Monotonic::ZERO,
            round: None,
        }
    }

    /// Notes the time of the fetch whose records follow.
    pub(super) fn begin_fetch(&mut self, now: Monotonic) {
        self.fetched_at = now;
        self.round = None;
        while self.moves.pop_front_if(|(at, _)| *at + COMMIT_DURATION_MAX < now).is_some() {}
    }

    /// When a record key last gained or lost the values of `key`, if that was recent.
    pub(super) fn moved_at(&self, key: &Key) -> Option<Monotonic> {
        let Key::Columns(values) = key else { return None };
        let values = self.column_values(values);
        self.moves.iter().rfind(|(_, it)| *it == values).map(|(at, _)| *at)
    }

    /// Notes that the records of `partition` below `start` are gone.
    pub(super) fn trim(&mut self, partition: usize, start: i64) {
        let start = start.max(self.starts[partition]);
        self.starts[partition] = start;
        self.removals.trim(partition, start);
        self.keyless[partition].take_if(|offset| *offset < start);
    }

    /// Notes that the index has read up to `ends`. Returns whether about half of its keys or more
    /// are deleted or trimmed, so that building it again would free their space.
    pub(super) fn caught_up(&mut self, round: CompleteRound, ends: &[i64]) -> bool {
        self.round = Some(round);
        let deletions = *self.deletions.get_or_insert(0);
        let offsets = ends.iter().zip(&self.starts).map(|(end, start)| end.abs_diff(*start));
        self.keys > WASTED_KEYS_MIN
            && (deletions > self.keys / 2 || offsets.sum::<u64>() < self.keys / 2)
    }

    /// Adds the next records of `partition`, whose schemas must be loaded. `columns` are the key
    /// columns, if the index has any.
    pub(super) fn add(
        &mut self,
        (table, columns): (&Arc<TableSpec>, &[usize]),
        schemas: &Arc<SchemaCache>,
        partition: usize,
        records: Vec<Record>,
    ) -> Result<(), AddError> {
        let mut decoder = RecordDecoder::new(table, columns, schemas)?;
        let values = match columns {
            [] => vec![None; records.len()],
            _ => self.values_of(&mut decoder, &records)?,
        };

        for (record, values) in records.into_iter().zip(values) {
            if self.removals.add(table, schemas, partition, &record) {
                continue;
            }
            let offset = record.offset.get();
            let Some(key) = decoder.key(&record).map(|key| self.record_key(&key)) else {
                self.keyless[partition] = Some(offset);
                continue;
            };

            let mut versions = self.versions(&key)?;
            self.keys += u64::from(versions.is_empty());
            if let Some(deletions) = &mut self.deletions {
                *deletions += u64::from(record.value.is_none());
            }

            let previous = versions.iter().position(|it| it.partition == partition);
            let previous = previous.map(|index| versions.swap_remove(index));
            let oldest_timestamp = record.timestamp;
            let mut version =
                Version { partition, oldest_offset: offset, oldest_timestamp, values, record };
            if let Some(previous) = &previous
                && table.is_debezium
                && !self.removals.is_truncated(partition, &previous.record)
                && let Some(filled) = schemas.fill_unchanged(&version.record, &previous.record)
            {
                replace_value(&mut version.record, filled);
                version.oldest_offset = previous.oldest_offset;
                version.oldest_timestamp = previous.oldest_timestamp;
            }

            let old_values = previous.and_then(|it| it.values);
            let is_elsewhere =
                |values: &Digest| versions.iter().any(|it| it.values == Some(*values));
            if old_values != values {
                self.moves
                    .extend(old_values.into_iter().chain(values).map(|it| (self.fetched_at, it)));
                self.moves.drain(..self.moves.len().saturating_sub(MOVES_MAX));
                if let Some(old) = old_values.filter(|it| !is_elsewhere(it)) {
                    self.unlist(&old, &key)?;
                }
                if let Some(new) = values.filter(|it| !is_elsewhere(it)) {
                    self.list(&new, &key)?;
                }
            }
            versions.push(version);
            self.store.put(&key, encode(&versions))?;
        }
        Ok(())
    }

    /// Returns `None` if only a scan can give the result, or the error that it has.
    pub(super) fn find(&self, table: &TableSpec, key: &Key) -> io::Result<Option<Found>> {
        if self.keyless.iter().any(Option::is_some)
            || self.has_undecodable && !self.with_values(table, &UNDECODABLE)?.is_empty()
        {
            return Ok(None);
        }

        let mut versions = match key {
            Key::Record(text) => Vec::from_iter(self.current(table, &self.record_key(text))?),
            Key::Columns(values) => self.with_values(table, &self.column_values(values))?,
        };
        let may_have_removed_values = |it: &Version| {
            let is_truncated = || {
                Some((it.oldest_timestamp, None))
                    <= self.removals.truncation_elsewhere(it.partition)
            };
            it.oldest_offset < self.starts[it.partition]
                || it.oldest_offset < it.record.offset.get() && is_truncated()
        };
        if versions.iter().any(may_have_removed_values) {
            return Ok(None);
        }

        versions.sort_unstable_by_key(|it| (it.partition, it.record.offset));
        Ok(Some(Found {
            records: versions.into_iter().map(|it| (it.partition, it.record)).collect(),
            is_snapshot_open: self.removals.is_snapshot_open(),
            trimmed: self.starts.iter().sum(),
        }))
    }

    fn record_key(&self, text: &str) -> Digest {
        self.store.digest(("record key", text))
    }

    fn column_values(&self, values: &[ScalarValue]) -> Digest {
        self.store.digest(("columns", values))
    }

    /// The digest of each record's key columns.
    fn values_of(
        &self,
        decoder: &mut RecordDecoder,
        records: &[Record],
    ) -> Result<Vec<Option<Digest>>, AddError> {
        let pushed: Vec<_> = records.iter().map(|record| decoder.push(0, record)).collect();
        let rows: RecordBatch = decoder.finish()?;
        if decoder.has_unchanged {
            return Err(AddError::NotKey);
        }

        let mut digests = Vec::with_capacity(records.len());
        let mut row = 0;
        for has_row in pushed {
            digests.push(match has_row {
                Err(_) => Some(UNDECODABLE),
                Ok(false) => None,
                Ok(true) => {
                    let values =
                        rows.columns().iter().map(|it| ScalarValue::try_from_array(it, row));
                    let values: Vec<_> =
                        values.collect::<Result<_, _>>().map_err(SqlError::from)?;
                    row += 1;
                    (!values.iter().any(ScalarValue::is_null)).then(|| self.column_values(&values))
                }
            });
        }
        Ok(digests)
    }

    fn list(&mut self, values: &Digest, key: &Digest) -> Result<(), AddError> {
        let keys = self.store.get(values)?;
        if keys.len() >= KEYS_PER_VALUE_MAX * key.len() {
            return Err(AddError::NotKey);
        }
        self.has_undecodable |= *values == UNDECODABLE;
        Ok(self.store.put(values, [&keys[..], key].concat())?)
    }

    fn unlist(&mut self, values: &Digest, key: &Digest) -> io::Result<()> {
        let keys = self.store.get(values)?;
        let others = keys.as_chunks::<16>().0.iter().filter(|it| *it != key);
        self.store.put(values, others.flatten().copied().collect())
    }

    fn with_values(&self, table: &TableSpec, values: &Digest) -> io::Result<Vec<Version>> {
        let mut matches = Vec::new();
        for key in self.store.get(values)?.as_chunks::<16>().0 {
            matches.extend(self.current(table, key)?.filter(|it| it.values == Some(*values)));
        }
        Ok(matches)
    }

    /// The version of `key` that `latest()` chooses.
    fn current(&self, table: &TableSpec, key: &Digest) -> io::Result<Option<Version>> {
        let kept = self.versions(key)?.into_iter().filter(|it| {
            it.record.offset.get() >= self.starts[it.partition]
                && !self.removals.of_partition(table, it.partition)(&it.record)
        });
        Ok(kept.max_by_key(|it| (it.record.timestamp, it.partition)))
    }

    fn versions(&self, key: &Digest) -> io::Result<Vec<Version>> {
        let mut bytes = self.store.get(key)?;
        let mut versions = Vec::new();
        while bytes.has_remaining() {
            versions.push(decode(&mut bytes)?);
        }
        Ok(versions)
    }
}

/// The lengths fit, because a record batch has them in 4 bytes too.
fn encode(versions: &[Version]) -> Vec<u8> {
    fn put(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
        out.put_i32(bytes.map_or(-1, |it| it.len() as i32));
        out.put_slice(bytes.unwrap_or_default());
    }

    let mut out = Vec::with_capacity(256);
    for Version { partition, oldest_offset, oldest_timestamp, values, record } in versions {
        out.put_u32(*partition as u32);
        out.put_i64(*oldest_offset);
        out.put_i64(*oldest_timestamp);
        put(&mut out, values.as_ref().map(|it| &it[..]));
        out.put_i64(record.offset.get());
        out.put_i64(record.timestamp);
        put(&mut out, record.key.as_deref());
        put(&mut out, record.value.as_deref());
        out.put_u32(record.headers.len() as u32);
        for header in &record.headers {
            put(&mut out, Some(&header.key));
            put(&mut out, header.value.as_deref());
        }
    }
    out
}

/// Reads one version. The store has authenticated the bytes.
fn decode(input: &mut Bytes) -> io::Result<Version> {
    fn take(input: &mut Bytes) -> io::Result<Option<Bytes>> {
        Ok(usize::try_from(input.try_get_i32()?).ok().map(|length| input.split_to(length)))
    }

    let partition = input.try_get_u32()? as usize;
    let oldest_offset = input.try_get_i64()?;
    let oldest_timestamp = input.try_get_i64()?;
    let values = take(input)?.and_then(|it| it.first_chunk().copied());
    let mut record = Record {
        offset: Offset::new(input.try_get_i64()?),
        timestamp: input.try_get_i64()?,
        key: take(input)?,
        value: take(input)?,
        headers: Vec::new(),
    };
    for _ in 0..input.try_get_u32()? {
        record.headers.push(Header { key: take(input)?.unwrap_or_default(), value: take(input)? });
    }
    Ok(Version { partition, oldest_offset, oldest_timestamp, values, record })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_keep_the_difference_between_null_and_empty() {
        let version = |partition, bytes: Option<Bytes>| Version {
            partition,
            oldest_offset: 3,
            oldest_timestamp: 4,
            values: bytes.as_ref().map(|_| [7; 16]),
            record: Record {
                offset: Offset::new(5),
                timestamp: -1,
                key: Some("k".into()),
                value: bytes.clone(),
                headers: vec![Header { key: "h".into(), value: bytes }],
            },
        };
        let versions = [version(0, None), version(9, Some(Bytes::new()))];

        let mut bytes = Bytes::from(encode(&versions));
        assert_eq!([decode(&mut bytes).unwrap(), decode(&mut bytes).unwrap()], versions);
        assert!(bytes.is_empty());
    }
}
