//! Searches the other replicas for the ranges that a partition cannot repair in place, and rewrites
//! their segments. A range that none has is given up only once all of them have responded.
//!
//! A gap at either end of a compacted range is accepted once every reachable replica has been asked.
//! One that is compacted less cannot bring back a deleted key, because a tombstone stays until every
//! replica has compacted past it.

use crate::data_plane::replicas::cleaner::erasure::pending_records;
use crate::data_plane::replicas::directory_assignments::Assignments;
use crate::data_plane::replicas::peer_fetch::{PeerFetcher, PeerResponse};
use keld_controller::controllers_support_reports;
use keld_log::{DamagedRange, LogError, PartitionLog, PeerBatches, SegmentRewrite, Supply};
use keld_metadata::{ConfigResource, PartitionRegistration};
use keld_replication::{Partition, PartitionError};
use keld_types::{BrokerId, DirectoryId, ErasedOffsets, ErrorCode, Offset};
use std::path::Path;
use std::sync::Arc;

/// The bytes to fetch at a time. A larger batch is still returned whole.
pub(super) const FETCH_BYTES: i32 = 1 << 20;

/// One attempt to repair a partition.
pub(super) struct Search<'a> {
    pub(super) assignments: &'a Assignments,
    pub(super) fetcher: &'a PeerFetcher,
    pub(super) partition: &'a Arc<Partition>,
    pub(super) log_dir: &'a Path,
}

/// The response of a replica that has not supplied the next offset.
struct Refusal {
    peer: BrokerId,
    supply: Supply,
    log_start: Option<Offset>,
}

impl Refusal {
    /// The next offset that the replica may have, if it has said so.
    fn resume_offset(&self) -> Option<Offset> {
        match self.supply {
            Supply::Lacks(resume) | Supply::Damaged(resume) | Supply::Gap(resume) => Some(resume),
            Supply::Advanced | Supply::Unknown => None,
        }
    }
}

impl Search<'_> {
    /// Returns `false` if a rewrite has failed on this replica's own disk.
    pub(super) async fn run(&self, with_background: bool) -> bool {
        for target in self.partition.repair_targets(with_background) {
            if self.is_left_to_fetcher() || self.assignments.node_context.is_stopping() {
                break;
            }
            if let Err(error) = self.repair(target).await {
                let partition = self.partition.topic_partition();
                tracing::error!(%partition, %error, "cannot repair the log");
                // A damaged follower can still truncate and fetch the records again.
                self.on_log(PartitionLog::refuse_patch).await;
                return false;
            }
        }
        true
    }

    fn local(&self) -> BrokerId {
        self.assignments.node_context.config().node_id
    }

    /// Whether the partition's registration satisfies `condition`.
    fn is_registered(&self, condition: impl FnOnce(&PartitionRegistration) -> bool) -> bool {
        let image = self.assignments.node_context.image();
        image.partition(self.partition.id()).is_some_and(|known| condition(known))
    }

    /// Whether only the end of the log is lost, which replication copies faster.
    fn is_left_to_fetcher(&self) -> bool {
        let local = self.local();
        let may_step_aside = controllers_support_reports(&self.assignments.node_context.image());
        self.partition.needs_refetch()
            && !self.partition.refetch_drops_intact_records()
            && self.is_registered(|known| {
                known.isr.iter().any(|id| *id != local)
                    && (may_step_aside || !known.isr.contains(&local))
                    && !known.last_known_elr.contains(&local)
            })
    }

    /// The erased records that another replica may still have.
    fn pending_erasure(&self) -> Option<ErasedOffsets> {
        let image = self.assignments.node_context.image();
        let topic = ConfigResource::topic(self.partition.topic_partition().topic.as_str());
        let mut records = pending_records(image.config(&topic)?);
        records.0.remove(&self.partition.id().partition)
    }

    async fn repair(&self, target: DamagedRange) -> Result<(), PartitionError> {
        let mut peers = self.fetcher.peers(self.partition);
        if peers.is_empty() {
            return self.give_up(target, &[]).await;
        }

        // After a move, the other directory's search may be writing the same file.
        let log_dir = self.log_dir.to_owned();
        let start = move |log: &mut PartitionLog| match log.log_dir() == log_dir {
            true => log.start_rewrite(target.from),
            false => Ok(None),
        };
        let started = self.on_log(start).await;
        let Some(mut rewrite) = started.transpose()?.flatten() else { return Ok(()) };
        // A list that arrives after this point voids the rewrite when the replica applies it.
        if let Some(offsets) = self.pending_erasure() {
            rewrite.erase(offsets);
        }

        let mut refusals = Vec::new();
        let mut has_supplier = false;
        while let Some(from) = rewrite.next_offset()
            && let Some(&peer) = peers.get(refusals.len())
        {
            let response = self.fetcher.fetch(peer, self.partition, from, FETCH_BYTES).await;
            let extent = response.as_ref().and_then(|it| it.extent.as_ref());
            let log_start = extent.map(|extent| extent.log_start);
            let work = move || -> Result<_, LogError> {
                let supply = append(&mut rewrite, response.as_ref())?;
                Ok((rewrite, supply))
            };
            let Some(appended) = self.block(work).await else { return Ok(()) };
            let supply;
            (rewrite, supply) = appended?;

            if supply != Supply::Advanced {
                refusals.push(Refusal { peer, supply, log_start });
                if refusals.len() == peers.len()
                    && let Some(end) = common_gap_end(&refusals, from)
                {
                    rewrite.skip_gap(end);
                    refusals.clear();
                }
                continue;
            }
            // The rest of the other replica's gap would now pass for one between two batches.
            if common_gap_end(&refusals, from).is_some() {
                peers.rotate_left(refusals.len());
            }
            refusals.clear();
            if !std::mem::replace(&mut has_supplier, true) {
                self.give_way_to(peer).await;
            }
        }

        if !rewrite.can_complete() {
            // Removing the unfinished file blocks.
            self.block(move || drop(rewrite)).await;
            return self.give_up(target, &refusals).await;
        }
        let held = Arc::clone(self.partition);
        let work = move || held.complete_rewrite(&mut rewrite);
        self.block(work).await.transpose().map(|_| ())
    }

    /// Makes a leader that refuses reads of lost records step aside for `peer`, which has them.
    async fn give_way_to(&self, peer: BrokerId) {
        let local = self.local();
        let may_step_aside = controllers_support_reports(&self.assignments.node_context.image());
        let is_replaceable =
            self.is_registered(|known| known.leader == local && known.isr.contains(&peer));
        if may_step_aside
            && is_replaceable
            && self.on_log(|log| log.awaits_lost_records()).await == Some(true)
        {
            let name = self.partition.topic_partition();
            tracing::warn!(partition = %name, "the leader has lost records, and steps aside");
            self.assignments.try_assign(&[(self.partition.id(), DirectoryId::LOST)]).await;
        }
    }

    /// Handles a range whose first offset no replica has supplied.
    async fn give_up(
        &self,
        target: DamagedRange,
        refusals: &[Refusal],
    ) -> Result<(), PartitionError> {
        let resumes = refusals.iter().filter_map(Refusal::resume_offset);
        let range = DamagedRange { from: target.from, to: resumes.fold(target.to, Offset::min) };
        let is_final = refusals.iter().all(|refusal| refusal.supply != Supply::Unknown);
        let deleted_below = refusals.iter().filter_map(|refusal| refusal.log_start).max();
        let deleted_below = deleted_below.filter(|start| *start > range.from);
        let is_leaders_refusal = |refusal: &Refusal| {
            matches!(refusal.supply, Supply::Lacks(_))
                && self.is_registered(|known| known.leader == refusal.peer)
        };
        let is_refused = refusals.iter().any(is_leaders_refusal);

        let work = move |log: &mut PartitionLog| {
            if !log.repair_targets(true).contains(&target) {
                return Ok(());
            }
            // Retention or DeleteRecords has removed the records on another replica.
            if let Some(start) = deleted_below
                && (is_final || range.from <= log.log_start_offset())
            {
                return log.expire_below(start.min(range.to));
            }
            if is_refused {
                log.refuse_patch();
            }
            log.end_search(range, is_final)
        };
        self.on_log(work).await.transpose()?;
        Ok(())
    }

    async fn on_log<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut PartitionLog) -> T + Send + 'static,
    ) -> Option<T> {
        let held = Arc::clone(self.partition);
        self.block(move || held.with_log(work)).await.flatten()
    }

    async fn block<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.assignments.node_context.env.block("repair", work).await
    }
}

/// If a replica has reported a gap, the first offset after `from` at which any may have a batch.
fn common_gap_end(refusals: &[Refusal], from: Offset) -> Option<Offset> {
    let has_gap = refusals.iter().any(|refusal| matches!(refusal.supply, Supply::Gap(_)));
    let resumes = refusals.iter().filter_map(Refusal::resume_offset);
    resumes.filter(|resume| has_gap && *resume > from).min()
}

/// Passes a replica's response to `rewrite`. Blocks.
fn append(
    rewrite: &mut SegmentRewrite,
    response: Option<&PeerResponse>,
) -> Result<Supply, LogError> {
    let Some(PeerResponse { error_code, records, high_watermark, extent }) = response else {
        return Ok(Supply::Unknown);
    };
    if extent.is_none() && !error_code.is_none() {
        // Asking again would not help, so the range is treated as without other replicas.
        let lasting = [ErrorCode::OFFSET_OUT_OF_RANGE, ErrorCode::TOPIC_AUTHORIZATION_FAILED];
        let is_lasting = lasting.contains(error_code);
        return Ok(if is_lasting { Supply::Lacks(rewrite.target().to) } else { Supply::Unknown });
    }

    let batches = PeerBatches {
        records: &records[..],
        high_watermark: *high_watermark,
        extent: extent.as_ref(),
    };
    rewrite.append(&batches)
}
