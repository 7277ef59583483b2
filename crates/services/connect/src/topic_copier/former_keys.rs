//! Deletes the keys that a `key` step gave to rows before a repeated snapshot, and to none since
//! (`docs/design/removals.md#rows-that-a-snapshot-lacks`). No record of the input names them.

use keld_client::{ConsumerRecord, ProducerRecord};
use keld_pipes::change_event::{ORDER, SNAPSHOT, SNAPSHOT_MISSING, SnapshotMark};
use keld_pipes::missing_rows::{MissingRows, source_table};
use keld_pipes::{Item, Transform};
use keld_record::Header;
use keld_types::TopicName;

use crate::partition_scan::{PartitionScan, partitions_of};
use crate::pipe_context::{PipeContext, consumed_item};
use crate::pipe_error::PipeError;
use crate::pipe_transactions::PipeTransactions;
use crate::sink_positions::Offsets;

/// The tombstones per transaction.
const KEYS_MAX: usize = 4000;

/// The snapshots of a pipe with one input.
pub(super) struct FormerKeys<'a> {
    job: &'a PipeContext,
    is_needed: bool,
    /// The ID of the newest snapshot whose former keys are deleted. Committed offsets have it as metadata.
    deleted: i64,
    /// The first record that has shown a newer one to be complete.
    pending: Option<Item>,
}

impl<'a> FormerKeys<'a> {
    pub(super) fn new(job: &'a PipeContext) -> Self {
        let steps = &job.pipe.steps;
        let is_needed = job.pipe.consumed_topics().count() == 1
            && steps.iter().any(Transform::changes_key)
            && !steps.iter().any(|step| step.has_path_to("op"));
        Self { job, is_needed, deleted: 0, pending: None }
    }

    pub(super) fn resume(&mut self, committed: &Offsets) {
        let stored = committed.values().filter_map(|it| it.metadata.parse().ok());
        self.deleted = stored.max().unwrap_or(0);
    }

    /// Looks at the `records` that are about to be written with `offsets`.
    pub(super) fn note(&mut self, records: &[ConsumerRecord], offsets: &mut Offsets) {
        if self.deleted > 0 {
            offsets.values_mut().for_each(|it| it.metadata = self.deleted.to_string());
        }
        let completed = |record: &&ConsumerRecord| {
            let headers = record.headers.iter().map(|it| (&it.key[..], it.value.as_deref()));
            SnapshotMark::of_pairs(headers).completed()
        };
        if self.is_needed {
            let newest = records.iter().rev().max_by_key(completed);
            self.pending =
                newest.filter(|it| completed(it) > self.deleted).cloned().map(consumed_item);
        }
    }

    /// Writes the tombstones, once those records are committed.
    pub(super) async fn delete(
        &mut self,
        transactions: &mut PipeTransactions,
    ) -> Result<(), PipeError> {
        let Some(last) = self.pending.take() else { return Ok(()) };
        let id = SnapshotMark::of(&last.headers).id;
        let mut headers =
            vec![Header::new(SNAPSHOT, id.to_string()), Header::new(SNAPSHOT_MISSING, "true")];
        headers.extend(last.header(ORDER.as_bytes()).map(|it| Header::new(ORDER, it.to_vec())));

        let topics = self.job.pipe.event_topics(&self.job.classes.borrow());
        for topic in topics {
            let mut rows = MissingRows::new(id);
            let mut has_more = true;
            while has_more {
                self.read(&topic, &last, &mut rows).await?;
                let keys;
                (keys, has_more) = rows.end_pass();
                for part in keys.chunks(KEYS_MAX) {
                    transactions.begin()?;
                    for key in part {
                        let tombstone = ProducerRecord {
                            topic: TopicName::new(topic.as_str()),
                            partition: None,
                            timestamp: Some(last.timestamp_ms),
                            key: Some(key.clone()),
                            value: None,
                            headers: headers.clone(),
                        };
                        transactions.send(tombstone).await?;
                    }
                    if transactions.commit(None).await?.is_some() {
                        return Err(PipeError::config(format!(
                            "topic {topic} rejects the tombstones of former keys: change its configs"
                        )));
                    }
                }
            }
        }
        self.deleted = id;
        Ok(())
    }

    async fn read(
        &self,
        topic: &str,
        last: &Item,
        rows: &mut MissingRows,
    ) -> Result<(), PipeError> {
        let client = &self.job.worker.client;
        let table = source_table(last);
        // The topic may have other writers.
        let is_own = |item: &&Item| {
            item.header(ORDER.as_bytes()).is_some()
                && table.as_ref().is_none_or(|own| source_table(item).is_none_or(|it| it == *own))
        };
        for (log, partition) in partitions_of(client, topic).await?.iter().enumerate() {
            let mut scan = PartitionScan::open(client, partition, 0..i64::MAX).await?;
            while let Some(items) = scan.items().await? {
                items.iter().filter(is_own).for_each(|item| rows.note(log, item));
            }
        }
        Ok(())
    }
}
