//! Decides which record of a key is its row, given the topic's `TRUNCATE` events and snapshots.

use std::sync::Arc;

use keld_record::Record;

use crate::change_events::{is_replaced, is_truncation, lsn, snapshot_mark};
use crate::decode::SchemaCache;
use crate::table::TableSpec;

/// The events that remove many rows, by the index of their partition.
#[derive(Debug)]
pub(super) struct Removals(Vec<PartitionEvents>);

/// The highest value of each kind in one partition, with the last offset that has it.
#[derive(Clone, Debug, Default)]
struct PartitionEvents {
    truncation: Option<(Order, i64)>,
    /// The offset of the last `TRUNCATE`, whatever its timestamp.
    truncated_at: Option<i64>,
    started_snapshot: Option<(i64, i64)>,
    complete_snapshot: Option<(i64, i64)>,
}

/// The timestamp and the LSN, which order change events across partitions.
pub(super) type Order = (i64, Option<u64>);

pub(super) fn order(table: &TableSpec, record: &Record) -> Order {
    (record.timestamp, lsn(table, record))
}

impl Removals {
    pub(super) fn new(partitions: usize) -> Self {
        Self(vec![PartitionEvents::default(); partitions])
    }

    /// Notes the next record of a partition. Returns whether it is a `TRUNCATE` event.
    pub(super) fn add(
        &mut self,
        table: &TableSpec,
        schemas: &Arc<SchemaCache>,
        partition: usize,
        record: &Record,
    ) -> bool {
        let events = &mut self.0[partition];
        let offset = record.offset.get();
        if table.follows_snapshots() {
            let mark = snapshot_mark(record);
            events.started_snapshot = events.started_snapshot.max(Some((mark.id, offset)));
            events.complete_snapshot =
                events.complete_snapshot.max(Some((mark.completed(), offset)));
        }

        let truncates = is_truncation(table, schemas, record);
        if truncates {
            events.truncation = events.truncation.max(Some((order(table, record), offset)));
            events.truncated_at = Some(offset);
        }
        truncates
    }

    /// Forgets the events below `start`, which a scan would no longer see.
    pub(super) fn trim(&mut self, partition: usize, start: i64) {
        let events = &mut self.0[partition];
        events.truncation.take_if(|(_, offset)| *offset < start);
        events.started_snapshot.take_if(|(_, offset)| *offset < start);
        events.complete_snapshot.take_if(|(_, offset)| *offset < start);
    }

    /// Whether the source has begun a snapshot that is not complete.
    pub(super) fn is_snapshot_open(&self) -> bool {
        let started = self.0.iter().filter_map(|it| it.started_snapshot);
        started.map(|(id, _)| id).max().unwrap_or(0) > self.complete_snapshot()
    }

    /// Whether a later `TRUNCATE` event in its own partition has removed `record`.
    pub(super) fn is_truncated(&self, partition: usize, record: &Record) -> bool {
        self.0[partition].truncated_at > Some(record.offset.get())
    }

    /// Returns a test of whether a `TRUNCATE` event or a snapshot has removed a record of `partition`.
    pub(super) fn of_partition<'r>(
        &'r self,
        table: &'r TableSpec,
        partition: usize,
    ) -> impl Fn(&Record) -> bool + 'r {
        let truncation = self.truncation_elsewhere(partition);
        let snapshot = self.complete_snapshot();
        move |record| {
            self.is_truncated(partition, record)
                || truncation.is_some_and(|it| order(table, record) < it)
                || is_replaced(record, snapshot)
        }
    }

    /// The last `TRUNCATE` event in another partition than `partition`.
    pub(super) fn truncation_elsewhere(&self, partition: usize) -> Option<Order> {
        let others = self.0.iter().enumerate().filter(|(other, _)| *other != partition);
        others.filter_map(|(_, it)| Some(it.truncation?.0)).max()
    }

    fn complete_snapshot(&self) -> i64 {
        self.0.iter().filter_map(|it| it.complete_snapshot).map(|(id, _)| id).max().unwrap_or(0)
    }
}
