//! Plans replica and leader placement. All functions are pure.
//!
//! A plan never puts two replicas on one broker, and only adds replicas to eligible brokers. It
//! preserves rack diversity where possible. Only `resize` changes a replication factor. The
//! first replica of a topic with `keld.leader.rack` stays in that rack, or moves there.

mod balance;
mod load_gauge;
mod reason;
mod repair;
mod resize;
mod transfer_strategies;
mod working_layout;

#[cfg(test)]
mod goal_tests;
#[cfg(test)]
mod leader_rack_tests;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_types::{BrokerId, TopicName, TopicPartition};

pub use self::balance::{Rebalance, rebalance};
pub use self::reason::Reason;
pub use self::reason::{Goal, HotPartition, Obstacle};
pub use self::resize::{ResizeError, resize};

/// The upper limit, in bytes, of the disk space that a rebalance plan keeps free on a broker. Below
/// this limit, the plan keeps a tenth of the broker's capacity free.
const RESERVE_MAX: u64 = 1 << 30;

/// A partition's replica assignment. For a partition that is being reassigned, it is the target
/// assignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The in-sync replicas.
    pub in_sync: Vec<BrokerId>,
    /// The size of one replica of the partition, in bytes.
    pub bytes: u64,
    /// The rate at which producers write to the partition, in bytes per second. 0 if it is unknown.
    pub traffic: u64,
}

/// The total and the free disk space of a broker's usable log directories, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// The capacity of the volumes.
    pub total: u64,
    /// The free space on the volumes.
    pub usable: u64,
}

impl Space {
    /// Returns how many bytes a rebalance plan may copy to the broker: its free disk space minus a
    /// reserve.
    pub fn room(self) -> u64 {
        self.usable.saturating_sub((self.total / 10).min(RESERVE_MAX))
    }
}

/// The thresholds of a rebalance, and the brokers and partitions that it treats specially.
#[derive(Clone, Debug)]
pub struct Policy {
    /// How far a broker's load may deviate from an even share, in percent, before the planner
    /// starts to even it out.
    pub tolerance_percent: u8,
    /// A difference in disk use between brokers below this many bytes is never worth a partition
    /// move.
    pub bytes_min: u64,
    /// A traffic difference between brokers below this many bytes per second is never worth a
    /// partition move.
    pub traffic_min: u64,
    /// Brokers that have been down for so long that their replicas are rebuilt elsewhere.
    pub dead: BTreeSet<BrokerId>,
    /// Replicas that have been offline on a live broker for so long that they are rebuilt elsewhere.
    pub lost: BTreeSet<(TopicPartition, BrokerId)>,
    /// Whether the plan only protects data, and does not even out load.
    pub repairs_only: bool,
    /// Brokers that must hold no replicas.
    pub drained: BTreeSet<BrokerId>,
    /// Partitions that must not be moved merely to even out load. They may still move to leave a
    /// dead or drained broker, or to restore rack diversity.
    pub resting: BTreeSet<TopicPartition>,
}

/// The policy of a manual rebalance, which evens out clusters of any size.
impl Default for Policy {
    fn default() -> Self {
        Self {
            tolerance_percent: 10,
            bytes_min: 0,
            traffic_min: 0,
            dead: BTreeSet::new(),
            lost: BTreeSet::new(),
            repairs_only: false,
            drained: BTreeSet::new(),
            resting: BTreeSet::new(),
        }
    }
}

impl Policy {
    /// Returns why all replicas must be moved off `broker` (it is dead or drained), or `None` if
    /// they may stay.
    fn leaving(&self, broker: BrokerId) -> Option<Reason> {
        match self.dead.contains(&broker) {
            true => Some(Reason::Dead(broker)),
            false => self.drained.contains(&broker).then_some(Reason::Drained(broker)),
        }
    }
}

/// The brokers and replica assignments of a cluster, from which partition reassignments are
/// planned.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// Each registered broker's rack.
    pub racks: BTreeMap<BrokerId, Option<String>>,
    /// Brokers that are eligible for new replicas.
    pub eligible: BTreeSet<BrokerId>,
    /// The total and free disk space of each broker that reports it.
    pub space: BTreeMap<BrokerId, Space>,
    /// Each partition's assignment.
    pub partitions: BTreeMap<TopicPartition, Assignment>,
    /// `keld.leader.rack` of the topics that set it.
    pub leader_racks: BTreeMap<TopicName, String>,
}

/// A change of one partition's replicas or of their order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The partition to reassign.
    pub partition: TopicPartition,
    /// The replicas before the move.
    pub from: Vec<BrokerId>,
    /// The replicas after the move, the preferred leader first.
    pub to: Vec<BrokerId>,
    /// The size of one replica of the moved partition, in bytes.
    pub bytes: u64,
    /// The reasons for this partition move, one for each change that the planner made to the
    /// partition.
    pub reasons: Vec<Reason>,
}

impl Move {
    /// The most important of the goals that the move serves.
    pub fn goal(&self) -> Goal {
        self.reasons.iter().map(|reason| reason.goal()).min().unwrap_or(Goal::Unknown)
    }

    /// Whether any reason for the move serves `goal`.
    pub fn serves(&self, goal: Goal) -> bool {
        self.reasons.iter().any(|reason| reason.goal() == goal)
    }

    /// Returns the brokers that gain a replica of the partition through this move.
    pub fn added(&self) -> impl Iterator<Item = BrokerId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// Returns the total number of bytes that this reassignment copies to new replicas.
    pub fn bytes_copied(&self) -> u64 {
        self.bytes.saturating_mul(u64::try_from(self.added().count()).unwrap_or(u64::MAX))
    }
}

/// The error when too few brokers remain to drain one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "partition {partition} has replication factor {replicas}, but only {brokers} of the other brokers can take a replica"
)]
pub struct TooFewBrokers {
    partition: TopicPartition,
    replicas: usize,
    brokers: usize,
}

impl Layout {
    /// Returns the cluster's replica layout as it will be once the reassignments `moves` are done.
    pub fn after(&self, moves: &[Move]) -> Self {
        let mut layout = self.clone();
        for change in moves {
            if let Some(placed) = layout.partitions.get_mut(&change.partition) {
                placed.replicas.clone_from(&change.to);
            }
        }
        layout
    }

    /// Whether `broker` is in the rack that `keld.leader.rack` of `topic` names.
    pub fn is_in_leader_rack(&self, topic: &TopicName, broker: BrokerId) -> bool {
        let rack = self.racks.get(&broker).and_then(Option::as_ref);
        rack.is_some() && rack == self.leader_racks.get(topic)
    }

    /// Moves the first eligible replica in the topic's leader rack to the front, as the controller
    /// would after the move.
    fn order_for_leader_rack(&self, topic: &TopicName, replicas: &mut [BrokerId]) {
        let is_wanted =
            |id: &BrokerId| self.eligible.contains(id) && self.is_in_leader_rack(topic, *id);
        if let Some(at) = replicas.iter().position(is_wanted) {
            replicas[..=at].rotate_right(1);
        }
    }

    /// Whether `replicas` lack one in the topic's leader rack. Always true without such a rack.
    fn lacks_leader_rack(&self, topic: &TopicName, replicas: &[BrokerId]) -> bool {
        !replicas.iter().any(|id| self.is_in_leader_rack(topic, *id))
    }

    /// The number of distinct racks among `replicas`. A broker without a rack counts as its own
    /// rack.
    pub fn spread(&self, replicas: &[BrokerId]) -> usize {
        let rack = |id: &BrokerId| match self.racks.get(id) {
            Some(Some(rack)) => Ok(rack.as_str()),
            Some(None) | None => Err(*id),
        };
        replicas.iter().map(rack).collect::<BTreeSet<Result<&str, BrokerId>>>().len()
    }
}

/// Replica, byte and leader counts per broker.
#[derive(Clone, Debug, Default)]
pub(super) struct Loads {
    replicas: BTreeMap<BrokerId, u64>,
    bytes: BTreeMap<BrokerId, u64>,
    /// The number of partitions for which each broker is the preferred leader.
    leaders: BTreeMap<BrokerId, u64>,
}

impl Loads {
    pub(super) fn of(layout: &Layout) -> Self {
        let mut loads = Self::default();
        for placed in layout.partitions.values() {
            loads.add(&placed.replicas, placed.bytes);
        }
        loads
    }

    pub(super) fn add(&mut self, replicas: &[BrokerId], bytes: u64) {
        for id in replicas {
            *self.replicas.entry(*id).or_default() += 1;
            let held = self.bytes.entry(*id).or_default();
            *held = held.saturating_add(bytes);
        }
        if let Some(first) = replicas.first() {
            *self.leaders.entry(*first).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, replicas: &[BrokerId], bytes: u64) {
        let take = |map: &mut BTreeMap<BrokerId, u64>, id: BrokerId, amount: u64| {
            let held = map.entry(id).or_default();
            *held = held.saturating_sub(amount);
        };
        for id in replicas {
            take(&mut self.replicas, *id, 1);
            take(&mut self.bytes, *id, bytes);
        }
        if let Some(first) = replicas.first() {
            take(&mut self.leaders, *first, 1);
        }
    }

    pub(super) fn leaders(&self, id: BrokerId) -> u64 {
        self.leaders.get(&id).copied().unwrap_or(0)
    }

    fn replicas(&self, id: BrokerId) -> u64 {
        self.replicas.get(&id).copied().unwrap_or(0)
    }

    fn bytes(&self, id: BrokerId) -> u64 {
        self.bytes.get(&id).copied().unwrap_or(0)
    }

    /// Returns the load of broker `id` as one comparable number: its fraction of all replicas plus
    /// its fraction of all bytes, scaled to a common denominator.
    fn weight(&self, id: BrokerId) -> u128 {
        let total =
            |map: &BTreeMap<BrokerId, u64>| map.values().map(|n| u128::from(*n)).sum::<u128>();
        let (replicas, bytes) = (total(&self.replicas).max(1), total(&self.bytes).max(1));
        let share = u128::from(self.replicas(id)).saturating_mul(bytes);
        share.saturating_add(u128::from(self.bytes(id)).saturating_mul(replicas))
    }
}

/// Plans the reassignments that move every replica off the broker `node`, the largest replica
/// first.
pub fn drain(layout: &Layout, node: BrokerId) -> Result<Vec<Move>, TooFewBrokers> {
    let mut loads = Loads::of(layout);
    let eligible: Vec<BrokerId> =
        layout.eligible.iter().copied().filter(|id| *id != node).collect();
    let mut leaving: Vec<(&TopicPartition, &Assignment)> =
        layout.partitions.iter().filter(|(_, placed)| placed.replicas.contains(&node)).collect();
    leaving.sort_by_key(|(name, placed)| (Reverse(placed.bytes), *name));
    let mut moves = Vec::with_capacity(leaving.len());
    for (name, placed) in leaving {
        let with = |target: BrokerId| {
            let replace = |id: &BrokerId| if *id == node { target } else { *id };
            placed.replicas.iter().map(replace).collect::<Vec<_>>()
        };
        let best =
            eligible.iter().copied().filter(|target| !placed.replicas.contains(target)).min_by_key(
                |target| {
                    let replicas = with(*target);
                    let lacks_rack = layout.lacks_leader_rack(&name.topic, &replicas);
                    (Reverse(layout.spread(&replicas)), lacks_rack, loads.weight(*target), *target)
                },
            );
        let Some(target) = best else {
            return Err(TooFewBrokers {
                partition: name.clone(),
                replicas: placed.replicas.len(),
                brokers: eligible.len(),
            });
        };
        let mut to = with(target);
        if to.first() == Some(&target) {
            // Prefer an in-sync replica as leader over the new, still empty one.
            put_first(&mut to, |id| placed.in_sync.contains(&id) && id != target, &loads);
        }
        layout.order_for_leader_rack(&name.topic, &mut to);
        loads.remove(&placed.replicas, placed.bytes);
        loads.add(&to, placed.bytes);
        moves.push(Move {
            partition: name.clone(),
            from: placed.replicas.clone(),
            to,
            bytes: placed.bytes,
            reasons: vec![Reason::Drained(node)],
        });
    }
    Ok(moves)
}

/// Plans to take partition leadership away from the broker `node`. It goes to the end of the
/// replica list of each partition for which it is the current or preferred leader. Partitions
/// without another eligible in-sync replica are skipped.
pub fn leaders_away(layout: &Layout, node: BrokerId) -> Vec<Move> {
    let mut loads = Loads::of(layout);
    let mut moves = Vec::new();
    for (name, placed) in &layout.partitions {
        let leads = placed.leader == Some(node) || placed.replicas.first() == Some(&node);
        let others = |id: &BrokerId| *id != node;
        let mut to: Vec<BrokerId> = placed.replicas.iter().copied().filter(others).collect();
        let is_fit = |id: BrokerId| placed.in_sync.contains(&id) && layout.eligible.contains(&id);
        if !leads || !placed.replicas.contains(&node) || !to.iter().any(|id| is_fit(*id)) {
            continue;
        }
        put_first(&mut to, is_fit, &loads);
        put_first(&mut to, |id| is_fit(id) && layout.is_in_leader_rack(&name.topic, id), &loads);
        to.push(node);
        loads.remove(&placed.replicas, placed.bytes);
        loads.add(&to, placed.bytes);
        moves.push(Move {
            partition: name.clone(),
            from: placed.replicas.clone(),
            to,
            bytes: placed.bytes,
            reasons: vec![Reason::Drained(node)],
        });
    }
    moves
}

/// Chooses a new preferred leader by moving it to the front of `replicas`. It is the broker that
/// leads the fewest partitions among those that `fits` accepts. The other replicas keep their
/// order.
fn put_first(replicas: &mut Vec<BrokerId>, fits: impl Fn(BrokerId) -> bool, loads: &Loads) {
    let candidates = replicas.iter().copied().filter(|id| fits(*id));
    if let Some(first) = candidates.min_by_key(|id| (loads.leaders(*id), *id)) {
        replicas.retain(|id| *id != first);
        replicas.insert(0, first);
    }
}

/// Estimates the copy time if each broker sends and receives at most `rate` bytes per second.
pub fn estimate(moves: &[Move], layout: &Layout, rate: u64) -> Duration {
    let mut received: BTreeMap<BrokerId, u64> = BTreeMap::new();
    let mut sent: BTreeMap<BrokerId, u64> = BTreeMap::new();
    for change in moves {
        for id in change.added() {
            let bytes = received.entry(id).or_default();
            *bytes = bytes.saturating_add(change.bytes);
        }
        if let Some(leader) = layout.partitions.get(&change.partition).and_then(|at| at.leader) {
            let bytes = sent.entry(leader).or_default();
            *bytes = bytes.saturating_add(change.bytes_copied());
        }
    }
    let most = received.values().chain(sent.values()).copied().max().unwrap_or(0);
    Duration::from_secs(most.div_ceil(rate.max(1)))
}
