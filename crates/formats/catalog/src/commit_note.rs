//! Commit notes, and the cut of a restore that has them (`docs/design/object-topics.md`).
//!
//! A transaction on object partitions gets a note in the store before any of its markers is written.
//! A restore can therefore keep all records of those partitions, and finish the open transactions
//! that a note names. That fails for a partition that shares a transaction with one whose records
//! are not all stored. Such a partition is *tied*, and is cut like any other.

use crate::offset_checkpoint::{GroupOffsets, Mark};
use crate::restore_end_offsets::{Cut, Limit, Noted, cut_with};
use crate::stored_id::PartitionKey;
use keld_types::InjectedBug;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A coordinator's decision to commit one transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CommitNote {
    /// The object partitions in which the transaction was still open.
    pub open: Vec<OpenTransaction>,
    /// Its other object partitions, which had its marker already or none of its records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed: Vec<PartitionKey>,
    /// The offsets that it commits for consumer groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupOffsets>,
    /// Its partitions of other kinds of topics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<PartitionKey>,
}

/// A transaction's part in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OpenTransaction {
    /// The topic ID and the partition index.
    pub partition: PartitionKey,
    /// The producer. Its epoch does not tell the transactions of an older client apart.
    pub producer_id: i64,
    /// From the transaction's first record to a high watermark from before its marker.
    pub offsets: Range<i64>,
}

/// The result of [`cut_with_notes`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotedCut {
    /// The end offsets and the groups' offsets.
    pub cut: Cut,
    /// The transactions to commit where they are open at those ends.
    pub commits: Vec<OpenTransaction>,
}

impl CommitNote {
    /// All partitions of the transaction, except those of `__consumer_offsets`.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        let rest = self.closed.iter().chain(&self.others).copied();
        self.open.iter().map(|it| it.partition).chain(rest)
    }

    /// Whether the transaction has partitions outside `complete`, but the `usual` cut has all that it
    /// wrote to them. The marks then have all of it, as if the note were swept.
    fn is_within(&self, usual: &Cut, marks: &[Mark], complete: &BTreeSet<PartitionKey>) -> bool {
        let others = Vec::from_iter(self.partitions().filter(|key| !complete.contains(key)));
        let is_reached = |mark: &&Mark| {
            others.iter().all(|key| {
                let ends = usual.ends.get(key).map(|end| (end, mark.partition(*key)));
                ends.is_none_or(|(end, marked)| marked.is_some_and(|it| *end >= it.end))
            })
        };
        // The mark after the one that precedes has its groups' offsets.
        let settled = marks.iter().rev().filter(|mark| mark.has_all_commits);
        !others.is_empty() && settled.skip(1).find(is_reached).is_some_and(|it| self.precedes(it))
    }

    /// Whether the commit began before `mark` was taken, so that the marks account for it.
    fn precedes(&self, mark: &Mark) -> bool {
        let has_grown = |open: &OpenTransaction| {
            mark.partition(open.partition).is_some_and(|marked| marked.end > open.offsets.end)
        };
        let is_marked = |noted: &GroupOffsets| {
            let marked = mark.groups.iter().find(|it| it.group == noted.group);
            marked.is_some_and(|marked| marked.position() >= noted.position())
        };
        match self.open.is_empty() {
            true => self.groups.iter().any(is_marked),
            false => self.open.iter().any(has_grown),
        }
    }
}

/// Like [`crate::cut`], but keeps all records of the partitions in `complete`, unless they are tied.
/// Those are the object partitions whose committed records are all within their limits. `notes`
/// must be all that the store had at one moment.
pub fn cut_with_notes(
    limits: &BTreeMap<PartitionKey, Limit>,
    marks: &[Mark],
    complete: &BTreeSet<PartitionKey>,
    notes: &[CommitNote],
) -> NotedCut {
    let settled = marks.iter().rfind(|mark| mark.has_all_commits);
    let (usual, note_count) = (crate::cut(limits, marks), notes.len());
    let notes =
        Vec::from_iter(notes.iter().filter(|note| !note.is_within(&usual, marks, complete)));
    let free = untied(limits, complete, &notes, settled);
    let is_applied = |note: &&CommitNote| {
        note.partitions().all(|key| free.contains(&key) || !limits.contains_key(&key))
    };
    let tied_notes = notes.iter().copied().filter(|note| !is_applied(note));
    let tied_groups = tied_notes.flat_map(|note| &note.groups).map(|it| it.group.as_str());
    let noted = Noted { partitions: &free, tied_groups: Some(tied_groups.collect()) };
    let mut cut = cut_with(limits, marks, &noted);

    // Earlier marks can lower the usual cut, on which the notes that were left out depend.
    cut.needs_earlier_marks |= usual.needs_earlier_marks && notes.len() < note_count;

    // Notes from before the last complete mark may be swept, so they cannot show who is tied there.
    let is_cut_too_far = |key: &PartitionKey| {
        let settled_end = settled.and_then(|mark| mark.partition(*key)).map_or(0, |it| it.end);
        let end = cut.ends[key];
        end < limits[key].end && (free.contains(key) || end < settled_end)
    };
    if free.is_empty() || complete.iter().any(is_cut_too_far) {
        return NotedCut { cut: usual, commits: Vec::new() };
    }

    // Only a producer's last transaction in a partition can be open.
    let mut commits: BTreeMap<(PartitionKey, i64), &OpenTransaction> = BTreeMap::new();
    let is_used = !InjectedBug::RestoreIgnoresNotes.is_injected();
    for note in notes.iter().copied().filter(is_applied).filter(|_| is_used) {
        for open in note.open.iter().filter(|it| free.contains(&it.partition)) {
            let last = commits.entry((open.partition, open.producer_id)).or_insert(open);
            if last.offsets.start < open.offsets.start {
                *last = open;
            }
        }
        note.groups.iter().for_each(|group| add_later_offsets(&mut cut.groups, group));
    }
    NotedCut { cut, commits: commits.into_values().cloned().collect() }
}

/// The partitions in `complete` that no chain of notes ties to any other restored partition.
fn untied(
    limits: &BTreeMap<PartitionKey, Limit>,
    complete: &BTreeSet<PartitionKey>,
    notes: &[&CommitNote],
    settled: Option<&Mark>,
) -> BTreeSet<PartitionKey> {
    let mut free = complete.clone();
    let mut ties: BTreeSet<Vec<PartitionKey>> = BTreeSet::new();
    for note in notes {
        for open in &note.open {
            if limits.get(&open.partition).is_some_and(|limit| limit.end < open.offsets.end) {
                free.remove(&open.partition);
            }
        }
        // A partition that has become an object partition since has no part in this note, so it
        // depends on the marks.
        if !note.others.is_empty() && !settled.is_some_and(|mark| note.precedes(mark)) {
            for key in &note.others {
                free.remove(key);
            }
        }
        ties.insert(note.partitions().filter(|key| limits.contains_key(key)).collect());
    }

    loop {
        let count = free.len();
        for tie in &ties {
            if tie.iter().any(|key| !free.contains(key)) {
                for key in tie {
                    free.remove(key);
                }
            }
        }
        if free.len() == count {
            return free;
        }
    }
}

/// Applies the offsets of `noted` to `groups`, which is ordered by name, unless those are later.
fn add_later_offsets(groups: &mut Vec<GroupOffsets>, noted: &GroupOffsets) {
    let at = groups.binary_search_by(|it| it.group.cmp(&noted.group)).unwrap_or_else(|at| {
        groups.insert(at, GroupOffsets { offsets: Vec::new(), ..noted.clone() });
        at
    });

    let offsets = &mut groups[at].offsets;
    for offset in &noted.offsets {
        let place = (offset.topic, offset.partition);
        match offsets.iter_mut().find(|it| (it.topic, it.partition) == place) {
            Some(known) if known.position >= offset.position => {}
            Some(known) => known.clone_from(offset),
            None => offsets.push(offset.clone()),
        }
    }
}

#[cfg(test)]
mod tests;
