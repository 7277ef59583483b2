//! Decides when the rounds that a sweep has listed are no longer needed (invariant O5 of
//! `docs/design/object-topics.md`).

use crate::stored_id::{Id, PartitionKey};
use keld_types::InjectedBug;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The partitions for which a broker is asked.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EndsQuery {
    /// Whether all tiered and copied partitions are meant, and not only the object partitions.
    pub is_for_all: bool,
    /// Whether their leaders should store their records now.
    pub flush: bool,
    /// Further topics, whose records are always stored now.
    #[serde(default)]
    pub flushed: BTreeSet<Id>,
}

/// One broker's response to an [`EndsQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EndsReport {
    /// The partitions that it leads.
    pub partitions: Vec<PartitionEnds>,
    /// Grows whenever the broker's process begins or ends a round.
    pub rounds: u64,
}

/// A leader's offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionEnds {
    /// The topic ID and the partition index.
    pub partition: PartitionKey,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The log start offset.
    pub log_start: i64,
    /// The last stable offset.
    pub last_stable: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The log end offset.
    pub log_end: i64,
    /// The offset up to which segments or the copy have the records. 0 if unknown.
    pub stored: i64,
}

/// The reason why a sweep still waits for a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SweepObstacle {
    /// Its current leader has not responded.
    NoLeader,
    /// Its records are not committed.
    Uncommitted,
    /// A transaction is open at this offset.
    OpenTransaction(i64),
    /// Its records are not uploaded yet.
    Upload,
}

/// The log ends that segments, copies or log starts must reach.
#[derive(Debug)]
pub struct SweepTargets {
    waiting: BTreeMap<PartitionKey, Target>,
    /// The partitions whose log start has passed records that are only in rounds, with that offset.
    trimmed: BTreeMap<PartitionKey, i64>,
}

#[derive(Clone, Copy, Debug)]
struct Target {
    /// Reports of earlier leaders do not count, because later ones may have written listed rounds.
    leader_epoch: i32,
    /// `i64::MAX` until a leader has responded.
    end: i64,
    obstacle: SweepObstacle,
}

impl SweepTargets {
    /// `partitions` have the leader epochs of metadata that is as new as every listed round's.
    pub fn new(partitions: impl IntoIterator<Item = (PartitionKey, i32)>) -> Self {
        let target = |leader_epoch| Target {
            leader_epoch,
            end: i64::MAX,
            obstacle: SweepObstacle::NoLeader,
        };
        let waiting = partitions.into_iter().map(|(key, epoch)| (key, target(epoch))).collect();
        Self { waiting, trimmed: BTreeMap::new() }
    }

    /// Takes all responses to one query, which began after the listing.
    pub fn observe<'a>(&mut self, reports: impl IntoIterator<Item = &'a PartitionEnds>) {
        for target in self.waiting.values_mut() {
            target.obstacle = SweepObstacle::NoLeader;
        }

        for ends in reports {
            let target = self.waiting.get_mut(&ends.partition);
            let Some(target) = target.filter(|it| it.leader_epoch <= ends.leader_epoch) else {
                continue;
            };
            let end = match InjectedBug::SweepUsesHighWatermarks.is_injected() {
                true => ends.high_watermark,
                false => ends.log_end,
            };
            // A truncation lowers the end.
            (target.leader_epoch, target.end) = (ends.leader_epoch, target.end.min(end));
            target.obstacle = if ends.high_watermark < target.end {
                SweepObstacle::Uncommitted
            } else if ends.last_stable < target.end {
                SweepObstacle::OpenTransaction(ends.last_stable)
            } else {
                SweepObstacle::Upload
            };

            if ends.stored < ends.log_start {
                self.trimmed.insert(ends.partition, ends.log_start);
            }
            if ends.stored.max(ends.log_start) >= target.end {
                self.waiting.remove(&ends.partition);
            }
        }
    }

    /// Stops waiting for the partitions that are deleted, or need their rounds no longer.
    pub fn retain(&mut self, is_needed: impl Fn(PartitionKey) -> bool) {
        self.waiting.retain(|key, _| is_needed(*key));
    }

    /// The topics that the sweep still waits for.
    pub fn topics(&self) -> BTreeSet<Id> {
        self.waiting.keys().map(|(topic, _)| *topic).collect()
    }

    /// The partition with the most serious obstacle, or `None` if the rounds may be deleted.
    pub fn obstacle(&self) -> Option<(PartitionKey, SweepObstacle)> {
        let all = self.waiting.iter().map(|(key, target)| (*key, target.obstacle));
        all.min_by_key(|(_, obstacle)| *obstacle == SweepObstacle::Upload)
    }

    /// Takes the partitions that were found trimmed beyond their segments or their copy, each with its
    /// log start offset.
    pub fn take_trimmed(&mut self) -> BTreeMap<PartitionKey, i64> {
        std::mem::take(&mut self.trimmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::Uuid;

    const KEY: PartitionKey = (Id(Uuid::from_bytes([1; 16])), 0);

    fn ends(leader_epoch: i32, log_end: i64, stored: i64) -> PartitionEnds {
        PartitionEnds {
            partition: KEY,
            leader_epoch,
            log_start: 0,
            last_stable: 10,
            high_watermark: 10,
            log_end,
            stored,
        }
    }

    fn after(targets: &mut SweepTargets, ends: PartitionEnds) -> Option<SweepObstacle> {
        targets.observe([&ends]);
        targets.obstacle().map(|(_, obstacle)| obstacle)
    }

    #[test]
    fn a_sweep_waits_for_the_log_end_of_the_current_leader() {
        let mut targets = SweepTargets::new([(KEY, 3)]);
        assert_eq!(after(&mut targets, ends(2, 10, 10)), Some(SweepObstacle::NoLeader));
        assert_eq!(after(&mut targets, ends(3, 15, 10)), Some(SweepObstacle::Uncommitted));
        assert_eq!(after(&mut targets, ends(3, 99, 15)), None);
    }

    #[test]
    fn a_truncation_lowers_the_end() {
        let mut targets = SweepTargets::new([(KEY, 3)]);
        assert_eq!(after(&mut targets, ends(3, 15, 0)), Some(SweepObstacle::Uncommitted));
        assert_eq!(after(&mut targets, ends(4, 10, 0)), Some(SweepObstacle::Upload));
        let open = PartitionEnds { last_stable: 4, ..ends(4, 20, 0) };
        assert_eq!(after(&mut targets, open), Some(SweepObstacle::OpenTransaction(4)));
        assert_eq!(after(&mut targets, ends(4, 20, 10)), None);
    }

    #[test]
    fn a_trim_ends_the_wait_and_is_reported() {
        let mut targets = SweepTargets::new([(KEY, 0)]);
        assert_eq!(after(&mut targets, PartitionEnds { log_start: 10, ..ends(0, 10, 4) }), None);
        assert_eq!(targets.take_trimmed(), [(KEY, 10)].into());
    }
}
