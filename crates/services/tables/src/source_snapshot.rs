//! Tracks a repeated snapshot of the source table, which replaces the rows of an upsert table.
//!
//! The earlier rows stay until the snapshot is complete, so that queries see a whole table. Then
//! every row from before the snapshot's first offset in its partition is deleted. The sink holds
//! the snapshot's end back while other partitions have rows of it.

use std::collections::BTreeMap;
use std::fmt;

use crate::row_stages::Row;

/// The table property that stores a [`SourceSnapshot`]: `ID`, or `ID open PARTITION:OFFSET...`.
pub(crate) const SOURCE_SNAPSHOT: &str = "keld.source.snapshot";

/// The first offset of a snapshot in each partition that has reached it.
pub(crate) type FirstOffsets = BTreeMap<i64, i64>;

/// The newest repeated snapshot that the table has seen.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SourceSnapshot {
    id: i64,
    /// `None` once the earlier rows are deleted.
    open: Option<FirstOffsets>,
}

impl SourceSnapshot {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let id = words.next()?.parse().ok()?;
        let offset = |word: &str| {
            let (partition, offset) = word.split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok()?))
        };
        Some(Self { id, open: words.next().map(|_| words.filter_map(offset).collect()) })
    }

    /// Takes in the rows of a commit, in offset order within each partition. If they complete the
    /// snapshot, returns the offsets before which stored rows must be deleted.
    pub(crate) fn advance(&mut self, rows: &[&Row]) -> Option<FirstOffsets> {
        let marks = || rows.iter().filter_map(|row| Some(row.change.as_ref()?.snapshot));
        if let Some(id) = marks().map(|mark| mark.id).max().filter(|id| *id > self.id) {
            *self = Self { id, open: Some(FirstOffsets::new()) };
        }

        let mut first_offsets = self.open.take()?;
        for row in rows.iter().filter(|row| self.keeps(row)) {
            first_offsets.entry(row.record.partition.into()).or_insert(row.offset());
        }
        if marks().any(|mark| mark.id == self.id && mark.is_complete) {
            return Some(first_offsets);
        }
        self.open = Some(first_offsets);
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
        let Some(first_offsets) = &self.open else { return Ok(()) };
        f.write_str(" open")?;
        first_offsets.iter().try_for_each(|(partition, offset)| write!(f, " {partition}:{offset}"))
    }
}
