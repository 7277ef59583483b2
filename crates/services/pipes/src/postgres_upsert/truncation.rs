//! Places a `TRUNCATE` among the changes in the other partitions of its topic.
//!
//! The sink deletes all rows, skips the earlier changes that it has yet to read, and reads the later
//! ones again, because another partition may have been ahead.

use serde::{Deserialize, Serialize};

use super::envelope;
use crate::change_event::{ChangeKind, SnapshotMark, source_lsn};
use crate::commit_order::RecordOrder;
use crate::pipe_record::{Item, Payload};

/// The time within which timestamps do not order the records of two partitions. Beyond it, positions
/// in the database's log do not, because a restore rewinds them.
const SKEW_MAX_MS: i64 = 60_000;

/// The place of a `TRUNCATE` event.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Truncation {
    partition: i32,
    offset: i64,
    time_ms: i64,
    /// The unit and the index in the header `__keld.order`.
    order: Option<(i64, i64)>,
    /// MySQL's binlog file and the position in it, or PostgreSQL's LSN.
    position: Option<(String, i64)>,
}

fn order(item: &Item) -> Option<(i64, i64)> {
    match RecordOrder::numbered(item)? {
        RecordOrder::Numbered { unit, index } => Some((unit, index)),
        RecordOrder::Estimated { .. } => None,
    }
}

fn position(item: &Item) -> Option<(String, i64)> {
    let source = envelope::event(item).ok()?.source;
    let file = source["file"].as_str().unwrap_or_default().to_owned();
    Some((file, source_lsn(&source).or(source["pos"].as_i64())?))
}

fn is_truncate(item: &Item) -> bool {
    // Other records are not parsed.
    let may_be = match &item.value {
        _ if item.key.is_some() => false,
        Payload::Nothing => false,
        Payload::Bytes(bytes) => memchr::memmem::find(bytes, b"\"t\"").is_some(),
        Payload::Json(value) => value["op"] == "t" || value["payload"]["op"] == "t",
    };
    may_be
        && !SnapshotMark::of(&item.headers).is_empty
        && envelope::event(item).is_ok_and(|it| it.kind == ChangeKind::Truncate)
}

impl Truncation {
    /// The last `TRUNCATE` in `items`, unless the `known` one removes it.
    pub fn last_in(items: &[Item], known: Option<&Self>) -> Option<Self> {
        let item = items.iter().rfind(|item| is_truncate(item))?;
        known.is_none_or(|known| !known.removes(item)).then(|| Self {
            partition: item.partition,
            offset: item.offset,
            time_ms: item.timestamp_ms,
            order: order(item),
            position: position(item),
        })
    }

    /// A time that precedes the timestamps of all later changes.
    pub fn replay_from_ms(&self) -> i64 {
        self.time_ms.saturating_sub(SKEW_MAX_MS).max(0)
    }

    /// Whether `item` is this event, or an earlier change.
    pub(super) fn removes(&self, item: &Item) -> bool {
        if let Some((own, other)) = self.order.zip(order(item)) {
            return other <= own;
        }
        if item.timestamp_ms.abs_diff(self.time_ms) > SKEW_MAX_MS.unsigned_abs() {
            return item.timestamp_ms < self.time_ms;
        }
        // A topic that was created again has the same offsets, with later timestamps.
        if item.partition == self.partition && item.timestamp_ms <= self.time_ms {
            return item.offset <= self.offset;
        }

        match self.position.as_ref().zip(position(item)) {
            Some((own, other)) if other != *own => other < *own,
            // A tombstone has no position. It is harmless before the later changes of its key.
            _ => item.value != Payload::Nothing && item.timestamp_ms < self.time_ms,
        }
    }
}
