//! The records of an input topic that were deleted before a pipe had read them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How many partitions the description of a gap names.
const NAMED_PARTITIONS_MAX: usize = 3;

/// The newest gap in each partition of one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InputGap {
    /// The ID of the topic.
    pub topic_id: String,
    /// The first missed offset and the offset after the last, by partition.
    pub offsets: BTreeMap<i32, (i64, i64)>,
    /// For the copy of a captured table, its newest snapshot when the gap was found. Any later one
    /// repairs the copy.
    pub snapshot: Option<i64>,
    /// Whether the pipe may have read the records, which only its lost offsets could show.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_uncertain: bool,
}

/// The offsets that a pipe has reached at least. Unlike those of its group, they do not expire.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InputCheckpoint {
    /// The ID of the topic.
    pub topic_id: String,
    /// The offsets by partition. A missing partition is at 0.
    pub offsets: BTreeMap<i32, i64>,
}

/// The checkpoints of one pipe, by topic.
pub type InputCheckpoints = BTreeMap<String, InputCheckpoint>;

impl InputGap {
    /// Adds `found`, unless it is known. A repaired gap so stays repaired if it is found again.
    pub fn add(&mut self, found: &Self) {
        if self.topic_id != found.topic_id {
            return self.clone_from(found);
        }
        for (partition, range) in &found.offsets {
            if self.offsets.get(partition).is_none_or(|(_, end)| *end < range.1) {
                self.offsets.insert(*partition, *range);
                self.snapshot = found.snapshot;
                self.is_uncertain = found.is_uncertain;
            }
        }
    }

    /// Describes the gap in `topic`.
    pub fn describe(&self, topic: &str) -> String {
        let named = self.offsets.iter().take(NAMED_PARTITIONS_MAX);
        let mut ranges: Vec<String> = named
            .map(|(partition, (first, end))| {
                format!("{first} to {} of {topic}-{partition}", end.saturating_sub(1))
            })
            .collect();
        let more = self.offsets.len() - ranges.len();
        ranges.extend((more > 0).then(|| format!("some of {more} more partitions")));
        let ranges = ranges.join(" and ");
        if self.is_uncertain {
            return format!(
                "the pipe's committed offsets have expired or were deleted, and it may not have \
                 read the deleted offsets {ranges}"
            );
        }
        format!("offsets {ranges} were deleted before the pipe read them")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_gap_needs_a_later_snapshot() {
        let mut gap = InputGap::default();
        for (id, end, snapshot, expected) in
            [("a", 5, 0, 0), ("a", 5, 7, 0), ("a", 6, 7, 7), ("b", 2, 9, 9)]
        {
            let offsets = [(0, (0, end))].into();
            gap.add(&InputGap {
                topic_id: id.to_owned(),
                offsets,
                snapshot: Some(snapshot),
                is_uncertain: false,
            });
            assert_eq!(gap.snapshot, Some(expected), "{id} {end}");
        }
    }
}
