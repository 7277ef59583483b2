//! The description of one planned partition reassignment, for reports.

use keld_types::BrokerId;
use serde::{Deserialize, Serialize};

use super::placement_plan::{Goal, Move};

/// The planned reassignment of one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlannedChange {
    /// The topic of the partition to reassign.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The broker IDs of the partition's replicas before the reassignment.
    pub from: Vec<i32>,
    /// The broker IDs of the partition's replicas after the reassignment, with the preferred leader
    /// first.
    pub to: Vec<i32>,
    /// The number of bytes that reassigning this partition copies between brokers.
    pub bytes: u64,
    /// The most important reason for the reassignment, such as draining a broker or evening out
    /// disk use.
    pub goal: Goal,
    /// The explanation of the reassignment.
    pub reason: String,
}

impl PlannedChange {
    /// Describes a planned move.
    pub fn of(change: &Move) -> Self {
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
        let mut reasons: Vec<String> = change.reasons.iter().map(ToString::to_string).collect();
        reasons.dedup();
        Self {
            topic: change.partition.topic.to_string(),
            partition: change.partition.partition.get(),
            from: ids(&change.from),
            to: ids(&change.to),
            bytes: change.bytes_copied(),
            goal: change.goal(),
            reason: reasons.join("; "),
        }
    }

    /// Returns the number of replicas that this reassignment creates on other brokers. It is 0 if
    /// only the order of the replicas changes.
    pub fn copies(&self) -> usize {
        self.to.iter().filter(|id| !self.from.contains(id)).count()
    }
}
