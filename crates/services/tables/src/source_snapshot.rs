//! Tracks a repeated snapshot of the source table, which replaces the rows of an upsert table.
//!
//! The earlier rows stay until the snapshot is complete, so that queries see a whole table. Then
//! every row from before the snapshot is deleted. The sink holds the snapshot's end back while
//! other partitions have rows of it.

use std::collections::BTreeMap;
use std::fmt;

use crate::row_stages::Row;

/// The table property that stores a [`SourceSnapshot`]: `ID`, or `ID open PARTITION:OFFSET... @TIME`.
pub(crate) const SOURCE_SNAPSHOT: &str = "keld.source.snapshot";

/// Where the records of a snapshot begin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SnapshotStart {
    /// The first offset in each partition that has reached the snapshot.
    offsets: BTreeMap<i64, i64>,
    /// No record of the snapshot has an earlier timestamp. Release 0.4.0 did not store it.
    time_ms: Option<i64>,
}

impl SnapshotStart {
    /// Whether a stored row is from before the snapshot.
    ///
    /// Offsets alone cannot tell: after a cluster failover, the snapshot reuses the offsets of
    /// records that the table has and the mirror lacked.
    pub(crate) fn replaces(&self, position: Option<(i64, i64)>, time_ms: Option<i64>) -> bool {
        let is_earlier = |(partition, offset): (i64, i64)| {
            self.offsets.get(&partition).is_none_or(|first| offset < *first)
        };
        position.is_none_or(is_earlier)
            || time_ms.zip(self.time_ms).is_some_and(|(time_ms, start_ms)| time_ms < start_ms)
    }
}

/// The newest repeated snapshot that the table has seen.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SourceSnapshot {
    pub(crate) id: i64,
    /// `None` once the earlier rows are deleted.
    pub(crate) open: Option<SnapshotStart>,
}

impl SourceSnapshot {
    /// The snapshot `id` before its first row.
    pub(crate) fn begin(id: i64) -> Self {
        Self { id, open: Some(SnapshotStart { offsets: BTreeMap::new(), time_ms: Some(id) }) }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let id = words.next()?.parse().ok()?;
        let offset = |word: &str| {
            let (partition, offset) = word.split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok()?))
        };
        let time_ms = text.split_once(" @").and_then(|(_, time)| time.parse().ok());
        let offsets = words.next().map(|_| words.filter_map(offset).collect());
        Some(Self { id, open: offsets.map(|offsets| SnapshotStart { offsets, time_ms }) })
    }

    /// Takes in the rows of a commit, in offset order within each partition. If they complete the
    /// snapshot, returns its start, before which stored rows must be deleted.
    pub(crate) fn advance(&mut self, rows: &[&Row]) -> Option<SnapshotStart> {
        let marks = || rows.iter().filter_map(|row| Some(row.change.as_ref()?.snapshot));
        if let Some(id) = marks().map(|mark| mark.id).max().filter(|id| *id > self.id) {
            *self = Self::begin(id);
        }

        let mut start = self.open.take()?;
        for row in rows.iter().filter(|row| self.keeps(row)) {
            start.offsets.entry(row.record.partition.into()).or_insert(row.offset());
            // The ID is a time too, but the source's clock may have gone back since.
            start.time_ms = start.time_ms.map(|time_ms| time_ms.min(row.record.time_ms));
        }
        if marks().any(|mark| mark.id == self.id && mark.is_complete) {
            return Some(start);
        }
        self.open = Some(start);
        None
    }

    /// Whether a buffered row changes the table: it has content, and the snapshot does not replace it.
    pub(crate) fn keeps(&self, row: &Row) -> bool {
        let mark = row.change.as_ref().map(|change| change.snapshot).unwrap_or_default();
        !mark.is_empty && !mark.is_replaced_by(self.id, row.record.time_ms)
    }
}

impl fmt::Display for SourceSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.id)?;
        let Some(start) = &self.open else { return Ok(()) };
        f.write_str(" open")?;
        for (partition, offset) in &start.offsets {
            write!(f, " {partition}:{offset}")?;
        }
        start.time_ms.map_or(Ok(()), |time_ms| write!(f, " @{time_ms}"))
    }
}
