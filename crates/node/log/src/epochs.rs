//! The leader epoch cache: the start offset of each leader epoch.
//!
//! Invariant: both epochs and start offsets strictly increase. An epoch's end offset is the only
//! basis for truncating a log to match the leader's (KIP-101, KIP-279).

use keld_types::{LeaderEpoch, Offset};
use std::ops::Range;

/// Result of looking up the end offset of a leader epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEndOffset {
    /// The leader epoch whose end offset was found: the largest epoch in the log that is not above
    /// the requested one. If the log has only newer epochs, this is the requested epoch.
    pub leader_epoch: LeaderEpoch,
    /// The offset after the last record of `leader_epoch`.
    pub end_offset: Offset,
}

/// A log's leader epochs and their start offsets, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderEpochCache {
    entries: Vec<(LeaderEpoch, Offset)>,
}

impl LeaderEpochCache {
    /// Builds the leader epoch cache from checkpoint entries. A later entry replaces earlier ones
    /// that conflict with it, as in `assign`.
    pub(crate) fn from_entries(entries: &[(LeaderEpoch, Offset)]) -> Self {
        let mut cache = Self::default();
        for (epoch, start) in entries {
            cache.assign(*epoch, *start);
        }
        cache
    }

    pub(crate) fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.entries
    }

    pub(crate) fn latest(&self) -> Option<(LeaderEpoch, Offset)> {
        self.entries.last().copied()
    }

    pub(crate) fn earliest(&self) -> Option<(LeaderEpoch, Offset)> {
        self.entries.first().copied()
    }

    /// Looks up the newest leader epoch that began before the offset `start`. Returns it if it is
    /// newer than `epoch`, which means that `epoch` is stale and cannot begin at `start`.
    pub(crate) fn newer_before(&self, epoch: LeaderEpoch, start: Offset) -> Option<LeaderEpoch> {
        let before = self.entries.iter().rev().find(|(_, at)| *at < start);
        before.map(|(known, _)| *known).filter(|known| epoch.get() >= 0 && *known > epoch)
    }

    /// Whether recording that `epoch` starts at `start` would change the leader epoch cache.
    pub(crate) fn needs(&self, epoch: LeaderEpoch, start: Offset) -> bool {
        let valid = epoch.get() >= 0 && start.get() >= 0;
        valid && self.latest().is_none_or(|(latest, at)| epoch != latest || start < at)
    }

    /// Records that `epoch` starts at `start`. Drops entries with an equal or higher epoch or
    /// offset, because their records do not exist. Returns whether the cache changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if !self.needs(epoch, start) {
            return false;
        }
        while self.latest().is_some_and(|(latest, at)| latest >= epoch || at >= start) {
            self.entries.pop();
        }
        self.entries.push((epoch, start));
        true
    }

    /// Records the epoch of a stored batch at `start`, in a scan from the oldest batch on.
    pub(crate) fn note_batch(&mut self, epoch: LeaderEpoch, start: Offset) {
        if self.latest().is_none_or(|(latest, _)| epoch > latest) {
            self.assign(epoch, start);
        }
    }

    /// Whether records of `epoch` at `offsets` fit between the known epochs, and begin that epoch
    /// earlier than the cache says. A cache that was rebuilt without them lacks such an entry.
    pub(crate) fn lacks(&self, epoch: LeaderEpoch, offsets: Range<Offset>) -> bool {
        let mut entries = self.entries.iter();
        epoch.get() >= 0
            && entries.all(|&(known, start)| match start < offsets.start {
                true => known < epoch,
                false => known >= epoch && start >= offsets.end,
            })
    }

    /// Records that `epoch` starts at `start` if the cache [lacks](Self::lacks) that, and keeps the
    /// later epochs. Returns whether the cache changed.
    pub(crate) fn insert(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if !self.lacks(epoch, start..start.next()) {
            return false;
        }
        self.entries.retain(|(known, _)| *known != epoch);
        let index = self.entries.partition_point(|(known, _)| *known < epoch);
        self.entries.insert(index, (epoch, start));
        true
    }

    /// Removes from the leader epoch cache the epochs that start at or after the offset `end`.
    /// Returns whether the cache changed.
    pub(crate) fn truncate_from_end(&mut self, end: Offset) -> bool {
        let kept = self.entries.partition_point(|(_, start)| *start < end);
        let changed = kept < self.entries.len();
        self.entries.truncate(kept);
        changed
    }

    /// Removes the leader epochs that end at or before `start`, and makes the epoch that contains
    /// `start` begin there.
    pub(crate) fn truncate_from_start(&mut self, start: Offset) -> bool {
        let gone = self.entries.partition_point(|(_, at)| *at <= start);
        let Some(last) = gone.checked_sub(1) else { return false };
        let changed = last > 0 || self.entries.first().is_some_and(|(_, at)| *at != start);
        self.entries.drain(..last);
        if let Some(first) = self.entries.first_mut() {
            first.1 = start;
        }
        changed
    }

    pub(crate) fn clear(&mut self) -> bool {
        let changed = !self.entries.is_empty();
        self.entries.clear();
        changed
    }

    /// Returns the end offset of `epoch` in a log ending at `log_end`, or `None` if unknown.
    pub(crate) fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        log_end: Offset,
    ) -> Option<EpochEndOffset> {
        if epoch.get() < 0 {
            return None;
        }
        let above = self.entries.partition_point(|(known, _)| *known <= epoch);
        let floor = above.checked_sub(1).and_then(|index| self.entries.get(index));
        match (floor, self.entries.get(above)) {
            (Some((known, _)), None) if *known == epoch => {
                Some(EpochEndOffset { leader_epoch: epoch, end_offset: log_end })
            }
            (_, None) => None,
            (Some((known, _)), Some((_, end))) => {
                Some(EpochEndOffset { leader_epoch: *known, end_offset: *end })
            }
            (None, Some((_, end))) => {
                Some(EpochEndOffset { leader_epoch: epoch, end_offset: *end })
            }
        }
    }

    /// Returns the leader epoch of the record at `offset`, if known.
    pub(crate) fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|(_, start)| *start <= offset);
        above.checked_sub(1).and_then(|index| self.entries.get(index)).map(|(epoch, _)| *epoch)
    }
}

#[cfg(test)]
mod tests;
