//! Places the change events of a table among its snapshots, by their record headers.

pub use keld_schemas::change_event::{
    ChangeEvent, ChangeKind, is_keld_source, source_lsn, unwrap_payload,
};
pub use keld_schemas::snapshot_mark::{SNAPSHOT_CONTINUES, SNAPSHOT_EMPTY, SnapshotMark};
pub use keld_schemas::unchanged_toast::{UNCHANGED, is_unchanged};

pub use crate::literal_placeholders::LiteralColumns;
use crate::pipe_record::Item;

/// The header with the ID of the snapshot that a record belongs to or follows. A table's first
/// snapshot has none. The ID is the time at which the snapshot began, in milliseconds since the
/// epoch, and grows with each snapshot.
pub const SNAPSHOT: &str = keld_schemas::change_event::SNAPSHOT_HEADER;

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
