//! Tiered storage operations on a partition: preparing segments for upload, deleting the local
//! copies of uploaded segments, and restarting a replica's log where the records in remote storage
//! end.
//!
//! The caller decides what to upload and delete. Scans and syncs run without the partition lock.

use crate::delayed_fetch::ObservedState;
use crate::error::PartitionError;
use crate::follower::{FollowerPosition, Truncated};
use crate::partition::Partition;
use crate::partition_state::{Role, State};
use crate::read::{Offsets, ReadFrom, ServedBy, end_for, offsets_of};
use keld_log::{
    AbortedTransaction, ExportedSegment, LocalSegment, LogConfig, LogError, PartitionLog,
    RemoteState,
};
use keld_types::{LeaderEpoch, Offset};
use std::sync::Arc;

/// A consistent view of a tiered replica's offsets and local segments, used to decide which
/// segments to upload and which to delete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TierState {
    /// The leader epoch, or `None` unless this node is the partition's leader and the broker's
    /// leadership lease is valid.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The log start offset: the first offset in either remote or local storage.
    pub log_start: Offset,
    /// The first offset on local disk.
    pub local_start: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The leader epochs and their start offsets, oldest first.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The local segments, oldest first. The last is the active one.
    pub segments: Vec<LocalSegment>,
}

/// A consistent view of a replica's offsets and leader epochs. A read from remote storage uses it
/// to find the right segments and the offset at which to stop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteView {
    /// The replica's log start offset, last stable offset, high watermark and log end offset.
    pub offsets: Offsets,
    /// The first offset on local disk.
    pub local_start: Offset,
    /// The offset up to which the fetch may read, such as the high watermark, and the replica's
    /// current leader epoch.
    pub seen: ObservedState,
    /// The leader epochs and their start offsets, oldest first.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl RemoteView {
    /// The leader epoch of `offset`, or [`LeaderEpoch::NONE`] if it is unknown.
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let begun = self.epochs.iter().rfind(|(_, start)| *start <= offset);
        begun.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }
}

impl Partition {
    /// Whether the topic has `remote.storage.enable=true`, or may still have remote segments from
    /// when it had.
    pub fn is_tiered(&self) -> bool {
        self.peek_now(|state| state.settings.log.tiered)
    }

    /// Whether some of the replica's records are only in remote storage.
    pub fn has_remote_records(&self) -> bool {
        let is_trimmed = |log: &PartitionLog| log.log_start_offset() < log.local_start_offset();
        self.peek(|state| state.log.as_ref().is_some_and(is_trimmed))
    }

    /// Runs `work` on the log without marking the partition as needing background maintenance.
    fn inspect_log<T>(
        &self,
        work: impl FnOnce(&mut PartitionLog) -> Result<T, LogError>,
    ) -> Result<T, PartitionError> {
        let mut state = self.locked();
        let Some(log) = &mut state.log else {
            return Err(PartitionError::Offline { partition: self.topic_partition().clone() });
        };
        let result = work(log);
        state.note_failure();
        Ok(result?)
    }

    /// Returns the replica's offsets and segments, or `None` if it is offline, deleted or not
    /// tiered. May block on I/O.
    pub fn tier_state(&self) -> Result<Option<TierState>, PartitionError> {
        let mut state = self.locked();
        let leader_epoch = state.leader(None).ok().map(|(_, leadership)| leadership.epoch);
        let is_usable = |log: &&mut PartitionLog| log.config().tiered && !log.is_failed();
        let Some(log) = state.log.as_mut().filter(is_usable) else { return Ok(None) };
        let found = log.local_segments().map(|segments| TierState {
            leader_epoch,
            log_start: log.log_start_offset(),
            local_start: log.local_start_offset(),
            last_stable: log.last_stable_offset(),
            high_watermark: log.high_watermark(),
            log_end: log.log_end_offset(),
            epochs: log.epoch_entries().to_vec(),
            segments,
        });
        state.note_failure();
        Ok(Some(found?))
    }

    /// Prepares the segment at `base_offset` for upload to remote storage: verifies it and returns
    /// it with its indexes. Returns `None` unless it is a sealed segment that ends at or below the
    /// last stable offset. Blocks while it reads the whole segment.
    pub fn export_segment(
        &self,
        base_offset: Offset,
    ) -> Result<Option<ExportedSegment>, PartitionError> {
        let Some(export) = self.inspect_log(|log| log.begin_export(base_offset))? else {
            return Ok(None);
        };
        let exported = export.run();
        if !self.inspect_log(|log| Ok(log.is_export_valid(&export)))? {
            return Ok(None);
        }
        if let Err(error) = &exported {
            self.with_log(|log| log.report_error(error));
        }
        Ok(Some(exported?))
    }

    /// Deletes local segments that were uploaded to remote storage, and returns their number. It
    /// deletes the sealed segments that end at or below both the offset `below` and the high
    /// watermark. The caller guarantees that remote storage has all records from the log start
    /// offset up to `below`. Blocks on I/O.
    pub fn trim_local(&self, below: Offset) -> Result<usize, PartitionError> {
        let Some(mut trim) = self.inspect_log(|log| Ok(log.plan_trim(below)))? else {
            return Ok(0);
        };
        trim.prepare()?;
        let now_ms = self.env.clock.wall_ms();
        // Background maintenance removes the files.
        Ok(self.with_log(|log| log.complete_trim(&trim, now_ms)).transpose()?.unwrap_or(0))
    }

    /// Seals the active segment unless it is empty, so that it can be uploaded. Blocks on I/O.
    pub fn roll(&self) -> Result<(), PartitionError> {
        let now_ms = self.env.clock.wall_ms();
        self.with_log(|log| log.roll(now_ms)).transpose()?;
        Ok(())
    }

    /// Advances the log start offset for retention, at most to the high watermark, and returns
    /// whether it moved. Fails unless this node is the leader in `leader_epoch`.
    pub fn advance_log_start(
        &self,
        offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<bool, PartitionError> {
        let mut state = self.state();
        let (log, _) = state.leader(Some(leader_epoch))?;
        let moved = log.increment_log_start_now(offset.min(log.high_watermark()))?;
        if moved {
            state.wake_all();
        }
        Ok(moved)
    }

    /// Restarts an empty local log at `remote.end`, the offset after the records in remote storage.
    /// Works on a leader or a follower. Returns `false` and changes nothing if the log has local
    /// records or already reaches that offset. Blocks on I/O.
    pub fn restore_from_remote(&self, remote: &RemoteState) -> Result<bool, PartitionError> {
        let mut state = self.state();
        if state.log.as_ref().is_some_and(|log| {
            let end = log.log_end_offset();
            end > log.local_start_offset() || end >= remote.end
        }) {
            return Ok(false);
        }
        state.restart_after_remote(remote, self.env.clock.wall_ms())?;
        Ok(true)
    }

    /// Makes this replica refuse requests as a leader, until [`Self::resume_after_remote`]. Call it
    /// before a replica that may lack uploaded records becomes the leader.
    pub fn await_remote_end(&self) {
        self.locked().awaits_remote_end = true;
    }

    /// Whether [`Self::await_remote_end`] is in effect.
    pub fn awaits_remote_end(&self) -> bool {
        self.peek_now(|state| state.awaits_remote_end)
    }

    /// Replaces the log of the leader in `leader_epoch`, if `remote` ends beyond it. Blocks on I/O.
    pub fn continue_after_remote(
        &self,
        leader_epoch: LeaderEpoch,
        remote: &RemoteState,
    ) -> Result<(), PartitionError> {
        let mut state = self.state();
        let is_leader = matches!(&state.role, Role::Leader(it) if it.epoch == leader_epoch);
        let log_end = state.log.as_ref().map(PartitionLog::log_end_offset);
        if is_leader && log_end < Some(remote.end) {
            state.restart_after_remote(remote, self.env.clock.wall_ms())?;
        }
        Ok(())
    }

    /// Ends [`Self::await_remote_end`], unless the replica has left `leader_epoch`.
    pub fn resume_after_remote(&self, leader_epoch: LeaderEpoch) {
        let mut state = self.state();
        if state.role.epoch() == leader_epoch && std::mem::take(&mut state.awaits_remote_end) {
            // Its wait for the store begins now.
            state.restart_running_rounds();
        }
    }

    /// Sets whether the log can have records in remote storage, until the partition is next
    /// configured. Without them, the log starts at its first local offset.
    pub fn set_tiered(&self, is_tiered: bool) {
        let mut state = self.state();
        if state.settings.log.tiered == is_tiered {
            return;
        }

        Arc::make_mut(&mut state.settings).log.tiered = is_tiered;
        if let Some(log) = &mut state.log {
            log.set_config(LogConfig { tiered: is_tiered, ..log.config().clone() });
        }
        state.wake_all();
    }

    /// Deletes a follower's log and restarts it at `remote.end`, the offset after the records in
    /// remote storage. Returns `None` if the follower already has those records, or if `asked` is
    /// no longer its fetch position. Blocks on I/O.
    pub fn bootstrap_from_remote(
        &self,
        asked: &FollowerPosition,
        remote: &RemoteState,
    ) -> Result<Option<Truncated>, PartitionError> {
        let state = self.state();
        if !state.is_at(asked)? || remote.end <= asked.fetch_offset {
            return Ok(None);
        }
        let now_ms = self.env.clock.wall_ms();
        let (mut state, reset) =
            self.with_detached_log(state, |log| log.reset_to_remote(remote, now_ms))?;
        reset?;
        state.wake_all();
        Ok(Some(Truncated { log_end: remote.end, is_below_high_watermark: false }))
    }

    /// Returns the replica's offsets and leader epochs, which a read from remote storage needs.
    /// Applies the same leadership and leader epoch checks as a local read with these arguments,
    /// and fails with the same errors.
    pub fn remote_view(
        &self,
        served_by: ServedBy,
        from: ReadFrom,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<RemoteView, PartitionError> {
        let mut state = self.locked();
        let begun = state.begun_epoch();
        let (log, leader_epoch) = state.serving(served_by, current_leader_epoch)?;
        let offsets = offsets_of(log);
        let mut epochs = log.epoch_entries().to_vec();
        if let Some((epoch, start)) = begun {
            epochs.retain(|(_, known)| *known < start);
            epochs.push((epoch, start));
        }
        let seen = ObservedState { end: end_for(&offsets, from), leader_epoch };
        Ok(RemoteView { offsets, local_start: log.local_start_offset(), seen, epochs })
    }

    /// Returns the aborted transactions that overlap the offsets `[from, upper)`, according to the
    /// local transaction indexes. `from` must be on local disk. Does not block on the disk.
    pub fn locally_aborted(
        &self,
        from: Offset,
        upper: Offset,
    ) -> Result<Vec<AbortedTransaction>, PartitionError> {
        self.inspect_log(|log| log.aborted_transactions_now(from, upper))
    }
}

impl State {
    /// Replaces the log with an empty one at `remote.end`, where a leader then begins its epoch.
    fn restart_after_remote(
        &mut self,
        remote: &RemoteState,
        wall_ms: i64,
    ) -> Result<(), PartitionError> {
        self.reset_to_remote(remote, wall_ms)?;

        self.begin_epoch_at(remote.end);
        Ok(())
    }

    /// Makes a leader's epoch begin at `end`, after its log was replaced or continued from the store.
    pub(crate) fn begin_epoch_at(&mut self, end: Offset) {
        let now_ms = self.now_ms();
        if let Role::Leader(leadership) = &mut self.role {
            leadership.epoch_start = end;
            self.pending_epoch = self.settings.mirror.is_none().then_some((leadership.epoch, end));
            self.held_at = None;
            self.followers.begin_anew(now_ms, end, &leadership.isr);
        }
        self.restart_running_rounds();
        self.wake_all();
    }

    fn reset_to_remote(&mut self, remote: &RemoteState, now_ms: i64) -> Result<(), PartitionError> {
        let Some(log) = &mut self.log else {
            return Err(PartitionError::Offline { partition: self.partition.clone() });
        };
        let result = log.reset_to_remote(remote, now_ms);
        self.note_failure();
        Ok(result?)
    }
}
