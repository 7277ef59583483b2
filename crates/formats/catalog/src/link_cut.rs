//! Keeps finding the cut of a cluster link, while its mirrors and its source's marks advance
//! (`docs/design/failover.md`).

use crate::checkpoint_builder::{JournalPosition, MarkBuilder, OffsetsReport, Round};
use crate::cut_units::Limit;
use crate::offset_checkpoint::{GroupOffsets, Mark, PartitionMarks};
use crate::restore_end_offsets::cut;
use crate::stored_id::{Id, PartitionKey};
use keld_types::InjectedBug;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most marks that wait for the mirrors. The commits of further ones count as unknown.
const MARKS_MAX: usize = 120;

/// A source broker's offsets, for a link.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SourceOffsets {
    /// The offsets of its partitions and groups.
    pub report: OffsetsReport,
    /// The name and the partition count of every topic in its metadata.
    pub topics: BTreeMap<Id, (String, i32)>,
    /// For each partition that it leads and has compacted, the end of the compacted offsets.
    pub compacted: Vec<(PartitionKey, i64)>,
}

/// One moment of a link's source that the mirrors have completely. IDs are the source's.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LinkCut {
    /// The cut has every transaction that was committed before this time, in Unix milliseconds.
    pub time_ms: i64,
    /// The partitions, by topic and index.
    pub partitions: BTreeMap<Id, BTreeMap<i32, PartitionCut>>,
    /// The offsets at which the groups resume.
    pub groups: Vec<GroupOffsets>,
}

/// One partition's part of a [`LinkCut`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartitionCut {
    /// The source's log start offset. A later trim may remove what the groups will read again.
    pub start: i64,
    /// No record below this offset is dropped or aborted. `None` without transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stable: Option<i64>,
    /// The cut has the commit markers below this offset, and no others.
    pub end: i64,
}

/// Why there is no newer cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Holdup {
    /// No mark lists all commits of the source.
    NoCompleteMark,
    /// The mirror of this partition is behind.
    Behind(PartitionKey),
    /// The source has not reported this partition, whose mirror has records.
    Unreported(PartitionKey),
    /// The source has compacted this partition beyond the offsets that a cut could have.
    Compacted(PartitionKey),
}

/// The marks from which the next cut is chosen.
#[derive(Debug, Default)]
pub struct CutFinder {
    builder: MarkBuilder,
    /// Oldest first. The last cut has every transaction before the first.
    marks: Vec<Mark>,
    /// Whether a mark after the last of `marks` was left out.
    has_skipped: bool,
    /// Whether all group coordinators have reported once. Before, a missing group means nothing.
    knows_groups: bool,
    /// The topics without transactions that a cut waits for too, because they define the others.
    pub definitions: BTreeSet<Id>,
}

impl CutFinder {
    /// The position from which to ask `broker` for its commits.
    pub fn position(&self, broker: i32) -> Option<JournalPosition> {
        self.builder.position(broker)
    }

    /// Adds the reports that were asked for from `time_ms` on.
    pub fn observe(&mut self, round: Round, time_ms: i64) {
        let shards: usize = round.offsets.iter().map(|it| it.group_shards.len()).sum();
        self.knows_groups |= shards >= round.group_shards;
        let is_whole = self.builder.observe(round);

        let mark = match self.builder.next_mark(time_ms, 0) {
            Some(mark) => {
                self.builder.written(mark.clone());
                mark
            }
            None if !is_whole => return,
            None => match (self.marks.last_mut(), self.builder.newest()) {
                (Some(last), _) if last.has_all_commits && !self.has_skipped => {
                    return last.time_ms = time_ms;
                }
                // An idle source closes the period that a skipped mark has opened.
                (_, Some(newest)) => Mark { time_ms, ..newest.clone() },
                (_, None) => return,
            },
        };

        // An unknown period needs two more marks: one that opens it, and one that closes it.
        let is_open = self.marks.last().is_some_and(|it| !it.has_all_commits);
        let has_room = self.marks.len() < MARKS_MAX;
        if self.knows_groups && has_room && (mark.has_all_commits || !is_open) {
            let has_all_commits = mark.has_all_commits && (is_open || !self.has_skipped);
            self.marks.push(Mark { has_all_commits, ..mark });
            self.has_skipped = false;
        } else {
            self.has_skipped = true;
        }
    }

    /// Finds the newest cut. `ends` are the high watermarks of all partitions that are to be mirrored,
    /// and must have been read before the source reported `compacted`.
    pub fn find(
        &mut self,
        ends: &BTreeMap<PartitionKey, i64>,
        compacted: &BTreeMap<PartitionKey, i64>,
    ) -> Result<LinkCut, Holdup> {
        let limit = |end| Limit { end, transactional: true, ..Limit::default() };
        let limits = ends.iter().map(|(key, end)| (*key, limit(*end))).collect();

        let mut holdup = Holdup::NoCompleteMark;
        for first in (0..self.marks.len()).rev() {
            let base = &self.marks[first];
            if !base.has_all_commits {
                continue;
            }
            let is_behind = |(key, end): &(&PartitionKey, &i64)| {
                let is_definition = self.definitions.contains(&key.0);
                base.partition(**key)
                    .is_some_and(|it| (it.transactional || is_definition) && **end < it.end)
            };
            // A cut would take such a partition for empty.
            let is_unreported = |(key, end): &(&PartitionKey, &i64)| {
                **end > 0 && self.marks[first..].iter().any(|it| it.partition(**key).is_none())
            };
            if let Some((key, _)) = ends.iter().find(is_behind) {
                holdup = Holdup::Behind(*key);
                continue;
            }
            if let Some((key, _)) = ends.iter().find(is_unreported) {
                holdup = Holdup::Unreported(*key);
                continue;
            }

            let found = cut(&limits, &self.marks[first..]);
            if found.needs_earlier_marks && !InjectedBug::CutIgnoresEarlierMarks.is_injected() {
                holdup = behind_input(base, ends).map_or(holdup, Holdup::Behind);
                continue;
            }

            // A record may have given way to one that the cut lacks, or whose transaction it aborts.
            let is_lossy = |key: &&PartitionKey| {
                let stable = base.partition(**key).map_or(0, |it| it.stable);
                compacted.get(*key).is_some_and(|it| *it > stable)
                    && self
                        .marks
                        .iter()
                        .any(|it| it.partition(**key).is_some_and(|it| it.transactional))
            };
            let lossy = found.ends.keys().find(is_lossy).copied();
            let partitions = partition_cuts(&base.partitions, &found.ends);
            let found = LinkCut { time_ms: base.time_ms, partitions, groups: found.groups };
            self.marks.drain(..first);
            return lossy.map_or(Ok(found), |key| Err(Holdup::Compacted(key)));
        }

        // No cut can begin in an unknown period, or before a mark that lacks a partition.
        let lacks =
            |mark: &Mark| ends.iter().any(|(key, end)| *end > 0 && mark.partition(*key).is_none());
        let last_lacking = self.marks.iter().rposition(lacks).unwrap_or(0);
        self.marks.drain(..last_lacking);
        let first_complete = self.marks.iter().position(|it| it.has_all_commits);
        self.marks.drain(..first_complete.unwrap_or(self.marks.len().saturating_sub(1)));
        Err(holdup)
    }
}

/// An input of a transactional group whose mirror ends below that group's offset in `mark`.
fn behind_input(mark: &Mark, ends: &BTreeMap<PartitionKey, i64>) -> Option<PartitionKey> {
    let mut reads = mark.groups.iter().filter(|it| it.transactional).flat_map(|it| &it.offsets);
    Some(reads.find(|it| ends.get(&it.key()).is_some_and(|end| *end < it.offset))?.key())
}

fn partition_cuts(
    base: &PartitionMarks,
    ends: &BTreeMap<PartitionKey, i64>,
) -> BTreeMap<Id, BTreeMap<i32, PartitionCut>> {
    let mut topics: BTreeMap<Id, BTreeMap<i32, PartitionCut>> = BTreeMap::new();
    for (&(topic, index), &end) in ends {
        let marked = base.get(&topic).and_then(|it| it.get(&index)).copied().unwrap_or_default();
        let stable = marked.transactional.then_some(marked.stable);
        topics
            .entry(topic)
            .or_default()
            .insert(index, PartitionCut { start: marked.start, stable, end });
    }
    topics
}

#[cfg(test)]
mod tests;
