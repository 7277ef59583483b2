//! Restores what the steps had learned from the records that the pipe wrote before it was restarted.

use std::collections::BTreeSet;

use keld_client::{Admin, OffsetSpec};
use keld_pipes::change_event::payload;
use keld_pipes::hidden_columns::EventColumns;
use keld_pipes::{Item, OWNED_KEYS_MIN, RecordKind};
use keld_types::TopicPartition;

use super::ConsumedSteps;
use super::rehearsal::Rehearsal;
use crate::partition_scan::{PartitionScan, partitions_of};
use crate::pipe_context::{PipeContext, group_id};
use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::sink_progress::list_offsets;

/// How far before its position a partition is searched for a row. Deletes and markers have none.
const COLUMN_SEARCH_OFFSETS: i64 = 64;

/// The first offset that the pipe has not written, in each partition of the topic of `item`.
async fn positions(
    job: &PipeContext,
    item: &Item,
) -> Result<Vec<(TopicPartition, i64)>, PipeError> {
    let client = &job.worker.client;
    let committed =
        Admin::new(client.clone()).list_group_offsets(&group_id(&job.pipe), None).await?;
    let position = |partition: TopicPartition| {
        let offset = match committed.get(&partition) {
            _ if partition.partition.get() == item.partition => item.offset,
            Some(Ok(commit)) => commit.offset.get(),
            _ => 0,
        };
        (partition, offset)
    };
    Ok(partitions_of(client, &item.topic).await?.into_iter().map(position).collect())
}

impl ConsumedSteps<'_> {
    /// Whether a written row may have taken a key that `item` gives up, without the runner knowing.
    pub(super) fn needs_owners(&self, item: &Item, is_compacted: bool) -> bool {
        let is_known = |(since_ms, partitions): &(i64, BTreeSet<i32>)| {
            *since_ms <= item.timestamp_ms || partitions.contains(&item.partition)
        };
        self.keeps_rows
            && !self.skips_records
            && item.key.is_some()
            && !self.owners_known.get(&item.topic).is_some_and(is_known)
            && RecordKind::of(item, is_compacted) != RecordKind::Event
    }

    /// Shows the runner the written rows that are not older than the transaction of `item`.
    pub(super) async fn read_owners(
        &mut self,
        job: &PipeContext,
        item: &Item,
        is_compacted: bool,
    ) -> Result<(), PipeError> {
        let began_ms =
            item.clone().json().ok().and_then(|it| payload(it)["source"]["ts_ms"].as_i64());
        let since_ms = began_ms.unwrap_or(i64::MAX).min(item.timestamp_ms).max(0);
        let mut positions = positions(job, item).await?;
        positions.retain(|(_, position)| *position > 0);
        let partitions = positions.iter().map(|(partition, _)| partition.clone()).collect();
        let firsts =
            list_offsets(&job.worker.client, partitions, OffsetSpec::Timestamp(since_ms)).await?;

        for (partition, position) in positions {
            let first = firsts.get(&partition).map(|it| it.get());
            let Some(first) = first.filter(|it| (0..position).contains(it)) else { continue };
            let offsets =
                first.max(position.saturating_sub_unsigned(OWNED_KEYS_MIN as u64))..position;
            let mut rehearsal = Rehearsal::new(job, self.lookups, is_compacted);
            let mut scan = PartitionScan::open(&job.worker.client, &partition, offsets).await?;
            while let Some(items) = scan.items().await? {
                rehearsal.pass(items).await?;
            }
            self.runner.adopt_owners(rehearsal.runner);
        }

        let known = self.owners_known.entry(item.topic.clone()).or_default();
        known.0 = since_ms;
        known.1.insert(item.partition);
        Ok(())
    }

    /// Notes the columns of the last written rows of each partition, or else of its first row.
    pub(super) async fn read_columns(
        &mut self,
        job: &PipeContext,
        item: &Item,
    ) -> Result<(), PipeError> {
        let client = &job.worker.client;
        let mut decoder = RecordDecoder::new(client, &job.pipe, Decoding::Topic);
        let mut rows = Vec::new();
        for (partition, position) in positions(job, item).await? {
            let offsets = position - COLUMN_SEARCH_OFFSETS..i64::MAX;
            let mut scan = PartitionScan::open(client, &partition, offsets).await?;
            let end = position.max(scan.log_start.get() + 1);
            while scan.next.get() < end
                && let Some(mut items) = scan.items().await?
            {
                items.truncate(items.partition_point(|it| it.offset < end).max(1));
                for mut row in items {
                    if decoder.decode(&mut row).await?.is_ok()
                        && let Some(columns) = EventColumns::of(&row)
                    {
                        rows.push((row.offset >= position, row.timestamp_ms, columns));
                    }
                }
            }
        }

        rows.sort_by_key(|(is_unread, timestamp_ms, _)| (*is_unread, *timestamp_ms));
        for (is_unread, _, columns) in rows {
            match is_unread {
                true => self.columns.foresee(&job.pipe.steps, columns),
                false => self.columns.note(&job.pipe.steps, columns),
            }
        }
        self.columns_known.insert(item.topic.clone());
        Ok(())
    }
}
