//! Finds the restore point: the latest time up to which the store has everything that a restore
//! brings back.
//!
//! It compares each partition's high watermark at earlier marks with its stored end now. Record
//! timestamps play no part, because producers set them.

use crate::metadata_snapshot::{Storage, TopicEntry};
use crate::offset_checkpoint::{Mark, PartitionMark};
use crate::stored_id::PartitionKey;
use std::collections::BTreeMap;

/// The maximum number of high watermarks that are remembered for one partition. The default roll
/// time takes 60. Beyond it every second one is dropped, which can only make the result earlier.
const PENDING_MAX: usize = 128;

/// Follows the marks that one broker writes, and derives the restore point from them.
#[derive(Debug, Default)]
pub struct RestorePointTracker {
    partitions: BTreeMap<PartitionKey, Backlog>,
    previous_ms: Option<i64>,
}

/// The restore point at one mark.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Coverage {
    /// The time in Unix milliseconds. `None` until the store has the records that a partition had
    /// when the tracker first saw it.
    pub time_ms: Option<i64>,
    /// The partition that is furthest behind, if one has records that are not stored.
    pub limited_by: Option<String>,
}

#[derive(Debug, Default)]
struct Backlog {
    /// The store has every record that the partition had at this time.
    stored_ms: Option<i64>,
    /// The high watermarks that the stored end has not reached, ascending, each with its last time.
    pending: Vec<(i64, i64)>,
}

impl Backlog {
    fn observe(&mut self, marked: &PartitionMark, time_ms: i64) {
        // Higher ones were truncated.
        self.pending.retain(|(end, _)| *end < marked.end);
        if self.pending.len() >= PENDING_MAX {
            self.pending = self.pending.iter().copied().step_by(2).collect();
        }
        self.pending.push((marked.end, time_ms));

        // Records below the log start need no backup.
        let stored_end = marked.stored.max(marked.start);
        let reached = self.pending.partition_point(|(end, _)| *end <= stored_end);
        let latest = self.pending.drain(..reached).next_back();
        self.stored_ms = latest.map(|(_, time_ms)| time_ms).or(self.stored_ms);
    }
}

impl RestorePointTracker {
    /// Takes a stored `mark` whose offsets all brokers reported after `time_ms`.
    pub fn observe(&mut self, topics: &[TopicEntry], mark: &Mark, time_ms: i64) -> Coverage {
        let mut earlier = std::mem::take(&mut self.partitions);
        let mut coverage = Coverage { time_ms: Some(time_ms), limited_by: None };
        for topic in topics {
            for (index, marked) in mark.partitions.get(&topic.id).into_iter().flatten() {
                let key = (topic.id, *index);
                let known = earlier.remove(&key);
                if topic.storage == Storage::Local {
                    // If the topic is tiered later, its records are older than the previous mark.
                    self.partitions.insert(key, Backlog::default());
                    continue;
                }

                let mut backlog =
                    known.unwrap_or(Backlog { stored_ms: self.previous_ms, pending: Vec::new() });
                backlog.observe(marked, time_ms);
                // `None` is less than every time.
                if backlog.stored_ms < coverage.time_ms {
                    let limited_by = Some(format!("{}-{index}", topic.name));
                    coverage = Coverage { time_ms: backlog.stored_ms, limited_by };
                }
                self.partitions.insert(key, backlog);
            }
        }

        self.previous_ms = Some(time_ms);
        coverage
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata_snapshot::Configs;
    use crate::stored_id::Id;
    use keld_types::Uuid;

    /// Observes a topic of one partition with the given high watermark and stored end.
    fn observe(
        tracker: &mut RestorePointTracker,
        storage: Storage,
        (end, stored): (i64, i64),
        time_ms: i64,
    ) -> Option<i64> {
        let topic = TopicEntry {
            is_object: false,
            name: "orders".to_owned(),
            id: Id(Uuid::from_parts(1, 1)),
            partitions: 1,
            replicas: 1,
            storage,
            configs: Configs::new(),
            inherited: Configs::new(),
            erasures: Configs::new(),
            delete_grace_ms: 0,
        };
        let marked = PartitionMark { end, stored, ..PartitionMark::default() };
        let mark =
            Mark { partitions: [(topic.id, [(0, marked)].into())].into(), ..Mark::default() };
        tracker.observe(&[topic], &mark, time_ms).time_ms
    }

    #[test]
    fn the_restore_point_is_the_last_mark_whose_records_are_stored() {
        let mut tracker = RestorePointTracker::default();
        for (offsets, time_ms, expected) in [
            ((10, 5), 100, None),
            ((10, 5), 200, None),
            ((20, 15), 300, Some(200)),
            ((30, 0), 400, Some(200)),
            ((40, 30), 500, Some(400)),
            ((35, 30), 600, Some(400)),
            ((35, 35), 700, Some(700)),
        ] {
            assert_eq!(observe(&mut tracker, Storage::Tiered, offsets, time_ms), expected);
        }
    }

    #[test]
    fn a_new_topic_is_covered_until_its_creation_but_a_newly_tiered_one_is_not() {
        let mut tracker = RestorePointTracker::default();
        tracker.observe(&[], &Mark::default(), 100);
        assert_eq!(observe(&mut tracker, Storage::Copied, (5, 0), 200), Some(100));
        assert_eq!(observe(&mut tracker, Storage::Local, (5, 0), 300), Some(300));
        assert_eq!(observe(&mut tracker, Storage::Tiered, (5, 0), 400), None);
    }

    #[test]
    fn a_long_outage_takes_bounded_memory_and_never_overstates() {
        let mut tracker = RestorePointTracker::default();
        for step in 1..1000 {
            observe(&mut tracker, Storage::Tiered, (step, 0), step);
        }
        assert!(tracker.partitions.values().all(|it| it.pending.len() <= PENDING_MAX));
        let time_ms = observe(&mut tracker, Storage::Tiered, (1000, 900), 1000);
        assert!(time_ms.is_some_and(|it| it <= 900), "{time_ms:?}");
    }
}
