//! Chooses the end offsets of a restore so that no transaction is restored in part.
//!
//! A transaction is restored in a partition if its commit marker lies below the partition's end
//! offset. A transaction that is open at the end offset is aborted. So the end offsets are lowered
//! until each committed transaction has all of its markers below them, or none. Lowering an end
//! offset can exclude further markers, so this repeats.
//!
//! The catalog's marks (periodic offset checkpoints) list the committed transactions. Some are not
//! listed: those after a coordinator failover, and those after the last mark. They are treated as
//! one large transaction, which spans the offsets between the surrounding marks that list all
//! commits.

use crate::offset_checkpoint::{CommittedOffset, GroupOffsets, Mark};
use crate::stored_id::PartitionKey;
use std::collections::{BTreeMap, BTreeSet};

/// The bounds for restoring one partition from the object store, before its end offset is lowered
/// to keep multi-partition transactions whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Limit {
    /// The highest end offset up to which the partition can be restored.
    pub end: i64,
    /// If this partition was itself created by an earlier restore, that restore's end offset. All
    /// transactions below this offset are known to be whole.
    pub restored_end: i64,
    /// Whether the partition may have transactions that are newer than the catalog's last mark
    /// (offset checkpoint).
    pub transactional: bool,
}

/// The end offsets and group offsets at which a restore splits no transaction, as computed by
/// [`cut`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cut {
    /// The exclusive offset up to which each partition is restored.
    pub ends: BTreeMap<PartitionKey, i64>,
    /// The consumer groups' committed offsets to restore. Offsets committed by a transaction that
    /// the restore leaves out are rolled back.
    pub groups: Vec<GroupOffsets>,
    /// Whether older marks (offset checkpoints) than those passed to `cut` could lower the restored
    /// offsets. If the catalog has older marks, call `cut` again with them.
    pub needs_earlier_marks: bool,
}

/// The transaction commit markers that a restore must include either all or none of. They belong to
/// one transaction, or to all transactions of a period for which the individual commits were not
/// recorded.
struct Unit {
    /// The offset range in which the transactions' commit markers may lie in each partition, as
    /// `(partition, start, exclusive end)`.
    markers: Vec<(PartitionKey, i64, i64)>,
    /// The number of offset checkpoints taken before this transaction, or group of transactions,
    /// committed. If a restore leaves the transactions out, it takes the group offsets from the
    /// last of those checkpoints.
    marks_before: usize,
    /// The partitions of `__consumer_offsets` in which these transactions committed group offsets.
    /// `None` means every partition that has transactional producers.
    group_shards: Option<Vec<i32>>,
}

/// The partitions and groups whose transactions commit notes keep whole.
#[derive(Debug)]
pub(crate) struct Noted<'a> {
    pub(crate) partitions: &'a BTreeSet<PartitionKey>,
    /// The groups that are rewound although their commits were noted. `None` means all.
    pub(crate) tied_groups: Option<BTreeSet<&'a str>>,
}

/// Computes the highest end offsets for a restore, within `limits`, that split no transaction.
/// `marks` are the catalog's offset checkpoints, consecutive and oldest first. Partitions that
/// `limits` lacks are not restored and are ignored.
pub fn cut(limits: &BTreeMap<PartitionKey, Limit>, marks: &[Mark]) -> Cut {
    cut_with(limits, marks, &Noted { partitions: &BTreeSet::new(), tied_groups: None })
}

/// Like [`cut`], but the commits that the marks lack do not shorten or rewind what is `noted`.
pub(crate) fn cut_with(
    limits: &BTreeMap<PartitionKey, Limit>,
    marks: &[Mark],
    noted: &Noted<'_>,
) -> Cut {
    let mut ends: BTreeMap<_, _> = limits.iter().map(|(key, limit)| (*key, limit.end)).collect();
    // A single partition cannot have part of a transaction.
    let mut included =
        if limits.len() > 1 { unknown_units(limits, marks, noted) } else { Vec::new() };
    included.extend(commit_units(limits, marks));
    // Exclusions spread backwards in time, so this order needs few passes.
    included.reverse();
    let mut excluded = Vec::new();
    loop {
        let count = excluded.len();
        excluded.extend(included.extract_if(.., |unit| {
            if unit.markers.iter().all(|(key, _, after)| ends[key] >= *after) {
                return false;
            }
            for (key, first, _) in &unit.markers {
                ends.entry(*key).and_modify(|end| *end = (*end).min(*first));
            }
            true
        }));
        if excluded.len() == count {
            break;
        }
    }
    let is_covered = |oldest: &Mark| {
        let mut marked = ends.iter().filter_map(|(key, end)| Some((oldest.partition(*key)?, end)));
        marked.all(|(marked, end)| !marked.transactional || *end >= marked.end)
    };
    let needs_earlier_marks = excluded.iter().any(|unit| unit.marks_before == 0)
        || marks.first().is_none_or(|oldest| !oldest.has_all_commits || !is_covered(oldest));
    Cut { groups: groups(marks, &excluded, noted), ends, needs_earlier_marks }
}

fn commit_units<'a>(
    limits: &'a BTreeMap<PartitionKey, Limit>,
    marks: &'a [Mark],
) -> impl Iterator<Item = Unit> + 'a {
    let commits = marks.iter().enumerate();
    let commits = commits.flat_map(|(index, mark)| mark.commits.iter().map(move |it| (index, it)));
    commits.map(|(marks_before, commit)| {
        let markers = commit.markers.iter();
        let markers = markers.map(|&(topic, index, at)| ((topic, index), at, at.saturating_add(1)));
        Unit {
            markers: markers.filter(|(key, ..)| limits.contains_key(key)).collect(),
            marks_before,
            group_shards: Some(commit.group_shards.clone()),
        }
    })
}

/// Returns one group of commit markers, to be restored entirely or not at all, for each period
/// whose individual transactions were not recorded. Such a period is a run of offset checkpoints
/// (`marks`) with incomplete commit lists, or the time after the last checkpoint.
fn unknown_units(
    limits: &BTreeMap<PartitionKey, Limit>,
    marks: &[Mark],
    noted: &Noted<'_>,
) -> Vec<Unit> {
    let unit = |first: usize, closing: Option<usize>| {
        let before = first.checked_sub(1).map(|index| &marks[index]);
        let during = &marks[first.saturating_sub(1)..closing.map_or(marks.len(), |it| it + 1)];
        let markers = limits.iter().filter_map(|(key, limit)| {
            let end = |mark: &Mark| mark.partition(*key).map_or(0, |it| it.end);
            let from = before.map_or(0, end).max(limit.restored_end);
            let after = closing.map_or(i64::MAX, |index| end(&marks[index]));
            let transactional = (closing.is_none() && limit.transactional)
                || during
                    .iter()
                    .any(|mark| mark.partition(*key).is_some_and(|it| it.transactional));
            let had_notes = |mark: &Mark| {
                mark.object_topics.contains(&key.0)
                    || mark.partition(*key).is_none_or(|it| it.end == 0)
            };
            let is_noted = noted.partitions.contains(key) && during.iter().all(had_notes);
            (transactional && !is_noted && from < after).then_some((*key, from, after))
        });
        Unit { markers: markers.collect(), marks_before: first, group_shards: None }
    };
    let (mut units, mut first) = (Vec::new(), 0);
    for (index, mark) in marks.iter().enumerate() {
        if mark.has_all_commits {
            units.extend((first < index).then(|| unit(first, Some(index))));
            first = index + 1;
        }
    }
    units.push(unit(first, None));
    units
}

/// Returns the committed group offsets to restore, normally those of the last offset checkpoint in
/// `marks`. `excluded` holds the transactions that the restore leaves out. A group that may have
/// committed offsets in one of them is rewound to the last checkpoint before it, so that the group
/// reprocesses that transaction's input.
fn groups(marks: &[Mark], excluded: &[Unit], noted: &Noted<'_>) -> Vec<GroupOffsets> {
    let rewinds: BTreeSet<(Option<i32>, usize)> = excluded
        .iter()
        .flat_map(|unit| {
            let shards = match &unit.group_shards {
                Some(shards) => shards.iter().copied().map(Some).collect(),
                None => vec![None],
            };
            shards.into_iter().map(|shard| (shard, unit.marks_before))
        })
        .collect();
    let earliest = |shard| rewinds.range((shard, 0)..=(shard, usize::MAX)).next().map(|it| it.1);
    let rewound = |group: &GroupOffsets| {
        let is_free = |tied: &BTreeSet<&str>| !tied.contains(group.group.as_str());
        if group.is_noted && noted.tied_groups.as_ref().is_some_and(is_free) {
            return group.clone();
        }

        let unknown = earliest(None).filter(|_| group.transactional);
        let Some(marks_before) = earliest(Some(group.shard)).into_iter().chain(unknown).min()
        else {
            return group.clone();
        };
        let mut earlier = marks[..marks_before].last().into_iter().flat_map(|mark| &mark.groups);
        let earlier = earlier.find(|it| it.group == group.group).map_or(&[][..], |it| &it.offsets);
        let offsets = group.offsets.iter().map(|now| {
            let same =
                earlier.iter().find(|it| (it.topic, it.partition) == (now.topic, now.partition));
            same.cloned().unwrap_or(CommittedOffset {
                offset: 0,
                metadata: String::new(),
                position: None,
                ..*now
            })
        });
        GroupOffsets { offsets: offsets.collect(), group: group.group.clone(), ..*group }
    };
    marks.last().into_iter().flat_map(|mark| &mark.groups).map(rewound).collect()
}

#[cfg(test)]
mod tests;
