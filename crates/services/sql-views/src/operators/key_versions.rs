//! The records of one key that decide its latest row.

use keld_record::Record as TopicRecord;
use keld_sql_engine::change_events::{SnapshotMark, lsn, snapshot_mark};
use keld_sql_engine::table::TableSpec;
use keld_streams::Json;
use serde::{Deserialize, Serialize};

/// A record of one key, or a `TRUNCATE` event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Version<T> {
    pub(crate) partition: i32,
    pub(crate) timestamp: i64,
    /// Orders change events that have the same timestamp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lsn: Option<u64>,
    /// The ID of the snapshot that the record belongs to or follows. Old state has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<i64>,
    /// Whether the row has the placeholder's text as a value, so that it must not be filled in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_literal: bool,
    /// The record's offset, if its row may have a placeholder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) offset: Option<i64>,
    /// `None` if the record deletes the key.
    pub(crate) row: Option<T>,
}

/// The newest record of a key in each partition that has one. Keeping all of them makes the result
/// independent of the order in which partitions are read, and equal to that of `latest()`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Versions<T>(pub(super) Vec<Version<T>>);

impl Json for Version<String> {}
impl Json for Versions<String> {}

impl<T> Default for Versions<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Version<T> {
    /// The version of `record`, without its row.
    pub(crate) fn of(table: &TableSpec, partition: i32, record: &TopicRecord) -> Self {
        let snapshot = Some(snapshot_mark(record).id).filter(|id| *id > 0 || table.is_debezium);
        Self {
            partition,
            timestamp: record.timestamp,
            lsn: lsn(table, record),
            snapshot,
            is_literal: false,
            offset: None,
            row: None,
        }
    }

    /// The event that ends the snapshot `id`.
    pub(crate) fn snapshot_end(id: i64) -> Self {
        Self {
            partition: -1,
            timestamp: id,
            lsn: None,
            snapshot: Some(id),
            is_literal: false,
            offset: None,
            row: None,
        }
    }

    pub(super) fn is_replaced_by(&self, snapshot: i64) -> bool {
        match self.snapshot {
            Some(id) => SnapshotMark { id, ..SnapshotMark::default() }
                .is_replaced_by(snapshot, self.timestamp),
            // A row from the snapshot's first millisecond may belong to it.
            None => snapshot > 0 && self.timestamp < snapshot,
        }
    }

    pub(super) fn order(&self) -> (i64, Option<u64>) {
        (self.timestamp, self.lsn)
    }
}

impl<T> Versions<T> {
    pub(crate) fn current(&self) -> Option<&T> {
        self.0.iter().max_by_key(|version| (version.timestamp, version.partition))?.row.as_ref()
    }

    pub(crate) fn map<U>(self, convert: impl Fn(T) -> U) -> Versions<U> {
        let versions = self.0.into_iter().map(
            |Version { partition, timestamp, lsn, snapshot, is_literal, offset, row }| Version {
                partition,
                timestamp,
                lsn,
                snapshot,
                is_literal,
                offset,
                row: row.map(&convert),
            },
        );
        Versions(versions.collect())
    }

    pub(crate) fn update(&mut self, version: Version<T>) {
        self.0.retain(|known| known.partition != version.partition);
        self.0.push(version);
    }

    /// Removes the records that came before `truncation`, which has just been read. Returns whether
    /// there were any.
    pub(crate) fn truncate(&mut self, truncation: &Version<T>) -> bool {
        let count = self.0.len();
        self.0
            .retain(|it| it.partition != truncation.partition && it.order() >= truncation.order());
        self.0.len() < count
    }

    /// Removes the records that the complete `snapshot` replaces. Returns whether there were any.
    pub(crate) fn drop_replaced(&mut self, snapshot: i64) -> bool {
        let count = self.0.len();
        self.0.retain(|it| !it.is_replaced_by(snapshot));
        self.0.len() < count
    }

    /// Adds `truncation` to a list of `TRUNCATE` events.
    pub(crate) fn add_truncation(&mut self, truncation: Version<T>) {
        let is_newer = |it: &Version<T>| {
            it.partition == truncation.partition && it.order() > truncation.order()
        };
        if !self.0.iter().any(is_newer) {
            self.update(truncation);
        }
    }

    /// Like [`update`](Self::update), but another partition's event in `truncations` may already
    /// have deleted the record.
    pub(crate) fn update_after(&mut self, truncations: &Self, version: Version<T>) {
        let deletes =
            |it: &Version<T>| it.partition != version.partition && it.order() > version.order();
        if truncations.0.iter().any(deletes) {
            self.0.retain(|known| known.partition != version.partition);
        } else {
            self.update(version);
        }
    }
}
