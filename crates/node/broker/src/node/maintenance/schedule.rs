//! Schedules which partitions the maintenance task visits next, and for which checks.
//!
//! Invariants: a changed partition is visited in the next round and at the next check of each kind.
//! An unchanged one is visited at the time that its last visit returned. No other partition is
//! visited, so the cost of a round is proportional to the work due.

use keld_types::TopicIdPartition;
use std::collections::{BTreeMap, BTreeSet};

/// Selects the periodic maintenance checks to run on a partition. Each check has its own interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Checks {
    /// Whether log maintenance should record the partition's offsets for the checkpoint files, and
    /// close the files of an idle log.
    pub(crate) checkpoint: bool,
    /// Whether to apply retention, which deletes old segments.
    pub(crate) retention: bool,
    /// Whether log maintenance should expire the state of the partition's idle producers.
    pub(crate) expiry: bool,
}

/// When one kind of maintenance is next due for a partition, provided that the partition does not
/// change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NextDue {
    Never,
    /// The partition is due at the next run of this kind of log maintenance, such as retention.
    Soon,
    /// This kind of log maintenance must process the partition on its first run at or after this
    /// wall-clock time, in milliseconds.
    At(i64),
}

/// When each kind of maintenance is next due for a partition that was just processed. The times of
/// checks that did not run are ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DueTimes {
    /// When the partition's log next needs a flush, or has obsolete files to remove. Every
    /// maintenance round checks this time.
    pub(crate) chore: NextDue,
    pub(crate) checkpoint: NextDue,
    pub(crate) retention: NextDue,
    pub(crate) expiry: NextDue,
}

/// The maintenance schedule of all partitions.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    chores: DueQueue,
    checkpoint: DueQueue,
    retention: DueQueue,
    expiry: DueQueue,
}

/// The partitions that are waiting for one kind of maintenance, such as retention.
#[derive(Debug, Default)]
struct DueQueue {
    soon: BTreeSet<TopicIdPartition>,
    /// The partitions with a due time in wall-clock milliseconds, earliest first. `times` indexes
    /// the same entries by partition.
    order: BTreeSet<(i64, TopicIdPartition)>,
    times: BTreeMap<TopicIdPartition, i64>,
}

impl From<Option<i64>> for NextDue {
    fn from(due_ms: Option<i64>) -> Self {
        due_ms.map_or(Self::Never, Self::At)
    }
}

impl Schedule {
    /// Removes and returns the partitions that are due in this round of log maintenance, each with
    /// the checks to run on it. Each partition must be passed to [`settle`](Self::settle) or
    /// [`forget`](Self::forget) afterwards.
    pub(crate) fn round(
        &mut self,
        touched: Vec<TopicIdPartition>,
        due: Checks,
        now_ms: i64,
    ) -> BTreeMap<TopicIdPartition, Checks> {
        for partition in touched {
            for line in self.lines() {
                line.soon.insert(partition);
            }
        }
        let mut looks: BTreeMap<TopicIdPartition, Checks> = BTreeMap::new();
        for partition in self.chores.take(now_ms) {
            looks.entry(partition).or_default();
        }
        if due.checkpoint {
            for partition in self.checkpoint.take(now_ms) {
                looks.entry(partition).or_default().checkpoint = true;
            }
        }
        if due.retention {
            for partition in self.retention.take(now_ms) {
                looks.entry(partition).or_default().retention = true;
            }
        }
        if due.expiry {
            for partition in self.expiry.take(now_ms) {
                looks.entry(partition).or_default().expiry = true;
            }
        }
        looks
    }

    /// Whether no partition is scheduled for a flush or a removal of files at `now_ms`.
    pub(crate) fn is_idle(&self, now_ms: i64) -> bool {
        self.chores.soon.is_empty()
            && self.chores.order.first().is_none_or(|(due_ms, _)| *due_ms > now_ms)
    }

    /// Schedules a partition's next maintenance after the checks in `made` have run on it.
    pub(crate) fn settle(
        &mut self,
        partition: TopicIdPartition,
        made: Checks,
        due_times: DueTimes,
    ) {
        self.chores.put(partition, due_times.chore);
        if made.checkpoint {
            self.checkpoint.put(partition, due_times.checkpoint);
        }
        if made.retention {
            self.retention.put(partition, due_times.retention);
        }
        if made.expiry {
            self.expiry.put(partition, due_times.expiry);
        }
    }

    /// Unschedules a partition that was removed or has no log, until it next changes.
    pub(crate) fn forget(&mut self, partition: TopicIdPartition) {
        for line in self.lines() {
            line.soon.remove(&partition);
            line.put(partition, NextDue::Never);
        }
    }

    fn lines(&mut self) -> [&mut DueQueue; 4] {
        [&mut self.chores, &mut self.checkpoint, &mut self.retention, &mut self.expiry]
    }
}

impl DueQueue {
    /// Removes and returns the partitions that are due for this kind of log maintenance at
    /// `now_ms`.
    fn take(&mut self, now_ms: i64) -> BTreeSet<TopicIdPartition> {
        let mut due = std::mem::take(&mut self.soon);
        while let Some((due_ms, partition)) = self.order.first().copied()
            && due_ms <= now_ms
        {
            self.order.pop_first();
            self.times.remove(&partition);
            due.insert(partition);
        }
        due
    }

    fn put(&mut self, partition: TopicIdPartition, next: NextDue) {
        if let Some(known) = self.times.remove(&partition) {
            self.order.remove(&(known, partition));
        }
        match next {
            NextDue::Never => {}
            NextDue::Soon => {
                self.soon.insert(partition);
            }
            NextDue::At(due_ms) => {
                self.times.insert(partition, due_ms);
                self.order.insert((due_ms, partition));
            }
        }
    }
}

#[cfg(test)]
mod tests;
