//! Collects the places at which readers have met damage. The broker verifies them as a scrub does,
//! which starts their repair.
//!
//! A client cannot report a bad checksum, but it asks for the same offset again. So repeated reads
//! count as a report too.

use super::PartitionLog;
use crate::error::LogError;
use crate::file_names;
use keld_types::Offset;
use std::collections::BTreeSet;

/// The number of consecutive reads at one offset after which the batches there are suspect.
const SUSPECT_READS: u8 = 3;

/// A part of a log that needs verification. The more certain kinds sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Suspicion {
    /// A `.txnindex` is lost, and [`PartitionLog::restore_txn_indexes`] rebuilds it.
    TxnIndex,
    /// A reader has found corruption in the segment with this base offset.
    Segment(Offset),
    /// The batches from this offset on were read repeatedly.
    Reread(Offset),
}

#[derive(Debug, Default)]
pub(super) struct Suspicions {
    segments: BTreeSet<Offset>,
    reread: Option<Offset>,
    last_read: Option<Offset>,
    reads: u8,
}

impl Suspicions {
    pub(super) fn note_read(&mut self, offset: Offset) {
        let is_repeated = self.last_read.replace(offset) == Some(offset);
        self.reads = if is_repeated { self.reads.saturating_add(1) } else { 1 };
        if self.reads >= SUSPECT_READS {
            self.reread = Some(offset);
        }
    }
}

impl PartitionLog {
    /// Reports that the batch at `offset` is corrupt.
    pub fn report_damage(&mut self, offset: Offset) {
        let base = self.segments.range(..=offset).next_back().map(|(base, _)| *base);
        self.suspicions.segments.extend(base);
    }

    /// Reports the segment that `error` names, if it is about corruption.
    pub fn report_error(&mut self, error: &LogError) {
        if let LogError::Corrupt { path, .. } = error
            && let Some(name) = path.file_name().and_then(|name| name.to_str())
            && let Some((base, ..)) = file_names::parse_file_name(name)
        {
            self.report_damage(base);
        }
    }

    /// The parts of the log that await verification.
    pub fn suspicions(&self) -> Vec<Suspicion> {
        let index = self.has_lost_txn_index().then_some(Suspicion::TxnIndex);
        let segments = self.suspicions.segments.iter().copied().map(Suspicion::Segment);
        index
            .into_iter()
            .chain(segments)
            .chain(self.suspicions.reread.map(Suspicion::Reread))
            .collect()
    }

    /// Forgets `suspicion`, because it is being verified.
    pub fn dismiss(&mut self, suspicion: Suspicion) {
        match suspicion {
            Suspicion::TxnIndex => {}
            Suspicion::Segment(base) => {
                self.suspicions.segments.remove(&base);
            }
            Suspicion::Reread(_) => self.suspicions.reread = None,
        }
    }
}
