//! Places the change events of a table among its snapshots, by their record headers.

use bytes::Bytes;
use keld_schemas::change_event::types_version;
pub use keld_schemas::change_event::{
    ChangeEvent, ChangeKind, is_keld_source, source_lsn, unwrap_payload,
};
pub use keld_schemas::unchanged_toast::{UNCHANGED, is_unchanged};

use crate::pipe_record::Item;

/// The header with the ID of the snapshot that a record belongs to or follows. A table's first
/// snapshot has none. The ID is the time at which the snapshot began, in milliseconds since the
/// epoch, and grows with each snapshot.
pub const SNAPSHOT: &str = keld_schemas::change_event::SNAPSHOT_HEADER;

/// The header that marks the records before the last row of the snapshot [`SNAPSHOT`].
pub const SNAPSHOT_CONTINUES: &str = "__keld.snapshot.continues";

/// The header that marks the `TRUNCATE` event which stands for a snapshot without rows.
pub const SNAPSHOT_EMPTY: &str = "__keld.snapshot.empty";

/// If `dropped` ends or follows a repeated snapshot, returns a record without a row that tells a sink
/// so in its place.
pub fn snapshot_end(dropped: &Item) -> Option<Item> {
    let mark = SnapshotMark::of(&dropped.headers);
    (mark.id > 0 && mark.is_complete).then(|| Item {
        offset: dropped.offset,
        headers: vec![
            (SNAPSHOT.into(), Some(mark.id.to_string().into())),
            (SNAPSHOT_EMPTY.into(), Some("true".into())),
        ],
        ..Item::new(serde_json::json!({ "op": "t", "after": null }), dropped.timestamp_ms)
    })
}

/// The place of a record among the snapshots of its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SnapshotMark {
    /// The header [`SNAPSHOT`], or 0.
    pub id: i64,
    /// Whether the source had written all rows of that snapshot with this record.
    pub is_complete: bool,
    /// Whether the record has no row, and only ends the snapshot.
    pub is_empty: bool,
}

impl SnapshotMark {
    /// Reads the headers of a record.
    pub fn of(headers: &[(Bytes, Option<Bytes>)]) -> Self {
        let header = |name: &str| headers.iter().rfind(|(known, _)| known == name);
        Self {
            id: types_version(header(SNAPSHOT).and_then(|(_, value)| value.as_deref())),
            is_complete: header(SNAPSHOT_CONTINUES).is_none(),
            is_empty: header(SNAPSHOT_EMPTY).is_some(),
        }
    }

    /// Whether the snapshot `newest` replaces the record, which has the timestamp `time_ms`.
    ///
    /// A later record without the header is from a source that took over the topic, and counts.
    pub fn is_replaced_by(self, newest: i64, time_ms: i64) -> bool {
        newest > 0 && self.id < newest && time_ms <= newest
    }
}
