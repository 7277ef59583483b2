//! The leader of a mirror: a partition whose records come from another cluster.
//!
//! A mirror's leader acts as a follower of the source's leader. It fetches from its log end offset,
//! appends the batches unchanged, and truncates where the two logs diverge. Batches keep the source's
//! leader epochs, so (epoch, offset) names the same record in both clusters. This cluster's own
//! leader epochs are higher and appear in no batch while the mirror follows. Client writes are refused.
//!
//! ```text
//! begin_mirroring → mirror_position → Fetch → append_mirrored      records, or none
//!                                           → truncate_mirror      the logs diverge
//!                                           → restart_mirror       the source has none of the records
//! ```
//!
//! A transaction of this cluster can be open when its topic is marked as a mirror. Its marker is
//! handled as follows:
//!
//! | the transaction is | the mirror is | the marker is |
//! |---|---|---|
//! | open in the log | not following yet | appended; truncated later if the source lacks it |
//! | open in the log | following | refused; the coordinator retries |
//! | not open | either | acknowledged without a write, once the log is replicated |
//!
//! Invariants: those of `follower`; after a truncation a follower counts only once it has fetched again.

use crate::append::{AppendContext, Appended};
use crate::error::PartitionError;
use crate::follower::{Fetched, Truncated, append};
use crate::partition::Partition;
use crate::partition_state::{Role, State};
use crate::transactions::TransactionMarker;
use keld_log::{AppendError, AppendInfo, AppendOrigin, EpochEndOffset, PartitionLog};
use keld_record::BatchHeader;
use keld_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use parking_lot::MutexGuard;
use std::sync::Arc;

/// The position from which the leader of a mirror partition fetches from the source cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MirrorPosition {
    /// The leader epoch that this cluster assigned to the mirror partition. It is higher than the
    /// source cluster's leader epochs, which the copied batches keep.
    pub leader_epoch: LeaderEpoch,
    /// The mirror partition's log end offset, which is the next offset to fetch from the source
    /// cluster.
    pub fetch_offset: Offset,
    /// The leader epoch that the source cluster gave to the last batch in the mirror partition's
    /// log.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The log start offset.
    pub log_start: Offset,
}

/// A transaction that was still open when a mirror partition failed over and became writable, and
/// that has not ended since.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InheritedTransaction {
    /// The ID of the producer that began the transaction.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The coordinator epoch of the producer's last marker, or −1 if it has none.
    pub coordinator_epoch: i32,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
}

impl Partition {
    /// Prepares the partition's log to receive batches copied from another cluster. Removes the
    /// log's latest leader epoch if no batch was written in it, because the copied batches keep the
    /// other cluster's epochs. Blocks the thread.
    pub fn begin_mirroring(&self) -> Result<(), PartitionError> {
        let now_ms = self.env.clock.wall_ms();
        let mut state = self.state();
        if state.settings.mirror.is_none() {
            return Ok(());
        }
        let (log, _) = state.leader(None)?;
        let end = log.log_end_offset();
        let result = log.truncate_to(end, now_ms);
        state.note_failure();
        result?;
        Ok(())
    }

    /// Returns the offset and epochs with which to fetch from the source cluster, or `None` unless
    /// this node is the leader of a mirror partition.
    pub fn mirror_position(&self) -> Option<MirrorPosition> {
        self.peek_now(State::mirror_position)
    }

    /// Appends records that were fetched from the source cluster to this mirror partition. Returns
    /// the new log end offset, or `None` if the partition's fetch position has changed since the
    /// fetch was sent.
    pub fn append_mirrored(
        self: &Arc<Self>,
        asked: &MirrorPosition,
        fetched: &Fetched,
    ) -> Result<Option<Offset>, PartitionError> {
        let now_ms = self.env.clock.wall_ms();
        let mut state = self.state();
        if state.leader(None).is_err() || state.mirror_position() != Some(*asked) {
            return Ok(None);
        }
        let settings = Arc::clone(&state.settings);
        let Some(log) = &mut state.log else { return Ok(None) };
        let appended = append(log, &fetched.records, asked.leader_epoch, now_ms);
        let end = log.log_end_offset();
        state.note_failure();
        let mut info = appended?;
        if info.bytes == 0 {
            // A partial batch is fetched again, but one from a newer epoch can never be appended.
            let first = BatchHeader::parse_stored(&fetched.records).ok();
            let epoch = first.map(|header| header.partition_leader_epoch);
            if let Some(epoch) = epoch.filter(|epoch| *epoch > asked.leader_epoch) {
                return Err(state.refused(format!(
                    "its leader epoch {epoch} is above this cluster's {}",
                    asked.leader_epoch
                )));
            }
        } else {
            info.last_offset = end + -1;
            let origin = AppendOrigin::Coordinator;
            let by = AppendContext {
                settings: &settings,
                origin,
                must_begin_at_zero: false,
                epoch: asked.leader_epoch,
                now_ms,
            };
            let noted = state.note(info, by);
            self.finish(state, &mut [Ok(noted)], false);
            state = self.state();
        }
        // Records deleted at the source are deleted here too.
        state.trim_mirror(fetched.log_start)?;
        Ok(Some(end))
    }

    /// Returns the offset from which the mirror's log diverges from the source's, as
    /// [`truncate_diverging`](Self::truncate_diverging) finds it for a follower. Returns `None` if the
    /// partition's position has changed since `asked`.
    pub fn mirror_diverges_at(
        &self,
        asked: &MirrorPosition,
        diverging: EpochEndOffset,
    ) -> Result<Option<Offset>, PartitionError> {
        let state = self.state();
        if state.mirror_position() != Some(*asked) {
            return Ok(None);
        }
        state.diverges_at(asked.last_fetched_epoch, diverging)
    }

    /// Truncates the mirror at `target`. The caller saves the records first. Returns `None` if the
    /// partition's position has changed since `asked`. Blocks the thread.
    pub fn truncate_mirror(
        &self,
        asked: &MirrorPosition,
        target: Offset,
    ) -> Result<Option<Truncated>, PartitionError> {
        let state = self.state();
        if state.mirror_position() != Some(*asked) {
            return Ok(None);
        }
        self.truncate_as_leader(state, target, false)
    }

    /// Empties the mirror partition's log and restarts it at `source_start`, the log start offset
    /// in the source cluster. Returns `None` if the partition's fetch position has changed since the
    /// fetch was sent. Blocks the thread.
    pub fn restart_mirror(
        &self,
        asked: &MirrorPosition,
        source_start: Offset,
    ) -> Result<Option<Truncated>, PartitionError> {
        let state = self.state();
        if state.mirror_position() != Some(*asked) {
            return Ok(None);
        }
        self.truncate_as_leader(state, source_start, true)
    }

    /// Keeps this replica's last stable offset at or below `stable` while it is a mirror, and lets a
    /// leader delete the records below `start`.
    pub fn hold_mirror(&self, stable: Option<Offset>, start: Offset) -> Result<(), PartitionError> {
        let mut state = self.state();
        let stable = stable.filter(|_| state.settings.mirror.is_some());
        if let Some(log) = &mut state.log {
            let before = log.last_stable_offset();
            log.limit_stable_offset(stable);
            if before != log.last_stable_offset() {
                state.wake_all();
            }
        }
        if state.mirror_position().is_some() { state.trim_mirror(start) } else { Ok(()) }
    }

    /// Whether this node leads the partition, and the logs of all in-sync replicas end at `end`.
    pub fn all_replicas_end_at(&self, end: Offset) -> bool {
        let mut state = self.state();
        let Ok((log, leadership)) = state.leader(None) else { return false };
        let is_committed = log.log_end_offset() == end && log.high_watermark() == end;
        let isr = leadership.isr.clone();
        let mut followers = isr.iter().filter_map(|id| state.followers.get(*id));
        is_committed && followers.all(|follower| follower.log_end == end)
    }

    fn truncate_as_leader(
        &self,
        mut state: MutexGuard<'_, State>,
        target: Offset,
        is_full: bool,
    ) -> Result<Option<Truncated>, PartitionError> {
        let cut = state.cut(target, is_full, self.env.clock.wall_ms());
        let end = state.log.as_ref().map_or(Offset::ZERO, PartitionLog::log_end_offset);
        state.held_at = None;
        let now_ms = state.brokers.as_ref().map_or(0, |brokers| brokers.now_ms());
        let State { role, followers, .. } = &mut *state;
        if let Role::Leader(leadership) = role {
            // Otherwise the high watermark would appear to lag behind the start of the epoch.
            leadership.epoch_start = leadership.epoch_start.min(end);
            followers.begin_anew(now_ms, end, &leadership.isr);
        }
        state.wake_all();
        cut.map(Some)
    }

    /// Returns the partition's open transactions that began in a leader epoch below `epoch_min`.
    /// The list is empty if this node is not the leader, or if the partition is still a mirror of
    /// another cluster.
    pub fn left_open(&self, epoch_min: LeaderEpoch) -> Vec<InheritedTransaction> {
        self.peek_now(|state| {
            let is_own = state.settings.mirror.is_none() && matches!(state.role, Role::Leader(_));
            let Some(log) = state.log.as_ref().filter(|_| is_own) else { return Vec::new() };
            let own = log.epoch_entries().iter().find(|(epoch, _)| *epoch >= epoch_min);
            let own_start = own.map_or(log.log_end_offset(), |(_, start)| *start);
            let open = log.producers().into_iter().filter_map(|producer| {
                Some(InheritedTransaction {
                    producer_id: producer.producer_id,
                    producer_epoch: producer.producer_epoch,
                    coordinator_epoch: producer.coordinator_epoch,
                    first_offset: producer.current_txn_start_offset?,
                })
            });
            open.filter(|open| open.first_offset < own_start).collect()
        })
    }

    /// Aborts a transaction that [`left_open`](Self::left_open) returned. Fails if it has ended since,
    /// so the marker cannot hit the producer's next transaction.
    pub fn abort_left_open(
        self: &Arc<Self>,
        open: &InheritedTransaction,
    ) -> Result<Appended, PartitionError> {
        let marker = TransactionMarker {
            producer_id: open.producer_id,
            producer_epoch: open.producer_epoch,
            committed: false,
            coordinator_epoch: open.coordinator_epoch.max(0),
            has_own_epoch: false,
        };
        self.append_marker_if(&marker, |state| {
            state.check_writable()?;
            let producer = state.log.as_ref().and_then(|log| log.producer(open.producer_id));
            if producer.and_then(|it| it.current_txn_start_offset) == Some(open.first_offset) {
                return Ok(());
            }
            Err(PartitionError::Append(AppendError::InvalidTxnState {
                partition: state.partition.clone(),
                producer_id: open.producer_id,
                reason: "the transaction has already ended",
            }))
        })
    }

    /// Acknowledges a transaction marker without writing it, if this partition mirrors another
    /// cluster and the transaction is not open in it. Returns `None` if the caller has to append
    /// the marker.
    ///
    /// The coordinator forgets the transaction once the marker is acknowledged. The acknowledgement
    /// therefore waits until the earlier marker or truncation that closed the transaction would
    /// survive a leader change.
    pub(crate) fn skip_marker_in_mirror(
        &self,
        marker: &TransactionMarker,
    ) -> Result<Option<Appended>, PartitionError> {
        let mut state = self.state();
        let Err(refusal) = state.check_writable() else { return Ok(None) };
        let (log, leadership) = state.leader(None)?;
        let is_open = log.producer(marker.producer_id).is_some_and(|producer| {
            producer.current_txn_start_offset.is_some()
                && producer.producer_epoch <= marker.producer_epoch
        });
        if is_open {
            return Ok(None);
        }
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let skipped = Appended {
            info: AppendInfo {
                first_offset: start,
                last_offset: start,
                max_timestamp: -1,
                log_append_time_ms: -1,
                log_start_offset: start,
                bytes: 0,
                is_duplicate: true,
            },
            required: end,
            leader_epoch: leadership.epoch,
            is_committed: log.high_watermark() >= end,
            must_be_durable: false,
        };
        // A follower that has not fetched since a truncation may still hold the open transaction.
        let isr = leadership.isr.clone();
        let mut followers = isr.iter().filter_map(|id| state.followers.get(*id));
        if followers.any(|follower| follower.log_end == Offset::NONE) {
            return Err(refusal);
        }
        Ok(Some(skipped))
    }
}

impl State {
    fn mirror_position(&self) -> Option<MirrorPosition> {
        let Role::Leader(leadership) = &self.role else { return None };
        let log = self.log.as_ref().filter(|log| !log.is_failed())?;
        self.settings.mirror.as_ref().filter(|_| !self.is_deleted)?;
        let last = log.latest_epoch();
        Some(MirrorPosition {
            leader_epoch: leadership.epoch,
            fetch_offset: log.log_end_offset(),
            last_fetched_epoch: (last != LeaderEpoch::NONE).then_some(last),
            log_start: log.log_start_offset(),
        })
    }

    /// Deletes the committed records below `start`.
    fn trim_mirror(&mut self, start: Offset) -> Result<(), PartitionError> {
        if let Some(log) = &mut self.log
            && start > log.log_start_offset()
            && log.increment_log_start_now(start.min(log.high_watermark()))?
        {
            self.wake_all();
        }
        Ok(())
    }

    /// Returns the current leader epoch and its start offset, if no batch in the log has that epoch
    /// yet.
    ///
    /// The leader of a mirror partition only copies batches from another cluster, and they keep
    /// that cluster's epochs. For such a leader, this always returns its epoch with the log end
    /// offset.
    pub(crate) fn begun_epoch(&self) -> Option<(LeaderEpoch, Offset)> {
        match (&self.role, &self.log) {
            (Role::Leader(leadership), Some(log)) if self.settings.mirror.is_some() => {
                Some((leadership.epoch, log.log_end_offset()))
            }
            _ => self.pending_epoch,
        }
    }

    /// Fails if the partition is a mirror, which clients must not change.
    pub(crate) fn check_writable(&self) -> Result<(), PartitionError> {
        match &self.settings.mirror {
            None => Ok(()),
            Some(mirror) => Err(PartitionError::Mirror {
                partition: self.partition.clone(),
                link: Arc::clone(&mirror.link),
            }),
        }
    }
}

#[cfg(test)]
mod tests;
