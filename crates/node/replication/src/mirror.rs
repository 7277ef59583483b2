//! This node as the leader of a mirror: a partition whose records come from another cluster.
//!
//! Such a leader is to the source's leader what a follower is to its own: it asks for what comes behind
//! its end, appends the batches as they are, and cuts its log where the source's is another. The
//! batches keep the leader epochs of the source, so that both logs have one history and
//! (epoch, offset) names one record in both; this cluster's own leader epochs are higher and stand in
//! no batch as long as the topic is a mirror. What clients want to write is refused.
//!
//! ```text
//! begin_mirroring → mirror_position → Fetch → append_mirrored      records, or none
//!                                           → truncate_mirror      the source's log is another
//!                                           → restart_mirror       the source begins behind the end
//! ```
//!
//! Invariants: as in `follower`; after a cut no follower counts before it has fetched anew.

use crate::append::By;
use crate::error::PartitionError;
use crate::follower::{Fetched, Truncated, append};
use crate::partition::Partition;
use crate::state::{Role, State};
use keld_log::{AppendOrigin, EpochEndOffset, PartitionLog};
use keld_record::BatchHeader;
use keld_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use std::sync::{Arc, MutexGuard};

/// Where a mirror's log ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MirrorPosition {
    /// The epoch in which this node leads it, which is above all that the source's batches may have.
    pub leader_epoch: LeaderEpoch,
    /// The first offset that is wanted.
    pub fetch_offset: Offset,
    /// The source's epoch of what is before it.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The start of the log.
    pub log_start: Offset,
}

/// A transaction that the source left open when the topic became one of this cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeftOpen {
    /// Whose it was.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: ProducerEpoch,
    /// That of the coordinator that last wrote a marker for it; −1 for none.
    pub coordinator_epoch: i32,
}

impl Partition {
    /// Prepares a log to be a mirror: an epoch of this cluster in which nothing was written is
    /// forgotten. Blocks.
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

    /// What to ask the source for; `None` unless this node leads a mirror.
    pub fn mirror_position(&self) -> Option<MirrorPosition> {
        self.peek(State::mirror_position)
    }

    /// Takes records of the source. Where the log ends now; `None` when the answer is late.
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
            // What is cut off at its end is asked for again.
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
            let by = By { settings: &settings, origin, epoch: asked.leader_epoch, now_ms };
            let noted = state.note(info, by);
            self.finish(state, &mut [Ok(noted)], false);
            state = self.state();
        }
        // What was deleted at the source goes here too.
        if let Some(log) = &mut state.log
            && fetched.log_start > log.log_start_offset()
        {
            let start = fetched.log_start.min(log.high_watermark());
            if log.increment_log_start_offset(start)? {
                state.wake_all();
            }
        }
        Ok(Some(end))
    }

    /// The source's log is another from the end of an epoch on: cuts what this one has more, as
    /// [`truncate_diverging`](Self::truncate_diverging) does. `None` when the answer is late. Blocks.
    pub fn truncate_mirror(
        &self,
        asked: &MirrorPosition,
        diverging: EpochEndOffset,
    ) -> Result<Option<Truncated>, PartitionError> {
        let state = self.state();
        if state.mirror_position() != Some(*asked) {
            return Ok(None);
        }
        let Some(target) = state.diverges_at(asked.last_fetched_epoch, diverging)? else {
            return Ok(None);
        };
        self.cut_mirror(state, target, false)
    }

    /// The source has nothing at the offset that was asked for, but begins at `source_start`, behind
    /// the end of this log, which begins anew there. `None` when the answer is late. Blocks.
    pub fn restart_mirror(
        &self,
        asked: &MirrorPosition,
        source_start: Offset,
    ) -> Result<Option<Truncated>, PartitionError> {
        let state = self.state();
        if state.mirror_position() != Some(*asked) || source_start <= asked.fetch_offset {
            return Ok(None);
        }
        self.cut_mirror(state, source_start, true)
    }

    fn cut_mirror(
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
            // Else the high watermark would seem to lag behind it.
            leadership.epoch_start = leadership.epoch_start.min(end);
            followers.begin_anew(now_ms, end, &leadership.isr);
        }
        state.wake_all();
        cut.map(Some)
    }

    /// Transactions that came from the source and are still open, though the topic is one of this
    /// cluster now: nobody else ends them. They began in an epoch below `epoch_min`.
    pub fn left_open(&self, epoch_min: LeaderEpoch) -> Vec<LeftOpen> {
        self.peek(|state| {
            let is_own = state.settings.mirror.is_none() && matches!(state.role, Role::Leader(_));
            let Some(log) = state.log.as_ref().filter(|_| is_own) else { return Vec::new() };
            let own = log.epoch_entries().iter().find(|(epoch, _)| *epoch >= epoch_min);
            let own_start = own.map_or(log.log_end_offset(), |(_, start)| *start);
            let producers = log.producers().into_iter();
            let open = producers.filter(|producer| {
                producer.current_txn_start_offset.is_some_and(|start| start < own_start)
            });
            open.map(|producer| LeftOpen {
                producer_id: producer.producer_id,
                producer_epoch: producer.producer_epoch,
                coordinator_epoch: producer.coordinator_epoch,
            })
            .collect()
        })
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

    /// The epoch in which this node leads and where it began, as long as no batch says so. A mirror's
    /// own epoch never has a batch: it always begins at the end.
    pub(crate) fn begun_epoch(&self) -> Option<(LeaderEpoch, Offset)> {
        match (&self.role, &self.log) {
            (Role::Leader(leadership), Some(log)) if self.settings.mirror.is_some() => {
                Some((leadership.epoch, log.log_end_offset()))
            }
            _ => self.pending_epoch,
        }
    }

    /// What a client wants of a mirror that would change it.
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
