//! Repairs a replica's corrupt records with another replica's (`docs/design/log.md`).

use crate::error::PartitionError;
use crate::follower::{Fetched, FollowerPosition};
use crate::partition::Partition;
use crate::partition_state::Role;
use keld_log::{PartitionLog, Patch};
use keld_types::Offset;

impl Partition {
    /// Whether the log has damage that makes it reject appends. A scrub's findings do not count.
    /// Never waits: a partition that is locked counts as undamaged until the caller's next look.
    pub fn is_damaged(&self) -> bool {
        let is_damaged = |log: &PartitionLog| !log.damaged().is_empty();
        self.try_peek(|state| state.log.as_ref().is_some_and(is_damaged)).unwrap_or(false)
    }

    /// The base offset of a segment that was removed from the middle of the log, and that another
    /// replica could supply. Never waits: a partition that is locked has none.
    pub fn removed_segment(&self) -> Option<Offset> {
        let range = self.try_peek(|state| state.log.as_ref()?.removed_segment());
        range.flatten().map(|range| range.from)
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
        let is_last_in_sync = matches!(self.role(), Role::Leader(it) if it.isr.len() == 1);
        let patched = self.with_log(|log| match log.patch(from, records, now_ms) {
            Ok(Patch::Mismatch) if is_last_in_sync => log.refill(from, records, now_ms),
            patched => patched,
        });
        let patch = patched.transpose()?.unwrap_or(Patch::Nothing);

        // A damaged log is never flushed, so a leader may now have records to commit.
        if patch == Patch::Applied && self.peek(|state| state.awaits_durability()) {
            self.start_flush();
        }
        Ok(patch)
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
        if patch == Patch::Mismatch || was_never_committed {
            self.with_log(PartitionLog::refuse_patch);
        }
        Ok(patch == Patch::Applied)
    }
}
