//! Decides which rows of a lookup table a truncation or a repeated snapshot removes. As in SQL's
//! `latest()`, the result does not depend on the order in which partitions are read.

use std::collections::BTreeMap;

use crate::change_event::{SnapshotMark, payload, source_lsn};
use crate::pipe_record::{Item, RecordKind};

/// The place of a record among the changes of its table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    partition: i32,
    time_ms: i64,
    /// Orders the change events that have the same timestamp.
    lsn: Option<i64>,
    pub(super) mark: SnapshotMark,
}

/// The removals that also apply to the records of partitions which are read later.
#[derive(Clone, Debug, Default)]
pub(super) struct Removals {
    /// The last truncation in each partition.
    truncations: BTreeMap<i32, Version>,
    /// The ID of the newest complete snapshot, or 0.
    snapshot: i64,
}

impl Version {
    pub(super) fn of(item: &mut Item, kind: RecordKind) -> Self {
        let event = kind.is_change_event().then(|| item.json().ok()).flatten();
        let lsn = event.and_then(|event| source_lsn(&payload(event)["source"]));
        let mark = SnapshotMark::of(&item.headers);
        Self { partition: item.partition, time_ms: item.timestamp_ms, lsn, mark }
    }

    /// Whether this truncation removes `row`, which was read before it.
    pub(super) fn truncates(&self, row: &Self) -> bool {
        row.partition == self.partition || row.precedes(self)
    }

    fn precedes(&self, other: &Self) -> bool {
        let has_lower_lsn = self.lsn.zip(other.lsn).is_some_and(|(own, other)| own < other);
        self.time_ms < other.time_ms || self.time_ms == other.time_ms && has_lower_lsn
    }
}

impl Removals {
    /// Returns whether `record` completes a newer snapshot.
    pub(super) fn note_snapshot(&mut self, record: &Version) -> bool {
        let former = self.snapshot;
        self.snapshot = former.max(record.mark.completed());
        self.snapshot > former
    }

    pub(super) fn note_truncation(&mut self, truncation: Version) {
        self.truncations.insert(truncation.partition, truncation);
    }

    pub(super) fn is_replaced(&self, record: &Version) -> bool {
        record.mark.is_replaced_by(self.snapshot, record.time_ms)
    }

    /// Whether a truncation in another partition has removed `record` before it was read.
    pub(super) fn is_truncated(&self, record: &Version) -> bool {
        self.truncations.values().any(|it| it.partition != record.partition && record.precedes(it))
    }
}
