//! Decides which rows of one topic a sink must delete or write again in a replay
//! (`docs/design/replay.md#sinks`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use keld_client::Consumer;
use keld_pipes::Item;
use keld_pipes::replay::{PartitionRanges, ReplayScope, RowIdentity};
use keld_tables::RecordPositions;
use keld_types::{PartitionIndex, TopicName, TopicPartition};

use super::to_sink::SinkTarget;
use crate::config_store::PipeStore;
use crate::partition_scan::partitions_of;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::replay::{RowKey, SinkRows, TimeOrderedScan};
use crate::sink_positions::Offsets;

/// The partition and the offset of a record.
type Position = (i32, i64);

/// The effect of a replay on the destination of one topic.
pub(super) struct ReplacedRows<'a> {
    scope: &'a ReplayScope,
    topic: TopicName,
    /// Whether the records of the scope stay, and are processed again.
    rewrites: bool,
    /// The rows without a key that those records have written.
    positions: RecordPositions,
    /// The tombstones of the keys that no remaining record has.
    tombstones: Vec<(RowKey, (i32, i64, i64))>,
    /// The records of the scope whose key has a later record.
    superseded: BTreeSet<Position>,
    /// The consumed records that are the latest of a key which the scope has touched.
    latest: BTreeSet<Position>,
}

/// A row that a record of the scope has written.
struct TouchedRow {
    key: RowKey,
    /// That record's partition, offset and timestamp.
    origin: (i32, i64, i64),
    /// The latest record that writes the row once the replay has ended.
    latest: Option<Position>,
    /// Whether the sink has yet to consume such a record, which then replaces the row anyway.
    is_pending: bool,
}

impl<'a> ReplacedRows<'a> {
    /// Reads the records of `topic` in `scope`, and the whole topic if they have written keyed
    /// rows. `consumed` are the sink's committed offsets.
    pub(super) async fn find(
        job: &PipeContext,
        (scope, topic): (&'a ReplayScope, &str),
        identity: RowIdentity,
        (rewrites, consumed): (bool, &Offsets),
    ) -> Result<Self, PipeError> {
        if identity == RowIdentity::Unremovable {
            return Err(PipeError::config(format!(
                "the destination can no longer delete the rows of {topic}, which a replay replaces"
            )));
        }
        let client = &job.worker.client;
        let mut store = PipeStore::without_statuses(client);
        store.catch_up(Duration::ZERO).await?;
        let mut rows = SinkRows::new(client, (store.state(), &job.pipe), topic, identity).await?;
        let mut found = Self {
            scope,
            topic: TopicName::new(topic),
            rewrites,
            positions: RecordPositions::default(),
            tombstones: Vec::new(),
            superseded: BTreeSet::new(),
            latest: BTreeSet::new(),
        };

        let mut touched = found.read_scope(job, &mut rows).await?;
        if !touched.is_empty() {
            found.read_topic(job, &mut rows, &mut touched, consumed).await?;
        }
        for row in touched.into_values().filter(|row| !row.is_pending) {
            match row.latest {
                Some(position) => drop(found.latest.insert(position)),
                None => found.tombstones.push((row.key, row.origin)),
            }
        }
        Ok(found)
    }

    async fn read_scope(
        &mut self,
        job: &PipeContext,
        rows: &mut SinkRows,
    ) -> Result<BTreeMap<Bytes, TouchedRow>, PipeError> {
        let mut ranges = self.scope.offsets.clone();
        ranges.retain(|topic, _| topic == self.topic.as_str());
        let mut scan = TimeOrderedScan::open(&job.worker.client, &ranges).await?;

        let mut touched = BTreeMap::new();
        while let Some(record) = scan.next().await? {
            let item = record.item;
            if !self.scope.covers_item(&item) {
                continue;
            }
            let origin = (item.partition, item.offset, item.timestamp_ms);
            // A lookup may have let the record pass then, and no longer does.
            if !rows.is_keyed() {
                self.positions.0.insert(origin);
            }
            for (key, timestamp_ms) in rows.written(&item).await? {
                match key {
                    None => drop(self.positions.0.insert((origin.0, origin.1, timestamp_ms))),
                    Some(key) => {
                        let bytes = key.bytes.clone();
                        let row = TouchedRow { key, origin, latest: None, is_pending: false };
                        touched.insert(bytes, row);
                    }
                }
            }
        }
        Ok(touched)
    }

    /// Finds the latest remaining record of each `touched` row.
    async fn read_topic(
        &mut self,
        job: &PipeContext,
        rows: &mut SinkRows,
        touched: &mut BTreeMap<Bytes, TouchedRow>,
        consumed: &Offsets,
    ) -> Result<(), PipeError> {
        let client = &job.worker.client;
        let partitions = partitions_of(client, self.topic.as_str()).await?;
        let whole = partitions.iter().map(|it| (it.partition.get(), -1..i64::MAX)).collect();
        let ranges = BTreeMap::from([(self.topic.to_string(), whole)]);
        let mut scan = TimeOrderedScan::open(client, &ranges).await?;

        while let Some(record) = scan.next().await? {
            let item = record.item;
            let is_covered = self.scope.covers_item(&item);
            if is_covered && !self.rewrites {
                continue;
            }
            let key = rows.key(&item).await?;
            let Some(row) = key.and_then(|key| touched.get_mut(&key.bytes)) else { continue };

            let position = (item.partition, item.offset);
            let next = consumed.get(&self.partition(item.partition));
            if next.is_some_and(|it| item.offset < it.offset.get()) {
                row.latest = Some(position);
            } else {
                row.is_pending = true;
            }
            self.superseded.extend(is_covered.then_some(position));
        }
        Ok(())
    }

    fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), PartitionIndex::new(index))
    }

    /// Whether the sink must get the record `item` again.
    pub(super) fn is_rewritten(&self, item: &Item) -> bool {
        let position = (item.partition, item.offset);
        self.latest.contains(&position)
            || self.rewrites && self.scope.covers_item(item) && !self.superseded.contains(&position)
    }

    /// Offsets that include all those records.
    pub(super) fn rewritten_offsets(&self) -> PartitionRanges {
        let own = self.scope.offsets.get(self.topic.as_str()).filter(|_| self.rewrites);
        let mut ranges = own.cloned().unwrap_or_default();
        for &(partition, offset) in &self.latest {
            let range = ranges.entry(partition).or_insert(offset..offset);
            *range = range.start.min(offset)..range.end.max(offset + 1);
        }
        ranges
    }

    /// Deletes the rows, apart from those that an interrupted attempt has written again before it
    /// `reached` its offsets.
    pub(super) async fn remove(
        &mut self,
        target: &mut SinkTarget<'_>,
        inputs: &mut Consumer,
        reached: &Offsets,
    ) -> Result<(), PipeError> {
        let mut positions = std::mem::take(&mut self.positions);
        positions.0.retain(|(partition, offset, _)| {
            reached.get(&self.partition(*partition)).is_none_or(|it| *offset >= it.offset.get())
        });
        if !positions.0.is_empty() {
            target.sink.remove_records(&self.topic, positions).await?;
        }

        if reached.keys().any(|it| it.topic == self.topic) {
            return Ok(());
        }
        let mut tombstones = std::mem::take(&mut self.tombstones);
        tombstones.sort_unstable_by_key(|(_, origin)| *origin);
        let topic = self.topic.to_string();
        let items = tombstones.into_iter().map(|(key, (partition, offset, timestamp_ms))| {
            let topic = topic.clone();
            key.tombstone(Item { topic, partition, offset, timestamp_ms, ..Item::default() })
        });
        target.delete(inputs, items).await
    }
}
