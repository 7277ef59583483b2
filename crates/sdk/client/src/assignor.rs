//! Partition assignors for classic consumer groups.
//!
//! Strategy names and the subscription and assignment encodings match the Java client, so both
//! clients can join the same group.

mod algorithms;
mod protocol;

pub(crate) use protocol::{
    read_assignment, read_subscription, write_assignment, write_subscription,
};

use algorithms::{colocated, failover, range, round_robin, sticky};
use keld_types::{TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A partition assignment strategy (`partition.assignment.strategy`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Assignor {
    /// `range`: each member gets a consecutive range of each topic's partitions.
    Range,
    /// `roundrobin`: all partitions are distributed across the members in turn.
    RoundRobin,
    /// `cooperative-sticky`: a balanced assignment that moves as few partitions as possible. During
    /// a rebalance, members keep consuming the partitions that do not move.
    CooperativeSticky,
    /// `colocated`: partitions with the same index go to the same member, across all topics. Sticky
    /// and cooperative. Keld-specific: every member of the group must support it.
    Colocated,
    /// `failover`: one member gets all partitions, and the others stand by. Keld-specific: every
    /// member of the group must support it.
    Failover,
}

impl Assignor {
    /// Returns the strategy's name in the group protocol.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::CooperativeSticky => "cooperative-sticky",
            Self::Colocated => "colocated",
            Self::Failover => "failover",
        }
    }

    /// Parses a strategy from its protocol name or its Java class name.
    pub fn from_name(name: &str) -> Option<Self> {
        let name = name.rsplit('.').next().unwrap_or(name);
        [Self::Range, Self::RoundRobin, Self::CooperativeSticky, Self::Colocated, Self::Failover]
            .into_iter()
            .find(|assignor| assignor.name() == name || assignor.class() == name)
    }

    const fn class(self) -> &'static str {
        match self {
            Self::Range => "RangeAssignor",
            Self::RoundRobin => "RoundRobinAssignor",
            Self::CooperativeSticky => "CooperativeStickyAssignor",
            Self::Colocated => "ColocatedAssignor",
            Self::Failover => "FailoverAssignor",
        }
    }

    /// Whether members may keep their partitions while the group rebalances.
    pub const fn is_cooperative(self) -> bool {
        matches!(self, Self::CooperativeSticky | Self::Colocated)
    }

    /// Assigns partitions to the members of a consumer group with this strategy. `partitions` holds
    /// the partition count of every existing topic.
    pub(crate) fn assign(
        self,
        members: &BTreeMap<String, Subscription>,
        partitions: &BTreeMap<TopicName, i32>,
    ) -> BTreeMap<String, Vec<TopicPartition>> {
        match self {
            Self::Range => range(members, partitions),
            Self::RoundRobin => round_robin(members, partitions),
            Self::CooperativeSticky => withhold_moving(members, sticky(members, partitions)),
            Self::Colocated => withhold_moving(members, colocated(members, partitions)),
            Self::Failover => failover(members, partitions),
        }
    }
}

/// The subscription metadata that a member sends to the group leader.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Subscription {
    /// Subscribed topics.
    pub(crate) topics: BTreeSet<TopicName>,
    /// Partitions that the member owned in its last generation.
    pub(crate) owned: BTreeSet<TopicPartition>,
    /// The group generation in which the member owned the partitions that it reports, or −1.
    pub(crate) generation: i32,
    /// The member's `group.instance.id`, if it is a static member. Assignors sort static members by
    /// this ID, so that a restart does not change their order.
    pub(crate) instance_id: Option<String>,
    pub(crate) rack: Option<String>,
}

/// Removes from `assignment` the partitions that another member still owns. The owner revokes them
/// and rejoins, and the next rebalance assigns them (KIP-429).
fn withhold_moving(
    members: &BTreeMap<String, Subscription>,
    mut assignment: BTreeMap<String, Vec<TopicPartition>>,
) -> BTreeMap<String, Vec<TopicPartition>> {
    let owners = algorithms::valid_owners(members);
    for (member, partitions) in &mut assignment {
        partitions.retain(|partition| match owners.get(partition) {
            Some(owner) => *owner == member.as_str(),
            None => true,
        });
    }
    assignment
}

#[cfg(test)]
mod tests;
