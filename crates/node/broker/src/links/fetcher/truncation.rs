//! Removes records from a mirror whose log diverges from the source's, or ends before its start.
//!
//! Records that may exist only here are saved first, and a gap is recorded first. If either fails,
//! the partition keeps its log and reports why.

use super::Fetcher;
use crate::links::partition_fetch_state::PartitionFetch;
use crate::links::{recorded_losses, saved_records};
use keld_client::OffsetSpec;
use keld_links::{MirrorLoss, has_epochs_of_mirrors, is_own_epoch};
use keld_log::{EpochEndOffset, TruncationCause};
use keld_replication::MirrorPosition;
use keld_types::{IsolationLevel, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Whether another cluster than the source wrote the mirror's last batch, as after a failback.
fn ends_with_foreign_batch(fetch: &PartitionFetch) -> bool {
    let source = fetch.leader.epoch.times_mirrored();
    fetch.position.last_fetched_epoch.is_some_and(|it| it.times_mirrored() != source)
}

/// Whether the log has failed back, and the source cannot report where the two diverge: the source's
/// log `start`s where this one ends, or this one is empty and has no leader epoch.
pub(super) fn is_unverifiable(fetch: &PartitionFetch, start: Offset) -> bool {
    let MirrorPosition { fetch_offset, log_start, last_fetched_epoch, leader_epoch } =
        fetch.position;
    match last_fetched_epoch {
        _ if fetch.is_verified => false,
        Some(_) => ends_with_foreign_batch(fetch) && start == fetch_offset,
        None => {
            leader_epoch.times_mirrored() > 1
                && log_start == fetch_offset
                && (Offset::ZERO..fetch_offset).contains(&start)
        }
    }
}

impl Fetcher {
    /// Truncates the mirror where the source has reported a `diverging` epoch. `source_start` is the
    /// source's log start offset.
    pub(super) async fn truncate(
        &self,
        fetch: &PartitionFetch,
        diverging: EpochEndOffset,
        source_start: Offset,
    ) -> Result<(), String> {
        let (partition, position) = (Arc::clone(&fetch.partition), fetch.position);
        self.link.with(&partition, |followed| followed.diverged());
        let target = partition.mirror_diverges_at(&position, diverging);
        let Some(target) = target.map_err(|error| error.to_string())? else { return Ok(()) };

        let is_failback = ends_with_foreign_batch(fetch);
        let cause = if is_failback { TruncationCause::Link } else { TruncationCause::Election };
        // For other epochs, the offset sync asks the source where it took over.
        if is_failback && position.last_fetched_epoch.is_some_and(has_epochs_of_mirrors) {
            let at = partition.topic_partition();
            let loss = MirrorLoss::Truncated { partition: at.partition.get(), from: target.get() };
            recorded_losses::record(&self.shared, &at.topic, loss).await?;
        }

        if is_failback && target <= source_start {
            return self.restart(fetch, target, source_start).await;
        }

        let compacted = partition.with_log(|log| log.compacted_end()).flatten();
        if is_failback && compacted.is_some_and(|end| end > target) {
            let at = partition.topic_partition();
            let loss = MirrorLoss::Compacted { partition: at.partition.get() };
            recorded_losses::record(&self.shared, &at.topic, loss).await?;
        }

        let saved =
            saved_records::save(&self.shared, &partition, (target, &position), cause).await?;
        let work = move || partition.truncate_mirror(&position, target);
        let truncated = saved_records::remove_from_log(&self.shared, &fetch.partition, saved, work);
        if let Some(truncated) = truncated.await?.filter(|it| it.log_end < position.fetch_offset) {
            let note = format!(
                "offsets {} to {} were truncated, because the source does not have them; `keld \
                 cluster health` lists their copy",
                truncated.log_end,
                position.fetch_offset + -1
            );
            self.link.with(&fetch.partition, |followed| followed.truncated(note));
        }
        Ok(())
    }

    /// Handles `OFFSET_OUT_OF_RANGE`: the source has deleted the next records, or does not know the
    /// mirror's last epoch.
    pub(super) async fn handle_out_of_range(&self, fetch: &PartitionFetch) -> Result<(), String> {
        let name = fetch.at_source();
        let mut range = [Offset::ZERO; 2];
        for (bound, spec) in range.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
            let query = BTreeMap::from([(name.clone(), spec)]);
            let listed =
                self.link.source.admin.list_offsets(&query, IsolationLevel::ReadUncommitted);
            let found = listed.await.map_err(|error| error.to_string())?.remove(&name);
            let found = found.ok_or("the source returned no offsets")?;
            *bound = found.map_err(|error| error.to_string())?.offset;
        }

        let ([start, end], position) = (range, fetch.position);
        let cluster = self.shared.node_context.cluster_id.to_string();
        let last = position.last_fetched_epoch.filter(|it| *it > fetch.leader.epoch);
        if last.is_some_and(|it| is_own_epoch(it, &cluster)) && ends_with_foreign_batch(fetch) {
            // The topic was failed over, written to, and failed back to the same source.
            let diverging = EpochEndOffset {
                leader_epoch: fetch.leader.epoch,
                end_offset: position.fetch_offset,
            };
            return self.truncate(fetch, diverging, Offset::NONE).await;
        }
        if start > position.fetch_offset || is_unverifiable(fetch, start) {
            return self.restart(fetch, position.fetch_offset, start).await;
        }
        Err(format!(
            "the source has offsets {start} to {end} and does not know the epoch of this mirror, \
             which ends at {}; fail the topic over to keep its records, or delete it to mirror the \
             source's",
            position.fetch_offset
        ))
    }

    /// Empties the mirror, and continues at the source's log `start`. The source has none of the
    /// mirror's records, and the two logs can agree only below `shared_end`.
    ///
    /// A trim would not do, because it keeps the log's open transactions.
    pub(super) async fn restart(
        &self,
        fetch: &PartitionFetch,
        shared_end: Offset,
        start: Offset,
    ) -> Result<(), String> {
        let (partition, position) = (Arc::clone(&fetch.partition), fetch.position);
        self.link.with(&partition, |followed| followed.diverged());

        // Without retention, the source was trimmed on purpose, as a repartition topic is.
        let log = &partition.settings().log;
        let expires = log.delete && (log.retention_ms >= 0 || log.retention_bytes >= 0);
        if expires && shared_end < start && !fetch.is_first_copy {
            let at = partition.topic_partition();
            let (from, to) = (shared_end.get(), start.get());
            let loss = MirrorLoss::Expired { partition: at.partition.get(), from, to };
            recorded_losses::record(&self.shared, &at.topic, loss).await?;
        }

        let mut saved = None;
        let is_copy = fetch.is_verified && shared_end == position.fetch_offset;
        if ends_with_foreign_batch(fetch) && !is_copy {
            let all = (position.log_start, &position);
            saved =
                saved_records::save(&self.shared, &partition, all, TruncationCause::Link).await?;
        }
        let note = match saved {
            Some(_) => format!(
                "the source has no records below {start} to compare, so the mirror restarted \
                 there; `keld cluster health` lists the copy of its earlier records"
            ),
            None => format!(
                "the source deleted its records below {start} before they were read, so the mirror \
                 restarted there"
            ),
        };

        let work = move || partition.restart_mirror(&position, start);
        let restarted = saved_records::remove_from_log(&self.shared, &fetch.partition, saved, work);
        if restarted.await?.is_some() && position.fetch_offset > position.log_start {
            self.link.with(&fetch.partition, |followed| followed.truncated(note));
        }
        Ok(())
    }
}
