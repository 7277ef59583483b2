//! The explanations in a rebalance plan: its goals, the reason for each partition move, and the
//! problems that no move can solve.

use std::fmt;

use keld_types::{BrokerId, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::text_formatting::{human_bytes, plural};

/// The purpose of a partition move. The variants are ordered from most to least important.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// Spread a partition's replicas over racks.
    Racks,
    /// Rebuild a replica that was lost with a dead broker or a failed disk.
    LostReplica,
    /// Move all replicas off a broker that is being drained.
    Drain,
    /// Lead a partition from the rack that its topic's `keld.leader.rack` names.
    LeaderRack,
    /// Even out disk use.
    Disk,
    /// Even out the number of leaders.
    Leaders,
    /// Even out the produce traffic, in bytes per second, that each broker receives as a leader.
    Traffic,
    /// Even out the number of replicas per broker, by moving only small replicas.
    Replicas,
    /// Change a topic's replication factor.
    ReplicationFactor,
    /// The reason for the partition move is unknown, because the move was started earlier and its
    /// reason was not recorded.
    #[serde(other)]
    Unknown,
}

impl Goal {
    /// The goal's name in tables, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Racks => "racks",
            Self::LostReplica => "lost_replica",
            Self::Drain => "drain",
            Self::LeaderRack => "leader_rack",
            Self::Disk => "disk",
            Self::Leaders => "leaders",
            Self::Traffic => "traffic",
            Self::Replicas => "replicas",
            Self::ReplicationFactor => "replication_factor",
            Self::Unknown => "unknown",
        }
    }
}

/// Why a plan changes a partition. Its `Display` form is the explanation for the user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "`Display` explains each variant and its fields")]
pub enum Reason {
    SharedRack {
        from: BrokerId,
        to: BrokerId,
    },
    Dead(BrokerId),
    FailedDisk(BrokerId),
    Drained(BrokerId),
    LeaderRack(BrokerId),
    /// The move reduces the load difference between the brokers `from` and `to`. `before` and
    /// `after` are that difference, in the unit of `goal`.
    Gap {
        goal: Goal,
        from: BrokerId,
        to: BrokerId,
        before: u64,
        after: u64,
    },
    /// The move is one of several that together shift load from broker `from` to broker `to`,
    /// either through other brokers or by swapping partitions.
    Exchange {
        goal: Goal,
        from: BrokerId,
        to: BrokerId,
    },
    ReplicationFactor {
        from: usize,
        to: usize,
    },
    InProgress,
}

impl Reason {
    /// Combines the reasons for two replica moves, from broker A to B and from B to C, into one
    /// reason for a move from A to C. Returns `None` unless they connect like that and serve the
    /// same goal.
    pub(super) fn merged(self, next: Self) -> Option<Self> {
        let ends = |reason| match reason {
            Self::Gap { goal, from, to, .. } | Self::Exchange { goal, from, to } => {
                Some((goal, from, to))
            }
            _ => None,
        };
        match (ends(self)?, ends(next)?) {
            ((goal, ..), (other, ..)) if goal != other || goal == Goal::Leaders => None,
            ((goal, from, via), (_, through, to)) | ((goal, via, to), (_, from, through))
                if via == through && from != to =>
            {
                Some(Self::Exchange { goal, from, to })
            }
            _ => None,
        }
    }

    /// The goal that this reason serves.
    pub fn goal(self) -> Goal {
        match self {
            Self::SharedRack { .. } => Goal::Racks,
            Self::Dead(_) | Self::FailedDisk(_) => Goal::LostReplica,
            Self::Drained(_) => Goal::Drain,
            Self::LeaderRack(_) => Goal::LeaderRack,
            Self::Gap { goal, .. } | Self::Exchange { goal, .. } => goal,
            Self::ReplicationFactor { .. } => Goal::ReplicationFactor,
            Self::InProgress => Goal::Unknown,
        }
    }
}

/// Names the quantity that a balancing goal evens out.
fn quantity(goal: Goal) -> &'static str {
    match goal {
        Goal::Disk => "disk use",
        other => other.name(),
    }
}

fn amount(goal: Goal, value: u64) -> String {
    match goal {
        Goal::Disk => human_bytes(value),
        Goal::Traffic => format!("{}/s", human_bytes(value)),
        _ => value.to_string(),
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::SharedRack { from, to } => write!(
                f,
                "broker {from} shares its rack with another replica, and broker {to} adds a rack"
            ),
            Self::Dead(broker) => write!(f, "rebuilds the replica of dead broker {broker}"),
            Self::FailedDisk(broker) => {
                write!(f, "rebuilds the replica on a failed disk of broker {broker}")
            }
            Self::Drained(broker) => write!(f, "drains broker {broker}"),
            Self::LeaderRack(broker) => {
                write!(f, "broker {broker} is in the rack that `keld.leader.rack` names")
            }
            Self::Gap { goal, from, to, before, after } => write!(
                f,
                "narrows the gap in {} between brokers {from} and {to} from {} to {}",
                quantity(goal),
                amount(goal, before),
                amount(goal, after)
            ),
            Self::Exchange { goal, from, to } => write!(
                f,
                "is part of an exchange that shifts {} from broker {from} to broker {to}",
                quantity(goal)
            ),
            Self::ReplicationFactor { from, to } => {
                write!(f, "changes the replication factor from {from} to {to}")
            }
            Self::InProgress => f.write_str("was already in progress"),
        }
    }
}

/// A balancing goal that the rebalance plan cannot reach, with the cause and a remedy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Obstacle {
    /// The balancing goal, such as even disk use, that the rebalance plan cannot achieve.
    pub goal: Goal,
    /// A description of the problem that the rebalance plan leaves unsolved, and of its cause.
    pub message: String,
    /// The suggested fix with which an operator can make the balancing goal reachable.
    pub remedy: String,
}

/// The most and the least loaded broker for a balancing goal, each with its load in that goal's
/// unit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extremes {
    pub(super) goal: Goal,
    pub(super) highest: (BrokerId, u64),
    pub(super) lowest: (BrokerId, u64),
}

/// The reason why no partition move can reduce the load difference between two brokers.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause<'a> {
    Racks,
    /// Every partition that could move is too large to reduce the imbalance. Holds the largest one.
    LargePartition(&'a TopicPartition),
    NoGain,
}

impl Obstacle {
    pub(super) fn uneven(Extremes { goal, highest, lowest }: Extremes, cause: Cause<'_>) -> Self {
        let (cause, remedy) = match cause {
            Cause::Racks => (
                "a move between them would put two replicas in one rack".to_owned(),
                "give every rack the same number of brokers".to_owned(),
            ),
            Cause::LargePartition(name) => (
                format!("moving a partition as large as {name} would cost more than it gains"),
                match can_grow(name.topic.as_str()) {
                    true => {
                        format!("add partitions to topic {} with `keld topic grow`", name.topic)
                    }
                    false => "raise `keld.balancer.tolerance.percent`".to_owned(),
                },
            ),
            Cause::NoGain => (
                "no move would gain more than it costs".to_owned(),
                "add partitions, or raise `keld.balancer.tolerance.percent`".to_owned(),
            ),
        };
        let message = format!(
            "cannot even out {}: broker {} has {} and broker {} has {}, but {cause}",
            quantity(goal),
            highest.0,
            amount(goal, highest.1),
            lowest.0,
            amount(goal, lowest.1)
        );
        Self { goal, message, remedy }
    }

    /// Creates the obstacle which reports that the replicas of `partitions` cannot be moved off the
    /// `broker`, which they must leave for `reason`.
    pub(super) fn stranded(
        reason: Reason,
        broker: BrokerId,
        partitions: &[&TopicPartition],
    ) -> Self {
        let (place, repair) = match reason {
            Reason::FailedDisk(_) => ("on a failed disk of", "repair the disk, "),
            Reason::Drained(_) => ("of drained", ""),
            _ => ("of dead", ""),
        };
        let example = partitions.first().map(|name| format!(", such as {name},"));
        Self {
            goal: reason.goal(),
            message: format!(
                "{} {place} broker {broker}{} cannot move: no other broker can take them, or they have no leader to copy from",
                plural(partitions.len(), "replica"),
                example.unwrap_or_default()
            ),
            remedy: format!(
                "{repair}start or add a broker, free disk space, or lower the replication factor with `keld topic set-replication-factor`"
            ),
        }
    }
}

/// A partition that alone receives more than a broker's even share of the traffic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HotPartition {
    /// The partition's topic.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The rate at which producers write to the partition.
    pub bytes_per_second: u64,
    /// The partition's share of all traffic, in percent.
    pub percent: u64,
}

impl HotPartition {
    /// Describes the partition, and why it stays in place.
    pub fn message(&self) -> String {
        format!(
            "partition {}-{} is hot: it receives {}/s, {}% of all traffic, and would overload any broker that it moved to",
            self.topic,
            self.partition,
            human_bytes(self.bytes_per_second),
            self.percent
        )
    }

    /// Suggests how to spread the partition's traffic.
    pub fn remedy(&self) -> String {
        let or_grow = if can_grow(&self.topic) { ", or add partitions" } else { "" };
        format!("look for a dominant key with `keld why {}`{or_grow}", self.topic)
    }
}

/// Whether more partitions are safe advice. The owner of an internal topic finds its state by the
/// partition count, and such topics start with an underscore.
fn can_grow(topic: &str) -> bool {
    !topic.starts_with('_')
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::{PartitionIndex, TopicName};

    #[test]
    fn more_partitions_are_not_advised_for_internal_topics() {
        for (topic, is_advised) in [("orders", true), ("__transaction_state", false)] {
            let load = (BrokerId::new(1), 0);
            let extremes = Extremes { goal: Goal::Disk, highest: load, lowest: load };
            let name = TopicPartition::new(TopicName::new(topic), PartitionIndex::new(0));
            let obstacle = Obstacle::uneven(extremes, Cause::LargePartition(&name));
            assert_eq!(obstacle.remedy.contains("topic grow"), is_advised, "{obstacle:?}");
        }
    }
}
