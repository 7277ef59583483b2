//! Reads the topic of a stream that corrects its rows (`docs/design/late-records.md`).
//!
//! All versions of a row are in one partition, and have the same ID. Each but the first is marked,
//! so a reader has to remember only the rows that were corrected.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryReservation;
use keld_client::Client;
use keld_record::{Header, Record};
use serde::{Deserialize, Serialize};

use crate::{OffsetRange, RangeReader, Result};

/// The start of the names of the following headers.
pub const HEADER_PREFIX: &str = "__keld.row.";

/// The header with a row's ID, unless that is the record key.
pub const ID_HEADER: &str = "__keld.row.id";

/// The header of a record that replaces or deletes an earlier row.
pub const REPLACES_HEADER: &str = "__keld.row.replaces";

/// The memory of a map entry and its allocation, besides the ID.
const ENTRY_BYTES: usize = 96;

/// The offsets that a search for earlier versions reads first. Each further step doubles them.
const SEARCH_OFFSETS_MIN: i64 = 4096;

/// Describes a stream whose later records can replace or delete earlier rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Corrections {
    /// For how long in event time a written row can be corrected.
    pub within_ms: i64,
    /// Whether each record key is the row's ID, instead of a value of the column `_key`.
    pub has_row_keys: bool,
}

/// The offset of the last correction of each corrected row in a range of a partition.
#[derive(Debug)]
pub(crate) struct CorrectedRows {
    last_offsets: HashMap<Bytes, i64>,
    _memory: MemoryReservation,
}

/// The JSON value that all versions of a row share.
pub fn row_id(record: &Record) -> &[u8] {
    Header::last_value(&record.headers, ID_HEADER).or(record.key.as_deref()).unwrap_or_default()
}

/// Whether `record` replaces or deletes an earlier row.
pub fn is_correction(record: &Record) -> bool {
    record.value.is_none() || record.headers.iter().any(|it| it.key == REPLACES_HEADER)
}

impl CorrectedRows {
    pub(crate) async fn read(
        client: &Client,
        range: OffsetRange,
        memory: MemoryReservation,
    ) -> Result<Self> {
        let mut last_offsets = HashMap::new();
        let mut reader = RangeReader::new(client, range);
        while let Some(records) = reader.next().await? {
            for record in records.iter().filter(|it| is_correction(it)) {
                // A copy, because a slice would keep its whole batch in memory.
                let id = Bytes::copy_from_slice(row_id(record));
                let bytes = ENTRY_BYTES + id.len();
                if last_offsets.insert(id, record.offset.get()).is_none() {
                    memory.try_grow(bytes)?;
                }
            }
        }
        Ok(Self { last_offsets, _memory: memory })
    }

    /// Whether `record` has a row that nothing in the range replaces.
    pub(crate) fn is_current(&self, record: &Record) -> bool {
        let is_last = |last: &i64| *last <= record.offset.get();
        record.value.is_some()
            && (self.last_offsets.is_empty()
                || self.last_offsets.get(row_id(record)).is_none_or(is_last))
    }

    /// The rows between the offset `first` and `range` that the corrections in `range` replace.
    pub(crate) async fn replaced_before(
        &self,
        client: &Client,
        first: i64,
        range: &OffsetRange,
    ) -> Result<Vec<Record>> {
        let mut wanted: HashSet<&[u8]> = HashSet::new();
        if first < range.start && !self.last_offsets.is_empty() {
            let mut seen: HashSet<&[u8]> = HashSet::new();
            let mut reader = RangeReader::new(client, range.clone());
            while let Some(records) = reader.next().await? {
                for record in &records {
                    if let Some((id, _)) = self.last_offsets.get_key_value(row_id(record))
                        && seen.insert(id)
                        && is_correction(record)
                    {
                        wanted.insert(id);
                    }
                }
            }
        }

        let mut replaced = Vec::new();
        let mut end = range.start;
        let mut length = SEARCH_OFFSETS_MIN;
        while !wanted.is_empty() && end > first {
            let start = first.max(end.saturating_sub(length));
            let mut found: HashMap<&[u8], Record> = HashMap::new();
            let mut reader = RangeReader::new(client, OffsetRange { start, end, ..range.clone() });
            while let Some(records) = reader.next().await? {
                for record in records {
                    if let Some(id) = wanted.get(row_id(&record)).copied() {
                        let value = record.value.as_deref().map(Bytes::copy_from_slice);
                        found
                            .insert(id, Record { key: None, value, headers: Vec::new(), ..record });
                    }
                }
            }

            wanted.retain(|id| !found.contains_key(id));
            replaced.extend(found.into_values().filter(|it| it.value.is_some()));
            (end, length) = (start, length.saturating_mul(2));
        }
        replaced.sort_unstable_by_key(|record| record.offset);
        Ok(replaced)
    }
}
