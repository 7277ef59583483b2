//! Places the change events of a table among its snapshots, by their record headers.

use keld_schemas::change_event::leading_wrapper_parts;
pub use keld_schemas::change_event::{
    ChangeEvent, ChangeKind, is_keld_source, source_lsn, unwrap_payload,
};
pub use keld_schemas::snapshot_mark::{SNAPSHOT_CONTINUES, SNAPSHOT_EMPTY, SnapshotMark};
pub use keld_schemas::unchanged_toast::{UNCHANGED, is_unchanged};
use serde_json::Value;

pub use crate::literal_placeholders::LiteralColumns;
use crate::pipe_record::{Item, RecordKind};

/// The header with the ID of the snapshot that a record belongs to or follows. A table's first
/// snapshot has none. The ID is the time at which the snapshot began, in milliseconds since the
/// epoch, and grows with each snapshot.
pub const SNAPSHOT: &str = keld_schemas::change_event::SNAPSHOT_HEADER;

/// The header with a record's unit of [commit order](crate::commit_order) and its index in that
/// unit, as `UNIT.INDEX`.
pub const ORDER: &str = "__keld.order";

/// The header of a delete for a row that a repeated snapshot lacks. A reader that follows snapshots
/// ignores it, because it may compare keys by value, so that the old `1` would delete the new `"1"`.
pub const SNAPSHOT_MISSING: &str = "__keld.snapshot.missing";

/// `value` without Kafka Connect's wrapper.
pub fn payload(value: &Value) -> &Value {
    leading_wrapper_parts(value).map_or(value, |(_, payload)| payload)
}

/// Like [`payload`], to change it.
pub fn payload_mut(value: &mut Value) -> &mut Value {
    if leading_wrapper_parts(value).is_some() { &mut value["payload"] } else { value }
}

/// The `op` of an envelope. An ordinary row may have such a field too.
pub(crate) fn operation_in(value: &Value) -> Option<&str> {
    let operation = value.get("op")?.as_str()?;
    let has_image = value.get("after").or(value.get("before")).is_some();
    (has_image || value["source"]["connector"].is_string()).then_some(operation)
}

/// If `dropped` ends or follows a repeated snapshot, returns a record without a row that tells a sink
/// so in its place.
pub fn snapshot_end(dropped: &Item) -> Option<Item> {
    let mark = SnapshotMark::of(&dropped.headers);
    (mark.id > 0 && mark.is_complete).then(|| Item {
        topic: dropped.topic.clone(),
        partition: dropped.partition,
        offset: dropped.offset,
        kind: RecordKind::SnapshotEnd,
        is_derived: true,
        headers: vec![
            (SNAPSHOT.into(), Some(mark.id.to_string().into())),
            (SNAPSHOT_EMPTY.into(), Some("true".into())),
        ],
        ..Item::new(serde_json::json!({ "op": "t", "after": null }), dropped.timestamp_ms)
    })
}
