//! Repairs a replica's corrupt records with another replica's (`docs/design/log.md`).

use crate::error::PartitionError;
use crate::follower::{Fetched, FollowerPosition};
use crate::partition::Partition;
use crate::partition_state::State;
use keld_log::{DamagedRange, PartitionLog, Patch, SegmentRewrite, Suspicion};
use keld_types::Offset;

impl Partition {
    /// Reports that a reader has found the batch at `offset` corrupt, which starts its repair.
    pub fn report_damage(&self, offset: Offset) {
        self.with_log(|log| log.report_damage(offset));
    }

    /// Writes the log's staged damage marks, without the partition lock. Blocks on I/O.
    pub fn write_marks(&self) {
        let writer = self.locked().log.as_mut().and_then(PartitionLog::take_mark_writer);
        if let Some(writer) = writer {
            writer.write();
        }
    }

    /// Starts writing the marks that a failed read has staged, ahead of the next maintenance round.
    #[cold]
    pub(crate) fn start_mark_write(&self, state: &mut State) {
        if let Some(writer) = state.log.as_mut().and_then(PartitionLog::take_mark_writer) {
            drop(self.env.spawn.blocking("mark damage", Box::new(move || writer.write())));
        }
    }

    /// See [`PartitionLog::poll_suspicions`]. Never waits, and returns `None` if the partition is locked.
    pub fn poll_suspicions(&self) -> Option<Vec<Suspicion>> {
        self.try_peek(|state| {
            state.log.as_ref().map_or_else(Vec::new, PartitionLog::poll_suspicions)
        })
    }

    /// Whether the log has damage that makes it reject appends. A scrub's findings do not count.
    /// Never waits: a partition that is locked counts as undamaged until the caller's next look.
    pub fn is_damaged(&self) -> bool {
        let is_damaged = |log: &PartitionLog| !log.damaged().is_empty();
        self.try_peek(|state| state.log.as_ref().is_some_and(is_damaged)).unwrap_or(false)
    }

    /// The ranges to request from other replicas ([`PartitionLog::repair_targets`]). Never waits: a
    /// partition that is locked has none.
    pub fn repair_targets(&self, with_background: bool) -> Vec<DamagedRange> {
        let targets = self.try_peek(|state| {
            let log = state.log.as_ref().filter(|log| !log.is_failed());
            log.map(|log| log.repair_targets(with_background))
        });
        targets.flatten().unwrap_or_default()
    }

    /// The end of the first range that no other replica can repair ([`PartitionLog::unrepairable_end`]).
    /// Never waits: a partition that is locked has none.
    pub fn unrepairable_end(&self) -> Option<Offset> {
        self.try_peek(|state| state.log.as_ref()?.unrepairable_end()).flatten()
    }

    /// The log end offsets of this leader's followers that are behind it although they have fetched
    /// since `since_ms` on the monotonic clock. Never waits: a partition that is locked has none.
    pub fn lagging_offsets(&self, since_ms: i64) -> Vec<Offset> {
        let offsets = self.try_peek(|state| {
            let end = state.log.as_ref().map_or(Offset::ZERO, PartitionLog::log_end_offset);
            let active =
                state.followers.replicas().iter().filter(|it| it.last_fetch_ms >= since_ms);
            active.map(|it| it.log_end).filter(|offset| *offset < end).collect::<Vec<_>>()
        });
        offsets.unwrap_or_default()
    }

    /// Whether the leader has shown that it cannot repair this follower's damage in place.
    pub fn is_patch_refused(&self) -> bool {
        self.peek(|state| state.log.as_ref().is_some_and(PartitionLog::is_patch_refused))
    }

    /// Whether [`truncate_damage`](Self::truncate_damage) would also remove intact records.
    pub fn refetch_drops_intact_records(&self) -> bool {
        let drops = |log: &PartitionLog| log.refetch_offset() != log.lost_tail();
        self.peek(|state| state.log.as_ref().is_some_and(drops))
    }

    /// The first offset of each corrupt range that [`patch`](Self::patch) can repair now. Never
    /// waits: a partition that is locked has none.
    pub fn patchable_offsets(&self) -> Vec<Offset> {
        let offsets = self.try_peek(|state| {
            let log = state.log.as_ref().filter(|log| !log.is_failed());
            log.map(PartitionLog::patchable_offsets)
        });
        offsets.flatten().unwrap_or_default()
    }

    /// Overwrites the corrupt records at the offset `from` with `records` from another replica, in
    /// any role. Blocks on I/O.
    pub fn patch(&self, from: Offset, records: &[u8]) -> Result<Patch, PartitionError> {
        let now_ms = self.env.clock.wall_ms();
        let patched = self.with_log(|log| log.patch(from, records, now_ms));
        let patch = patched.transpose()?.unwrap_or(Patch::Nothing);
        if patch == Patch::Applied {
            self.resume_commits();
        }
        Ok(patch)
    }

    /// Puts a rewritten segment into the log, in any role. Returns `false` if the log has changed
    /// since the rewrite began. Blocks on I/O.
    pub fn complete_rewrite(&self, rewrite: &mut SegmentRewrite) -> Result<bool, PartitionError> {
        rewrite.finish()?;
        let now_ms = self.env.clock.wall_ms();
        let completed = self.with_log(|log| log.complete_rewrite(rewrite, now_ms));
        self.resume_commits();
        self.wake();
        Ok(completed.transpose()?.unwrap_or(false))
    }

    /// A damaged log is never flushed, so a repaired leader may have records to commit.
    fn resume_commits(&self) {
        if self.peek(|state| state.awaits_durability()) {
            self.start_flush();
        }
    }

    /// Applies the leader's response to a fetch at this follower's first damaged offset. Returns
    /// whether that made progress. Blocks on I/O.
    pub fn repair_fetched(
        &self,
        asked: &FollowerPosition,
        fetched: &Fetched,
    ) -> Result<bool, PartitionError> {
        if !self.peek(|state| state.is_at(asked))? {
            return Ok(false);
        }
        let patch = self.patch(asked.fetch_offset, &fetched.records)?;

        let was_never_committed =
            fetched.records.is_empty() && fetched.high_watermark <= asked.fetch_offset;
        // The fetch starts before a lost tail only if that was never synced. No acknowledgement
        // counted it, and no response would ever reach it.
        let was_never_synced = self.peek(|state| {
            let lost = state.log.as_ref().and_then(PartitionLog::lost_tail);
            state.is_out_of_sync && lost > Some(asked.fetch_offset)
        });
        if was_never_committed || was_never_synced {
            self.with_log(PartitionLog::refuse_patch);
        }
        Ok(patch == Patch::Applied)
    }
}
