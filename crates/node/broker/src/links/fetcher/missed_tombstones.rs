//! Notices when the source may have compacted away a tombstone that the mirror never got.
//!
//! Such a tombstone leaves a gap in the fetched offsets, and is older than `delete.retention.ms`. It
//! is newer than the mirror's last record, and than the last time that the mirror was complete.

use super::Fetcher;
use crate::links::partition_fetch_state::PartitionFetch;
use crate::links::{local_replica_reads, recorded_losses};
use bytes::Bytes;
use keld_links::MirrorLoss;
use keld_log::PartitionLog;
use keld_record::stored_batches;
use keld_types::Offset;
use std::time::Duration;

impl Fetcher {
    /// Records a loss if a tombstone may be missing before or among `records`.
    pub(super) async fn check_tombstones(
        &self,
        fetch: &PartitionFetch,
        records: &Bytes,
    ) -> Result<(), String> {
        let (settings, position) = (fetch.partition.settings(), fetch.position);
        let retention_ms = settings.log.delete_retention_ms;
        let retention = Duration::from_millis(u64::try_from(retention_ms).unwrap_or(0));
        if !settings.log.compact
            || position.fetch_offset <= position.log_start
            || fetch.behind_for.is_some_and(|it| it <= retention)
            || !has_gap(position.fetch_offset, records)
        {
            return Ok(());
        }

        let (offset, end) = (position.fetch_offset + -1, PartitionLog::log_end_offset);
        let read =
            local_replica_reads::read(&self.shared, &fetch.partition, offset, 1, end).await?;
        let last = stored_batches(read.bytes).next().and_then(Result::ok);
        let now_ms = self.shared.node_context.env.clock.wall_ms();
        let age_ms = last.map(|it| now_ms.saturating_sub(it.header().max_timestamp));
        if age_ms.is_some_and(|it| (0..=retention_ms).contains(&it)) {
            return Ok(());
        }

        let at = fetch.partition.topic_partition();
        let loss = MirrorLoss::Tombstones { partition: at.partition.get() };
        recorded_losses::record(&self.shared, &at.topic, loss).await
    }
}

/// Whether `records` lack an offset from `next` on.
fn has_gap(mut next: Offset, records: &Bytes) -> bool {
    stored_batches(records.clone()).map_while(Result::ok).any(|batch| {
        let header = batch.header();
        let is_thinned = header.record_count <= header.last_offset_delta;
        let expected = std::mem::replace(&mut next, header.next_offset());
        header.base_offset > expected || is_thinned
    })
}
