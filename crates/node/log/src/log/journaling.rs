//! Flushing a partition log through the write-ahead journal of its log directory. Decides when a
//! flush can use the journal, and manages the leases: marker files that permit the journal to be
//! replayed into a segment.
//!
//! Invariant: while a segment has a lease, the bytes that were appended to it do not change.

use super::PartitionLog;
use super::unsynced_writes::KeptAppends;
use crate::error::LogError;
use crate::journal::Journal;
use crate::journal::entry::Entry;
use crate::journal::lease::{self, Lease};
use crate::journal::write::JournalWrite;
use keld_env::OpenMode;
use keld_types::{InjectedBug, Offset};
use std::sync::Arc;

impl PartitionLog {
    /// Returns how many bytes must be copied to the write-ahead journal to make the whole log
    /// durable. Returns `None` if the log has nothing to flush. Also returns `None` if the journal
    /// would not suffice, because more than the end of the active segment needs a sync.
    pub fn journal_bytes(&self) -> Option<u32> {
        let (base, position) = self.unsynced.durable_position?;
        let needs_only_data = self.unsynced.sealed.is_empty()
            && !self.unsynced.was_closed_unsynced
            && self.names.are_synced()
            && self.metadata_files.writes.are_synced()
            && self.damaged.is_empty()
            && !self.is_failed();
        if !needs_only_data || base != self.active_base() || self.durable >= self.log_end {
            return None;
        }
        let bytes = self.segment_size(base).checked_sub(position)?;
        u32::try_from(bytes).ok().filter(|bytes| *bytes > 0)
    }

    /// Whether a journal record in flight will make the whole log durable.
    pub fn is_covered_by_journal_write(&self) -> bool {
        self.unsynced.journaled_end == Some((self.log_end, self.truncations))
            && self.journal_bytes().is_some()
    }

    /// Whether the active segment has a journal lease: the marker file that permits crash recovery
    /// to replay the write-ahead journal into the segment.
    pub fn has_journal_lease(&self) -> bool {
        self.active_lease().is_some()
    }

    /// Creates the active segment's journal lease: a marker file that permits crash recovery to
    /// replay the write-ahead journal into the segment. The log can use the journal after the next
    /// flush, which makes that file durable.
    pub fn create_journal_lease(&mut self, journal: &Journal) -> Result<(), LogError> {
        let id = journal.next_lease_id();
        let created = self.shared.open(&id.path(&self.dir), OpenMode::Create);
        self.note(created)?;
        self.names.inside.made += 1;
        self.unsynced.leases.push(Arc::new(Lease::new(id, self.active_base())));
        Ok(())
    }

    /// Copies the log's unsynced bytes into a journal record. Returns whether it did.
    pub(super) fn add_to_journal(&mut self, write: &mut JournalWrite<'_>) -> bool {
        let kept = self.unsynced.kept.take();
        let (Some(length), Some(lease), Some(file), Some((base, position))) = (
            self.journal_bytes(),
            self.active_lease(),
            self.active_file.get(),
            self.unsynced.durable_position,
        ) else {
            return false;
        };
        let entry = Entry { lease: lease.id, base, position, end: self.log_end, length, crc: 0 };
        let kept = kept.filter(|kept| kept.lease == lease.id && kept.position == position);
        if !write.add(lease, &file, entry, kept.as_ref().map(|kept| &kept.bytes[..])) {
            return false;
        }

        let position = position + u64::from(length);
        let bytes = kept.map(KeptAppends::into_empty_buffer).unwrap_or_default();
        self.unsynced.kept = Some(KeptAppends { lease: entry.lease, position, bytes });
        self.unsynced.journaled_end = Some((self.log_end, self.truncations));
        true
    }

    /// Whether some of the log's records are durable only in the write-ahead journal, because their
    /// segment file has not been synced yet.
    pub(super) fn depends_on_journal(&self) -> bool {
        self.unsynced.leases.iter().any(|lease| !lease.is_synced())
    }

    /// Records that the log no longer depends on the write-ahead journal, because a sync of the
    /// whole file system has made its segments durable.
    pub(super) fn note_journal_unneeded(&self) {
        self.unsynced.leases.iter().for_each(|lease| lease.note_synced());
    }

    /// Durably removes all of the log's journal lease files, so that the write-ahead journal can no
    /// longer be replayed into its segments. Required before the log is truncated.
    pub(super) fn revoke_leases(&mut self) -> Result<(), LogError> {
        self.unsynced.durable_position = None;
        if self.unsynced.leases.is_empty() || InjectedBug::StaleJournalReplayed.is_injected() {
            return Ok(());
        }
        self.remove_leases(|_| true)?;
        self.shared.sync_dir(&self.dir)
    }

    /// Stops the write-ahead journal from being replayed into some segments: syncs their journaled
    /// bytes, then removes the lease files that permit the replay. `is_chosen` selects the segments
    /// by base offset. The next sync of the partition directory makes the removal durable.
    pub(crate) fn remove_leases(
        &mut self,
        is_chosen: impl Fn(Offset) -> bool,
    ) -> Result<(), LogError> {
        let chosen = self.unsynced.leases.iter().filter(|lease| is_chosen(lease.base));
        let chosen: Vec<_> = chosen.cloned().collect();
        if chosen.is_empty() {
            return Ok(());
        }
        lease::sync_all(&self.shared, &chosen)?;
        for lease in &chosen {
            self.shared.remove_if_there(&lease.id.path(&self.dir))?;
            self.names.inside.made += 1;
            self.unsynced.leases.retain(|kept| kept.id != lease.id);
        }
        Ok(())
    }

    /// Removes the journal leases (the marker files that permit a journal replay) of the non-active
    /// segments that are fully synced. `flushed` holds the base offsets of the non-active segments
    /// that a flush has just synced.
    pub(super) fn remove_rolled_leases(&mut self, flushed: &[Offset]) -> Result<(), LogError> {
        let active = self.active_base();
        let mut done = Vec::new();
        for lease in self.unsynced.leases.iter().filter(|lease| lease.base != active) {
            if flushed.contains(&lease.base) && lease.is_file_open() {
                lease.note_synced();
            }
            if lease.is_synced() {
                done.push(lease.base);
            }
        }
        if done.is_empty() { Ok(()) } else { self.remove_leases(|base| done.contains(&base)) }
    }

    fn active_lease(&self) -> Option<&Arc<Lease>> {
        self.unsynced.leases.last().filter(|lease| lease.base == self.active_base())
    }
}
