//! Remembers which segments have a `.txnindex`, so that a lost one is rebuilt from the markers.
//! A missing file otherwise means that no transaction was aborted.
//!
//! `.keld-aborts` has one line per such segment: its base offset, followed by ` lost` until a rebuild
//! is durable. A stale line costs one needless rebuild, and a missing one leaves the loss to the scrub.

use super::{DamagedRange, PartitionLog};
use crate::checkpoint;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::nonblocking_read::NonBlockingFile;
use keld_env::{File as _, OpenMode};
use keld_types::Offset;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::RangeBounds;

pub(super) const FILE_NAME: &str = ".keld-aborts";
const LOST_SUFFIX: &str = " lost";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TxnIndexState {
    Present,
    Lost,
}

/// The segments that have aborted transactions, by base offset. Deleted ones may linger.
pub(super) type TxnIndexList = BTreeMap<Offset, TxnIndexState>;

impl PartitionLog {
    /// Rebuilds the transaction indexes that are known to be lost. Blocks on I/O.
    pub fn restore_txn_indexes(&mut self) -> Result<(), LogError> {
        while let Some(base) = self.first_lost_txn_index() {
            self.check_usable()?;
            self.check_undamaged()?;
            let result = self.restore_txn_index(base);
            self.note(result)?;
        }
        Ok(())
    }

    fn restore_txn_index(&mut self, base: Offset) -> Result<(), LogError> {
        tracing::warn!(partition = %self.partition, %base, "rebuilding a lost transaction index");
        self.origin.is_unchanged = false;
        self.interrupt_compaction()?;

        // A crash must not leave a partial index that looks complete.
        self.shared.replace_file(&self.dir.join(FILE_NAME), self.txn_index_lines().as_bytes())?;
        self.shared.forget(self.number, |name| name == SegmentFile::TxnIndex.name(base));
        // The time only expires producers, whose state is discarded here.
        self.rebuild_txn_indexes(base, 0)?;
        self.shared.sync_dir(&self.dir)
    }

    /// Reads the list once, and adds the indexes that Apache Kafka or an earlier release wrote. Call it
    /// before recovery, which would create a lost file again with only its newest entries.
    pub(super) fn load_txn_index_list(&mut self) {
        if std::mem::replace(&mut self.has_txn_index_list, true) {
            return;
        }

        let content = self.shared.disk.read_file(&self.dir.join(FILE_NAME), checkpoint::BYTES_MAX);
        for line in String::from_utf8_lossy(&content.unwrap_or_default()).lines() {
            let (base, state) = match line.strip_suffix(LOST_SUFFIX) {
                Some(base) => (base, TxnIndexState::Lost),
                None => (line, TxnIndexState::Present),
            };
            let base =
                base.parse().ok().map(Offset::new).filter(|base| self.segments.contains_key(base));
            self.txn_indexes.extend(base.map(|base| (base, state)));
        }
        self.find_lost_txn_indexes(..);

        let listed = self.txn_indexes.len();
        for (base, segment) in &self.segments {
            if !segment.has_no_txn_index
                && !self.txn_indexes.contains_key(base)
                && !self.lacks_txn_index(*base)
            {
                self.txn_indexes.insert(*base, TxnIndexState::Present);
            }
        }
        if self.txn_indexes.len() > listed {
            self.store_txn_index_list();
        }
    }

    /// Checks that the listed segments in `bases` have their files. Blocks on I/O.
    pub(super) fn find_lost_txn_indexes(&mut self, bases: impl RangeBounds<Offset>) {
        self.load_txn_index_list();
        // File names are unreliable during a compaction swap.
        if !self.is_compaction_settled() {
            return;
        }
        let listed = self.txn_indexes.range(bases).map(|(base, _)| *base);
        let lost: Vec<Offset> = listed
            .filter(|base| self.segments.contains_key(base) && self.lacks_txn_index(*base))
            .collect();
        for base in lost {
            self.note_missing_txn_index(base);
        }
    }

    /// Fails if the aborted transactions of the segment at `base` are unknown.
    pub(super) fn check_txn_index(&mut self, base: Offset, has_file: bool) -> Result<(), LogError> {
        if self.no_wait && !self.has_txn_index_list {
            self.check_list_cached()?;
        }
        self.load_txn_index_list();
        if !has_file {
            self.note_missing_txn_index(base);
        }
        if self.txn_indexes.get(&base) != Some(&TxnIndexState::Lost) {
            return Ok(());
        }
        let to = self.segments.range(base.next()..).next().map_or(self.log_end, |(next, _)| *next);
        Err(self.damaged_error(DamagedRange { from: base, to }))
    }

    /// Fails with [`LogError::Cold`] if loading the list would wait for the disk.
    fn check_list_cached(&self) -> Result<(), LogError> {
        let path = self.dir.join(FILE_NAME);
        let file = self.shared.disk.open(&path, OpenMode::Read);
        match file.and_then(|file| NonBlockingFile(file).read_at(&mut [0], 0)) {
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                Err(self.shared.failure("read", &path, error))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Notes that the index at `base` is absent or empty, which is a loss if it is listed.
    pub(super) fn note_missing_txn_index(&mut self, base: Offset) {
        self.load_txn_index_list();
        if let Some(state) = self.txn_indexes.get_mut(&base) {
            *state = TxnIndexState::Lost;
        }
    }

    /// Records whether the index at `base` has entries after a change. A lost one stays lost.
    pub(super) fn list_txn_index(&mut self, base: Offset, has_entries: bool) {
        self.load_txn_index_list();
        if self.txn_indexes.get(&base) != Some(&TxnIndexState::Lost) {
            self.note_restored_txn_index(base, has_entries);
        }
    }

    /// Records that the index at `base` is complete.
    pub(super) fn note_restored_txn_index(&mut self, base: Offset, has_entries: bool) {
        self.load_txn_index_list();
        let state = has_entries.then_some(TxnIndexState::Present);
        let previous = match state {
            Some(state) => self.txn_indexes.insert(base, state),
            None => self.txn_indexes.remove(&base),
        };
        if previous != state {
            self.store_txn_index_list();
        }
    }

    pub(super) fn has_lost_txn_index(&self) -> bool {
        self.first_lost_txn_index().is_some()
    }

    fn first_lost_txn_index(&self) -> Option<Offset> {
        let lost = self.txn_indexes.iter().filter(|(_, state)| **state == TxnIndexState::Lost);
        lost.map(|(base, _)| *base).find(|base| self.segments.contains_key(base))
    }

    pub(super) fn lacks_txn_index(&self, base: Offset) -> bool {
        let path = SegmentFile::TxnIndex.path(&self.dir, base);
        matches!(self.shared.disk.stat(&path), Ok(None | Some((_, 0))))
    }

    fn store_txn_index_list(&mut self) {
        self.txn_indexes.retain(|base, _| self.segments.contains_key(base));
        // An unsynced write could lose the durable mark of a running rebuild.
        if !self.has_lost_txn_index() {
            self.shared.write_hint(&self.dir.join(FILE_NAME), self.txn_index_lines().as_bytes());
        }
    }

    fn txn_index_lines(&self) -> String {
        let mut text = String::new();
        for (base, state) in &self.txn_indexes {
            let suffix = if *state == TxnIndexState::Lost { LOST_SUFFIX } else { "" };
            writeln!(text, "{base}{suffix}").ok();
        }
        text
    }
}
