//! Places the change events of a table among its snapshots, by their record headers. Sinks and SQL
//! both decide with it which rows a repeated snapshot removes.

use crate::change_event::{SNAPSHOT_HEADER, types_version};

/// The header that marks the records before the last row of the snapshot [`SNAPSHOT_HEADER`].
pub const SNAPSHOT_CONTINUES: &str = "__keld.snapshot.continues";

/// The header that marks the `TRUNCATE` event which stands for a snapshot without rows.
pub const SNAPSHOT_EMPTY: &str = "__keld.snapshot.empty";

/// The header of a record that removes rows which only its table's name tells from the others.
pub const SHARED: &str = "__keld.shared";

/// The place of a record among the snapshots of its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SnapshotMark {
    /// The header [`SNAPSHOT_HEADER`], or 0.
    pub id: i64,
    /// Whether the source had written all rows of that snapshot with this record.
    pub is_complete: bool,
    /// Whether the record has no row, and only ends the snapshot.
    pub is_empty: bool,
}

impl SnapshotMark {
    /// Reads the headers of a record.
    pub fn of<B: AsRef<[u8]>>(headers: &[(B, Option<B>)]) -> Self {
        Self::of_pairs(
            headers.iter().map(|(name, value)| (name.as_ref(), value.as_ref().map(B::as_ref))),
        )
    }

    /// Like [`of`](Self::of), given the name and the value of each header.
    pub fn of_pairs<'h>(headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>) -> Self {
        let mut mark = Self { id: 0, is_complete: true, is_empty: false };
        for (name, value) in headers {
            if name == SNAPSHOT_HEADER.as_bytes() {
                mark.id = types_version(value);
            }
            mark.is_complete &= name != SNAPSHOT_CONTINUES.as_bytes();
            mark.is_empty |= name == SNAPSHOT_EMPTY.as_bytes();
        }
        mark
    }

    /// The ID of the snapshot that is complete with this record, or 0.
    pub fn completed(self) -> i64 {
        if self.is_complete { self.id } else { 0 }
    }

    /// Whether the snapshot `newest` replaces the record, which has the timestamp `time_ms`.
    ///
    /// A later record without the header is from a source that took over the topic, and counts.
    pub fn is_replaced_by(self, newest: i64, time_ms: i64) -> bool {
        newest > 0 && self.id < newest && time_ms <= newest
    }
}
