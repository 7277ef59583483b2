//! The planner's working copy of the cluster's replica layout. Brokers and partitions are
//! identified by index, and broker loads are updated with every change, so a planning step costs
//! only a few set operations.

use std::collections::{BTreeMap, BTreeSet};

use keld_types::{BrokerId, TopicPartition};

use super::load_gauge::Gauge;
use super::reason::{Goal, Reason};
use super::{Assignment, Layout, Move, Policy};

/// The brokers' disk capacities count as equal unless one is more than this many times another.
const CAPACITY_RATIO_MAX: f64 = 1.1;

/// A partition, with its replicas as the plan has them so far.
#[derive(Debug)]
pub(super) struct DraftPartition<'a> {
    pub(super) name: &'a TopicPartition,
    pub(super) current: &'a Assignment,
    pub(super) replicas: Vec<usize>,
    pub(super) bytes: f64,
    pub(super) traffic: f64,
    /// Whether the partition must not be moved merely to even out load. It may still move to leave
    /// a dead or drained broker, or to restore rack diversity.
    pub(super) is_pinned: bool,
    /// The [`DraftBroker::rack`] in which the first replica should be. `None` if the topic names no
    /// rack, or no broker in it takes part in balancing.
    pub(super) leader_rack: Option<usize>,
    pub(super) reasons: Vec<Reason>,
}

/// A broker in a rebalance plan under construction, with the partitions that it holds after the
/// moves planned so far.
#[derive(Debug)]
pub(super) struct DraftBroker {
    pub(super) id: BrokerId,
    /// A number that identifies the broker's rack. A broker without a rack gets a number of its
    /// own.
    pub(super) rack: usize,
    pub(super) is_member: bool,
    /// The disk space in bytes that the rebalance plan may still fill on this broker.
    room: f64,
    /// The size of the broker's volumes, if it is known.
    capacity: Option<f64>,
    pub(super) held: BTreeSet<usize>,
    pub(super) led: BTreeSet<usize>,
}

/// The planner's working copy of the cluster's replica layout, with each broker's load.
#[derive(Debug)]
pub(super) struct Draft<'a> {
    pub(super) partitions: Vec<DraftPartition<'a>>,
    pub(super) brokers: Vec<DraftBroker>,
    /// The indexes of the brokers that take part in balancing, by giving up or receiving load.
    pub(super) members: Vec<usize>,
    pub(super) disk: Gauge,
    pub(super) leaders: Gauge,
    pub(super) traffic: Gauge,
    pub(super) replicas: Gauge,
}

impl<'a> Draft<'a> {
    pub(super) fn new(layout: &'a Layout, policy: &Policy) -> Self {
        let mut ids: BTreeSet<BrokerId> = layout.racks.keys().copied().collect();
        ids.extend(layout.partitions.values().flat_map(|placed| &placed.replicas));
        let ids: Vec<BrokerId> = ids.into_iter().collect();
        let mut racks = BTreeMap::new();
        let broker = |(index, id): (usize, &BrokerId)| {
            let rack = layout.racks.get(id).and_then(Option::as_deref);
            let space = layout.space.get(id);
            DraftBroker {
                id: *id,
                rack: rack.map_or(index, |rack| *racks.entry(rack).or_insert(index)),
                is_member: layout.eligible.contains(id) && policy.leaving(*id).is_none(),
                room: space.map_or(f64::INFINITY, |space| space.room() as f64),
                capacity: space.map(|space| space.total as f64),
                held: BTreeSet::new(),
                led: BTreeSet::new(),
            }
        };
        let brokers: Vec<DraftBroker> = ids.iter().enumerate().map(broker).collect();
        let tolerance = f64::from(policy.tolerance_percent) / 100.0;
        let mut draft = Self {
            partitions: Vec::with_capacity(layout.partitions.len()),
            members: (0..ids.len()).filter(|index| brokers[*index].is_member).collect(),
            brokers,
            disk: Gauge::new(ids.len(), tolerance, policy.bytes_min as f64),
            leaders: Gauge::new(ids.len(), tolerance, 0.0),
            // Traffic fluctuates more than the others.
            traffic: Gauge::new(ids.len(), tolerance * 2.0, policy.traffic_min as f64),
            replicas: Gauge::new(ids.len(), tolerance, 0.0),
        };
        for (name, placed) in &layout.partitions {
            let is_sound =
                |id: &BrokerId| placed.in_sync.contains(id) || policy.leaving(*id).is_some();
            let index = |id: &BrokerId| ids.partition_point(|other| other < id);
            let leader_rack = layout.leader_racks.get(&name.topic).and_then(|rack| {
                let rack = *racks.get(rack.as_str())?;
                draft.members.iter().any(|it| draft.brokers[*it].rack == rack).then_some(rack)
            });
            draft.add(DraftPartition {
                leader_rack,
                name,
                current: placed,
                replicas: placed.replicas.iter().map(index).collect(),
                bytes: placed.bytes as f64,
                traffic: placed.traffic as f64,
                is_pinned: policy.repairs_only
                    || placed.leader.is_none()
                    || !placed.replicas.iter().all(is_sound)
                    || policy.resting.contains(name),
                reasons: Vec::new(),
            });
        }
        draft.set_targets();
        draft
    }

    fn add(&mut self, partition: DraftPartition<'a>) {
        let index = self.partitions.len();
        for broker in &partition.replicas {
            self.brokers[*broker].held.insert(index);
            self.disk.loads[*broker] += partition.bytes;
            self.replicas.loads[*broker] += 1.0;
        }
        if let Some(leader) = partition.replicas.first() {
            self.brokers[*leader].led.insert(index);
            self.leaders.loads[*leader] += 1.0;
            self.traffic.loads[*leader] += partition.traffic;
        }
        self.partitions.push(partition);
    }

    /// Sets each balanced broker's target load to an even share of the total. If the brokers' disk
    /// capacities differ, their disk targets are proportional to capacity instead.
    pub(super) fn set_targets(&mut self) {
        let capacity = |broker: usize| self.brokers[broker].capacity.unwrap_or(0.0);
        let capacities = || self.members.iter().map(|broker| capacity(*broker));
        let smallest = capacities().fold(f64::INFINITY, f64::min);
        let differ = smallest > 0.0 && capacities().any(|it| it > smallest * CAPACITY_RATIO_MAX);
        self.disk.set_targets(&self.members, |broker| if differ { capacity(broker) } else { 1.0 });
        for gauge in [&mut self.leaders, &mut self.traffic, &mut self.replicas] {
            gauge.set_targets(&self.members, |_| 1.0);
        }
    }

    pub(super) fn gauge(&self, goal: Goal) -> &Gauge {
        match goal {
            Goal::Disk => &self.disk,
            Goal::Leaders => &self.leaders,
            Goal::Traffic => &self.traffic,
            _ => &self.replicas,
        }
    }

    /// Returns the brokers that take part in balancing, sorted by how far their load for `goal` is
    /// above its target, lowest first.
    pub(super) fn ranking(&self, goal: Goal) -> Vec<usize> {
        let (gauge, mut members) = (self.gauge(goal), self.members.clone());
        members.sort_by(|a, b| gauge.surplus(*a).total_cmp(&gauge.surplus(*b)));
        members
    }

    /// The mean size in bytes of the replicas on the brokers that take part in balancing.
    pub(super) fn mean_replica(&self) -> f64 {
        let total = |gauge: &Gauge| self.members.iter().map(|it| gauge.loads[*it]).sum::<f64>();
        total(&self.disk) / total(&self.replicas).max(1.0)
    }

    /// Whether a replica of `partition`, other than the one on `except`, is in `rack`.
    pub(super) fn uses_rack(&self, partition: usize, except: usize, rack: usize) -> bool {
        let replicas = &self.partitions[partition].replicas;
        replicas.iter().any(|broker| *broker != except && self.brokers[*broker].rack == rack)
    }

    /// Whether `partition` would span at least as many racks after its replica moves from broker
    /// `from` to broker `to`.
    pub(super) fn keeps_racks(&self, partition: usize, from: usize, to: usize) -> bool {
        !self.uses_rack(partition, from, self.brokers[to].rack)
            || self.uses_rack(partition, from, self.brokers[from].rack)
    }

    /// Whether `broker` may be the first replica of `partition`.
    pub(super) fn may_lead(&self, partition: usize, broker: usize) -> bool {
        self.partitions[partition].leader_rack.is_none_or(|rack| rack == self.brokers[broker].rack)
    }

    /// Whether broker `to` can receive a replica of `partition`: it has none yet, and has enough
    /// free disk space.
    pub(super) fn can_take(&self, partition: usize, to: usize) -> bool {
        let partition = &self.partitions[partition];
        !partition.replicas.contains(&to) && partition.bytes <= self.brokers[to].room
    }

    /// Builds the explanation for moving `amount` of load from broker `from` to broker `to`: their
    /// load difference for `goal` before and after. Call it before the move is applied.
    pub(super) fn gap_reason(&self, goal: Goal, from: usize, to: usize, amount: f64) -> Reason {
        let gap = self.gauge(goal).gap(from, to);
        Reason::Gap {
            goal,
            from: self.brokers[from].id,
            to: self.brokers[to].id,
            before: gap.round() as u64,
            after: (gap - 2.0 * amount).abs().round() as u64,
        }
    }

    /// Moves a replica of the partition at `index` from broker `from` to broker `to`. The new
    /// replica takes the old one's position in the replica list, so it becomes the preferred leader
    /// if the old one was.
    pub(super) fn replace(&mut self, index: usize, from: usize, to: usize, reason: Reason) {
        let partition = &mut self.partitions[index];
        let Some(at) = partition.replicas.iter().position(|broker| *broker == from) else { return };
        partition.replicas[at] = to;
        match partition.reasons.last_mut().and_then(|last| Some((last.merged(reason)?, last))) {
            Some((merged, last)) => *last = merged,
            None => partition.reasons.push(reason),
        }
        self.disk.shift(from, to, partition.bytes);
        self.replicas.shift(from, to, 1.0);
        self.brokers[to].room -= partition.bytes;
        self.brokers[from].held.remove(&index);
        self.brokers[to].held.insert(index);
        if at == 0 {
            self.shift_leader(index, from, to);
        }
    }

    /// Makes broker `to` the preferred leader of the partition at `index`, and records `reason` for
    /// the change.
    pub(super) fn promote(&mut self, index: usize, to: usize, reason: Reason) {
        let partition = &mut self.partitions[index];
        let Some(at) = partition.replicas.iter().position(|broker| *broker == to) else { return };
        let from = partition.replicas[0];
        partition.replicas.swap(0, at);
        partition.reasons.push(reason);
        self.shift_leader(index, from, to);
    }

    fn shift_leader(&mut self, index: usize, from: usize, to: usize) {
        self.leaders.shift(from, to, 1.0);
        self.traffic.shift(from, to, self.partitions[index].traffic);
        self.brokers[from].led.remove(&index);
        self.brokers[to].led.insert(index);
    }

    /// Returns one move for each changed partition. Leader changes come first, because they copy no
    /// data. Replica moves follow, ordered by the priority of their balancing goal.
    pub(super) fn into_moves(self) -> Vec<Move> {
        let changed = self.partitions.into_iter().filter(|it| !it.reasons.is_empty());
        let change = |partition: DraftPartition<'_>| Move {
            partition: partition.name.clone(),
            from: partition.current.replicas.clone(),
            to: partition.replicas.iter().map(|broker| self.brokers[*broker].id).collect(),
            bytes: partition.current.bytes,
            reasons: partition.reasons,
        };
        let mut moves: Vec<Move> = changed.map(change).filter(|it| it.from != it.to).collect();
        moves.sort_by_cached_key(|change| (change.added().next().is_some(), change.goal()));
        moves
    }
}
