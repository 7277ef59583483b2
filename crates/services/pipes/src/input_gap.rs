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
    /// How the records were lost.
    #[serde(skip_serializing_if = "GapCause::is_deletion")]
    pub cause: GapCause,
}

/// How a pipe has lost records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GapCause {
    /// Retention, a trim or an erasure has deleted them.
    #[default]
    Deletion,
    /// Compaction removes the tombstones among them.
    Compaction,
    /// The topic was recreated, and the earlier one may have had unread records.
    RecreatedUnread,
    /// The topic was recreated, and the target still has the earlier one's keys.
    RecreatedKeyed,
    /// The former primary has written them to the destination, and a failover has lost them. The
    /// pipe continues.
    Surplus,
}

/// The first offsets of one topic that a pipe needs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InputStart {
    /// The ID of the topic.
    pub topic_id: String,
    /// The offsets by partition. A missing partition is at 0.
    pub offsets: BTreeMap<i32, i64>,
}

/// The starts of one pipe, by topic.
pub type InputStarts = BTreeMap<String, InputStart>;

impl GapCause {
    fn is_deletion(&self) -> bool {
        *self == Self::Deletion
    }

    fn is_recreation(self) -> bool {
        matches!(self, Self::RecreatedUnread | Self::RecreatedKeyed)
    }
}

impl InputGap {
    /// Adds `found`, unless it is known. A repaired gap so stays repaired if it is found again.
    pub fn add(&mut self, found: &Self) {
        let is_surplus = |gap: &Self| gap.cause == GapCause::Surplus;
        if self.topic_id != found.topic_id || is_surplus(self) && !is_surplus(found) {
            return self.clone_from(found);
        }
        // A surplus must not let the pipe pass another gap.
        if is_surplus(found) && !is_surplus(self) {
            return;
        }
        if found.cause.is_recreation() {
            self.cause = found.cause;
        }
        for (partition, range) in &found.offsets {
            if self.offsets.get(partition).is_none_or(|(_, end)| *end < range.1) {
                self.offsets.insert(*partition, *range);
                self.snapshot = found.snapshot;
                if !self.cause.is_recreation() {
                    self.cause = found.cause;
                }
            }
        }
    }

    /// Whether a pipe at `position` in `partition` has yet to pass the gap.
    pub fn is_ahead_of(&self, partition: i32, position: i64) -> bool {
        let is_before = self.offsets.get(&partition).is_some_and(|(_, end)| position < *end);
        self.cause.is_recreation() || is_before && self.cause != GapCause::Surplus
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
        match self.cause {
            GapCause::Deletion => {
                format!("offsets {ranges} were deleted before the pipe read them")
            }
            GapCause::Compaction => {
                format!("compaction removes unread tombstones among offsets {ranges}")
            }
            GapCause::RecreatedUnread => {
                format!(
                    "topic {topic} was recreated, and the pipe may not have read all of the old one"
                )
            }
            GapCause::RecreatedKeyed => {
                format!("topic {topic} was recreated, and the target still has the old one's keys")
            }
            GapCause::Surplus => format!(
                "the pipe continues, but its destination keeps the former primary's offsets {ranges}, \
                 which the failover has lost"
            ),
        }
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
                cause: GapCause::Deletion,
            });
            assert_eq!(gap.snapshot, Some(expected), "{id} {end}");
        }
    }
}
