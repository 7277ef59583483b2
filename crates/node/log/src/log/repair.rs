//! Repairs a damaged range in place with another replica's batches.
//!
//! Replicas store identical bytes unless they were compacted. A batch is written only if it has the
//! next damaged offset and this log's leader epoch for that offset, and fits the damaged bytes. No
//! intact byte is touched, so a repair can be interrupted at any point. `rewrite.rs` handles the
//! ranges that this cannot repair.

mod rewrite;

pub use rewrite::{PeerBatches, ReplicaExtent, SegmentRewrite, Supply};

use super::{DamageLocation, DamagedRange, PartitionLog};
use crate::error::LogError;
use crate::file_names::SegmentFile;
use keld_env::OpenMode;
use keld_record::BatchHeader;
use keld_types::Offset;
use std::io::IoSlice;

/// The result of [`PartitionLog::patch`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Patch {
    /// At least one batch was repaired.
    Applied,
    /// The other replica supplied no intact batch.
    Nothing,
    /// The other replica's batches do not fit: the logs diverge, were compacted differently, or this
    /// one lacks the bytes to overwrite.
    Mismatch,
}

impl PartitionLog {
    /// The offset of the first record that this log needs from another replica, if it is damaged.
    pub fn repair_offset(&self) -> Option<Offset> {
        self.damaged.first().map(|range| range.from.max(self.local_start))
    }

    /// Records that another replica cannot supply batches that fit the first damaged range.
    pub fn refuse_patch(&mut self) {
        self.is_patch_refused = !self.damaged.is_empty();
    }

    /// Whether [`refuse_patch`](Self::refuse_patch) is in effect.
    pub fn is_patch_refused(&self) -> bool {
        self.is_patch_refused
    }

    /// A number that changes whenever stored batches are repaired, compacted or truncated.
    pub fn revision(&self) -> u64 {
        self.revision + self.truncations
    }

    /// The offset at which a follower must truncate this log, because its damage reaches the log
    /// end or cannot be repaired in place.
    ///
    /// A compacted log is copied afresh: the leader may no longer have the tombstones for the
    /// records before the damage.
    pub fn refetch_offset(&self) -> Option<Offset> {
        let from = self.lost_tail().or(self.repair_offset().filter(|_| self.is_patch_refused))?;
        Some(if self.config.compact { self.local_start } else { from })
    }

    /// The first offset of each range that [`patch`](Self::patch) can repair now: the first one
    /// that recovery found, and those that a scrub found.
    pub fn patchable_offsets(&self) -> Vec<Offset> {
        let scrubbed = self.scrub_findings.iter().map(|location| location.range.from);
        let scrubbed = scrubbed.filter(|from| *from >= self.local_start);
        self.repair_offset().into_iter().chain(scrubbed).collect()
    }

    /// Overwrites the corrupt bytes at the offset `from` with `records`, another replica's batches
    /// from there on. After its last damaged range, the log is verified again and accepts appends.
    /// Blocks on I/O.
    pub fn patch(&mut self, from: Offset, records: &[u8], now_ms: i64) -> Result<Patch, LogError> {
        self.check_usable()?;
        self.marks.flush();
        let result = match self.repair_offset() == Some(from) {
            true => self.patch_damage(records, now_ms),
            false => self.patch_scrub_finding(from, records),
        };
        self.revision += u64::from(matches!(result, Ok(Patch::Applied)));
        self.note(result)
    }

    fn patch_damage(&mut self, records: &[u8], now_ms: i64) -> Result<Patch, LogError> {
        let range = self.damaged[0];
        let index = self.damage_locations.iter().position(|location| location.range == range);
        let Some(index) = index else { return Ok(Patch::Mismatch) };
        let mut location = self.damage_locations[index];
        let patch = self.overwrite(&mut location, records)?;
        if patch != Patch::Applied {
            return Ok(patch);
        }
        self.is_patch_refused = false;

        if location.range.from < location.range.to {
            self.damaged[0] = location.range;
            self.damage_locations[index] = location;
            return Ok(patch);
        }
        self.damaged.remove(0);
        self.damage_locations.remove(index);
        if self.damaged.is_empty() {
            self.verify_repaired(now_ms)?;
        }
        Ok(patch)
    }

    /// The indexes and producer state predate such corruption, so only the bytes are replaced.
    fn patch_scrub_finding(&mut self, from: Offset, records: &[u8]) -> Result<Patch, LogError> {
        let index = self.scrub_findings.iter().position(|location| location.range.from == from);
        let Some(index) = index.filter(|_| self.is_compaction_settled()) else {
            return Ok(Patch::Nothing);
        };
        let mut location = self.scrub_findings[index];
        let patch = self.overwrite(&mut location, records)?;

        let is_sealed = location.base < self.active_base();
        if patch == Patch::Applied
            && let Some(segment) = self.segments.get_mut(&location.base)
        {
            // These may have been read from the corrupt header.
            segment.first_timestamp = None;
            segment.max_timestamp = segment.max_timestamp.filter(|_| !is_sealed);
        }
        self.scrub_findings[index] = location;
        if location.range.from == location.range.to {
            self.scrub_findings.remove(index);
            tracing::info!(partition = %self.partition, "repaired the log from another replica");
        }
        Ok(patch)
    }

    /// Durably writes the batches of `records` that belong at `location`, and moves its start past
    /// them.
    fn overwrite(&self, location: &mut DamageLocation, records: &[u8]) -> Result<Patch, LogError> {
        let (length, next) = match self.fitting_batches(location, records) {
            None => return Ok(Patch::Mismatch),
            Some((0, _)) => return Ok(Patch::Nothing),
            Some(fitting) => fitting,
        };

        let path = SegmentFile::Log.path(&self.dir, location.base);
        let file = self.shared.open(&path, OpenMode::Write)?;
        file.write_all_at(&mut [IoSlice::new(&records[..length])], location.start)
            .map_err(|error| self.shared.failure("write", &path, error))?;
        file.sync_data().map_err(|error| self.shared.failure("sync", &path, error))?;

        location.start += length as u64;
        location.range.from = next;
        Ok(Patch::Applied)
    }

    /// Returns the length and end offset of the leading intact batches of `records` that belong at
    /// `location`. Returns `None` if the two replicas differ there.
    fn fitting_batches(
        &self,
        location: &DamageLocation,
        records: &[u8],
    ) -> Option<(usize, Offset)> {
        let end = location.end.unwrap_or_else(|| self.segment_size(location.base));
        let room = usize::try_from(end.checked_sub(location.start)?).ok()?;
        let (length, next) = self.batches_of(location.range, records)?;
        let fits = length <= room && (next == location.range.to) == (length == room);
        fits.then_some((length, next))
    }

    /// Returns the length and end offset of the leading intact batches of `records`, up to the end of
    /// `range`. Returns `None` if their offsets or leader epochs are not this log's.
    fn batches_of(&self, range: DamagedRange, records: &[u8]) -> Option<(usize, Offset)> {
        let mut length = 0;
        let mut next = range.from;
        while next < range.to {
            let rest = records.get(length..)?;
            let Ok(header) = BatchHeader::parse_stored(rest) else { break };
            // The batch is cut off by the fetch size, or corrupt on the other replica too.
            let is_intact = |batch: &[u8]| keld_record::stored_crc(batch) == header.crc;
            if !rest.get(..header.size()).is_some_and(is_intact) {
                break;
            }

            length += header.size();
            let fits = header.base_offset == next
                && self.epoch_for_offset(next) == Some(header.partition_leader_epoch)
                && header.next_offset() <= range.to;
            if !fits {
                return None;
            }
            next = header.next_offset();
        }
        Some((length, next))
    }

    /// Runs recovery from the first repaired offset, which rebuilds the indexes and producer state.
    fn verify_repaired(&mut self, now_ms: i64) -> Result<(), LogError> {
        // Recovery may truncate, and running flushes no longer describe the log.
        self.truncations += 1;
        self.origin.is_unchanged = false;
        self.interrupt_compaction()?;
        self.revoke_leases()?;

        self.load_damage_mark()?;
        self.damage_locations.clear();
        let recovered = self.recover(self.first_unverified(), now_ms);
        self.recover_all_if_corrupt(recovered, now_ms)?;
        self.write_damage_mark()?;
        self.set_high_watermark(self.high_watermark);
        if self.damaged.is_empty() {
            tracing::info!(partition = %self.partition, "repaired the log from another replica");
        }
        Ok(())
    }
}
