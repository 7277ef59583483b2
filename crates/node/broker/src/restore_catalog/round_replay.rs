//! Gives an empty or uncleanly elected leader of an object partition the records that only the store
//! has, before it serves (O3 of `docs/design/object-topics.md`). Its log has reached the end of the
//! uploaded segments by then.

use super::broker_handles::{CatalogParts, cluster_problem};
use super::copy_objects;
use super::stored_rounds::RoundIndex;
use bytes::{Bytes, BytesMut};
use futures_util::TryStreamExt;
use keld_catalog::{Id, Problem, RoundHistory, generations, object_keys};
use keld_log::RemoteState;
use keld_record::stored_batches;
use keld_replication::Partition;
use keld_types::{InjectedBug, LeaderEpoch, Offset};
use std::sync::Arc;

pub(super) struct RoundReplay<'a> {
    pub(super) parts: &'a CatalogParts,
    pub(super) replica: &'a Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
}

/// The leader's own records.
struct LocalLog {
    high_watermark: i64,
    end: i64,
    epochs: Vec<(i32, i64)>,
}

fn lost(message: String) -> Problem {
    let hint = "put the object back, or delete it to give up its records and the later ones";
    Problem::new(message, hint)
}

impl RoundReplay<'_> {
    /// `index` must be older than the knowledge of the segments.
    pub(super) async fn run(&self, index: &RoundIndex) -> Result<(), Problem> {
        self.check_headers(index)?;
        if self.replica.settings().log.compact {
            self.append_copy().await?;
        }
        let Some(history) = RoundHistory::new(index.ranges(Id::of_partition(self.replica.id())))
        else {
            return Ok(());
        };
        let local = self.local()?;
        if local.epoch_before(local.end) > Some(history.writer_epoch()) {
            return Ok(());
        }

        let mut start = history.agrees_until(&local.epochs, local.high_watermark..local.end);
        let mut pieces = history.pieces(start..i64::MAX, local.epoch_before(start));
        let reached = pieces.last().map_or(local.end, |piece| piece.offsets.end);
        if reached < history.log_start() {
            start = history.log_start();
            pieces = history.pieces(start..i64::MAX, None);
            self.restart_at(Offset::new(start)).await?;
        }
        let end = pieces.last().map_or(local.end.max(start), |piece| piece.offsets.end);
        if end < history.committed_end() {
            tracing::error!(
                partition = %self.replica.topic_partition(),
                from = end,
                to = history.committed_end().max(history.end()),
                "committed records are lost, because a round is missing from the store"
            );
        }
        let Some(last) = pieces.last() else { return Ok(()) };
        tracing::warn!(
            partition = %self.replica.topic_partition(),
            from = start,
            to = last.offsets.end,
            "the new leader lacks records; taking them from the rounds in the store"
        );

        let mut downloads = self.parts.stored_rounds.download(&pieces);
        for piece in &pieces {
            let Some(batches) = downloads.try_next().await? else { break };
            self.append(piece.offsets.start, batches.map_err(lost)?).await?;
        }
        Ok(())
    }

    /// Fails while a round that may have the partition's records cannot be read.
    fn check_headers(&self, index: &RoundIndex) -> Result<(), Problem> {
        // A partition's first leader has no earlier leader's records to find.
        if self.leader_epoch.get() == 0 || InjectedBug::DamagedRoundsSkipped.is_injected() {
            return Ok(());
        }
        let damage = self.parts.catalog_id().and_then(|catalog| index.damage(catalog).next());
        damage.map_or(Ok(()), |message| Err(lost(message.clone())))
    }

    /// Replaces the uncommitted records with those of the copy, if that reaches further.
    async fn append_copy(&self) -> Result<(), Problem> {
        let (store, key) = (self.parts.store(), Id::of_partition(self.replica.id()));
        let all = generations(copy_objects::list(store, key).await?);
        let local = self.local()?;
        let Some(copy) = copy_objects::newest(&all).filter(|it| it.offsets.end > local.end) else {
            return Ok(());
        };

        let mut next = local.high_watermark;
        if next < copy.offsets.start {
            next = copy.offsets.start;
            self.restart_at(Offset::new(next)).await?;
        }
        for chunk in copy.chunks.iter().filter(|chunk| chunk.end > local.high_watermark) {
            let bytes = copy_objects::read_chunk(store, &object_keys::copies(key), chunk).await?;
            let mut batches = BytesMut::new();
            for batch in stored_batches(bytes.map_err(lost)?).map_while(Result::ok) {
                if batch.header().next_offset().get() > next {
                    batches.extend_from_slice(batch.bytes());
                }
            }
            self.append(next, batches.freeze()).await?;
            next = chunk.end;
        }
        Ok(())
    }

    fn local(&self) -> Result<LocalLog, Problem> {
        let local = self.replica.with_log(|log| {
            let end = log.log_end_offset().get();
            let epochs =
                log.epoch_entries().iter().map(|(epoch, start)| (epoch.get(), start.get()));
            let epochs = epochs.filter(|(_, start)| *start < end).collect();
            LocalLog { high_watermark: log.high_watermark().get(), end, epochs }
        });
        local.ok_or_else(|| cluster_problem("its log is offline"))
    }

    async fn restart_at(&self, start: Offset) -> Result<(), Problem> {
        let (replica, epoch) = (Arc::clone(self.replica), self.leader_epoch);
        let state = RemoteState {
            log_start: start,
            end: start,
            epochs: Vec::new(),
            producer_snapshot: Bytes::new(),
        };
        self.parts.on_log(move || replica.continue_after_remote(epoch, &state)).await
    }

    async fn append(&self, start: i64, batches: Bytes) -> Result<(), Problem> {
        let (replica, epoch) = (Arc::clone(self.replica), self.leader_epoch);
        let append = move || replica.append_recovered(epoch, Offset::new(start), &batches);
        match self.parts.on_log(append).await? {
            true => Ok(()),
            false => Err(cluster_problem("the partition's leader changed")),
        }
    }
}

impl LocalLog {
    fn epoch_before(&self, offset: i64) -> Option<i32> {
        self.epochs.iter().rfind(|(_, start)| *start < offset).map(|(epoch, _)| *epoch)
    }
}
