//! Reads a table's topics before the last row of a repeated snapshot, to delete the rows that the
//! snapshot lacks (`docs/design/removals.md#rows-that-a-snapshot-lacks`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use keld_pipes::missing_rows::{MissingRows, deletes, source_table};
use keld_pipes::{Item, Transform};
use keld_types::{TopicName, TopicPartition};

use crate::connector_traits::SourceContext;
use crate::partition_scan::PartitionScan;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::{CapturedTable, SnapshotStart};
use crate::topic_defects::TopicDefects;

/// The missing rows per Kafka transaction.
const ROWS_MAX: usize = 2000;

/// The search for the rows that one snapshot lacks.
pub(super) struct RowSweep<'a> {
    ctx: &'a SourceContext,
    last: &'a Item,
    table: CapturedTable,
    /// Whether a routed record without an envelope can only be of this table.
    is_only_table: bool,
    /// `None` after the last pass.
    rows: Option<MissingRows>,
    found: Vec<Bytes>,
    /// Set once the table's own topic has been read.
    pub(super) start: Option<SnapshotStart>,
}

impl<'a> RowSweep<'a> {
    /// `last` is the snapshot's last event, and `tables` are all of the source, by topic.
    pub(super) fn new(
        ctx: &'a SourceContext,
        tables: &BTreeMap<String, CapturedTable>,
        last: &'a Item,
    ) -> Option<Self> {
        let has_key = |table: &&CapturedTable| {
            table.columns.iter().any(|it| it.is_key)
                || ctx.pipe.steps.iter().any(Transform::changes_key)
        };
        let table = tables.get(&last.topic).filter(has_key)?.clone();
        let rows = Some(MissingRows::new(table.snapshot));
        let is_only_table = tables.len() == 1;
        Some(Self { ctx, last, table, is_only_table, rows, found: Vec::new(), start: None })
    }

    /// The next deletes, or `None` after the last. A topic that the pipe may not read is a defect.
    pub(super) async fn next(
        &mut self,
        defects: &mut TopicDefects,
    ) -> Result<Option<Vec<Item>>, PipeError> {
        while self.found.is_empty() {
            let Some(mut rows) = self.rows.take() else { return Ok(None) };
            match Box::pin(self.read(&mut rows)).await {
                Err(error @ PipeError::Denied(_)) => {
                    let reason = format!(
                        "the rows that the last snapshot lacks got no delete event ({error}): grant \
                         READ, and run keld pipe resync"
                    );
                    defects.add(&self.last.topic, reason);
                    self.start = None;
                    return Ok(None);
                }
                read => read?,
            }
            let (keys, has_more) = rows.end_pass();
            self.found = keys;
            self.rows = has_more.then_some(rows);
        }

        let keys = self.found.split_off(self.found.len().saturating_sub(ROWS_MAX));
        let keys = keys.into_iter().filter(|key| Some(key) != self.last.key.as_ref());
        let is_rekeyed = self.ctx.pipe.steps.iter().any(Transform::changes_key);
        Ok(Some(keys.flat_map(|key| deletes(self.last, key, is_rekeyed)).collect()))
    }

    async fn read(&mut self, rows: &mut MissingRows) -> Result<(), PipeError> {
        let client = &self.ctx.worker.client;
        let routes = self.ctx.pipe.steps.iter().filter_map(Transform::topic);
        let names: BTreeSet<TopicName> =
            routes.chain([self.last.topic.as_str()]).map(TopicName::new).collect();
        let metadata = client.refresh_topics(names.clone(), false).await?;

        let mut log = 0;
        for name in names {
            let Some(topic) = metadata.topics.get(&name) else { continue };
            let (is_own, topic_id) = (name.as_str() == self.last.topic, topic.id.to_string());
            let swept = self.table.topic.swept.as_ref().filter(|it| it.topic_id == topic_id);
            for (index, partition) in topic.partitions.iter().enumerate() {
                let first = swept.and_then(|it| it.offsets.get(index)).copied().unwrap_or(0);
                let partition = TopicPartition::new(name.clone(), partition.index);
                let mut scan = PartitionScan::open(client, &partition, first..i64::MAX).await?;
                while let Some(items) = scan.items().await? {
                    let own = items.iter().filter(|it| is_own || self.is_of_table(it));
                    own.for_each(|item| rows.note(log, item));
                    self.ctx.writer.turn().await;
                }
                log += 1;
            }
            if is_own {
                let offsets = self.table.topic.snapshot_offsets.clone();
                self.start = Some(SnapshotStart { topic_id, offsets });
            }
        }
        Ok(())
    }

    /// Whether `record`, of a topic that the source's tables share, may be of this one.
    fn is_of_table(&self, record: &Item) -> bool {
        self.is_only_table
            || source_table(record).is_some_and(|own| Some(own) == source_table(self.last))
    }
}
