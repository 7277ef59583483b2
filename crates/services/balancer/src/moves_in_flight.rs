//! The moves that the balancer has started, from their request to their end.
//!
//! ```text
//! Requested -> Running    the metadata shows the reassignment
//! Requested -> (end)      it finished between two observations, was rejected, or never arrived
//! Running   -> Cancelled  its destination is dead, or it has stalled
//! Running   -> (end)      it finished, or an operator cancelled or replaced it
//! Cancelled -> (end)      the metadata no longer shows it
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use keld_config::IncomingReplica;
use keld_types::{BrokerId, TopicPartition};

use super::observation::{ClusterView, Observation, PartitionView};
use crate::placement_plan::{Move, Reason};
use crate::planned_change::PlannedChange;

/// The time for a requested reassignment to appear in the metadata.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A partition move is cancelled if its new replicas have not grown for this long, so that it does
/// not block later plans.
const STALL_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The maximum number of copies to or from one broker at a time.
const COPIES_PER_BROKER_MAX: usize = 5;

/// The maximum number of partition moves that copy data at one time. The balancer stores their list
/// in one config value, and this many fit even with the longest topic names.
const COPIES_MAX: usize = 100;

/// The maximum number of leader changes per step. Each interrupts a partition's clients briefly.
pub(super) const LEADER_CHANGES_MAX: usize = 100;

/// The start, completion or abandonment of a partition move, reported for logging.
#[derive(Clone, Debug)]
pub enum Event {
    /// The balancer is requesting this partition move from the controller.
    Started(PlannedChange),
    /// The partition has its new replicas.
    Finished(PlannedChange),
    /// The partition move ended without changing the partition's replicas. The string is the
    /// reason.
    Abandoned(PlannedChange, &'static str),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Requested,
    Running,
    Cancelled,
}

#[derive(Debug)]
struct InFlight {
    change: Move,
    phase: Phase,
    /// When the move was requested, or last made progress.
    progressed_at: Duration,
    copied_bytes: u64,
}

/// The changes in the moves in flight that one observation of the cluster revealed.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) finished: Vec<Move>,
    pub(super) abandoned: Vec<(Move, &'static str)>,
    pub(super) cancel: Vec<TopicPartition>,
    /// Whether an operator cancelled or replaced a reassignment that the balancer had started.
    pub(super) is_overridden: bool,
}

/// The partition moves that the balancer has started and that have not ended yet.
#[derive(Debug, Default)]
pub(super) struct MovesInFlight(BTreeMap<TopicPartition, InFlight>);

fn same_brokers(a: &[BrokerId], b: &[BrokerId]) -> bool {
    a.len() == b.len() && a.iter().all(|id| b.contains(id))
}

impl MovesInFlight {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.0.contains_key(partition)
    }

    pub(super) fn moves(&self) -> impl Iterator<Item = &Move> {
        self.0.values().map(|flight| &flight.change)
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) -> Option<Move> {
        self.0.remove(partition).map(|flight| flight.change)
    }

    /// Iterates over the new replicas that the partition moves in flight are creating.
    pub(super) fn incoming(&self) -> impl Iterator<Item = IncomingReplica> {
        self.moves().flat_map(|change| {
            change
                .added()
                .map(|broker| IncomingReplica { partition: change.partition.clone(), broker })
        })
    }

    fn insert(&mut self, change: Move, phase: Phase, now: Duration) {
        let flight = InFlight { change, phase, progressed_at: now, copied_bytes: 0 };
        self.0.insert(flight.change.partition.clone(), flight);
    }

    /// Starts tracking the ongoing reassignments that the previous balancer started. `recorded`
    /// lists the new replicas of those reassignments, as that balancer stored them in the cluster's
    /// configuration.
    pub(super) fn adopt(
        &mut self,
        recorded: &BTreeSet<IncomingReplica>,
        observation: &Observation,
    ) {
        for IncomingReplica { partition, .. } in recorded {
            let Some(view) = observation.cluster.partitions.get(partition) else { continue };
            let is_recorded = |broker: &BrokerId| {
                recorded
                    .contains(&IncomingReplica { partition: partition.clone(), broker: *broker })
            };
            if !self.contains(partition)
                && !view.adding.is_empty()
                && view.adding.iter().all(is_recorded)
            {
                let sizes = view.replicas.iter().filter_map(|id| observation.size(partition, *id));
                let change = Move {
                    partition: partition.clone(),
                    from: view.origin(),
                    to: view.target(),
                    bytes: sizes.max().unwrap_or(0),
                    reasons: vec![Reason::InProgress],
                };
                self.insert(change, Phase::Running, observation.now);
            }
        }
    }

    /// Updates each move in flight from `observation`, and removes those that have ended. `dead`
    /// holds the brokers that count as dead.
    pub(super) fn follow(
        &mut self,
        observation: &Observation,
        dead: &BTreeSet<BrokerId>,
    ) -> Progress {
        let mut progress = Progress::default();
        self.0.retain(|name, flight| match observation.cluster.partitions.get(name) {
            Some(view) => flight.follow(view, observation, dead, &mut progress),
            None => {
                progress.abandoned.push((flight.change.clone(), "its topic was deleted"));
                false
            }
        });
        progress
    }

    /// Starts as many of the `waiting` moves as the limits allow, and returns them. A move whose
    /// partition has changed since it was planned is discarded.
    pub(super) fn start(
        &mut self,
        waiting: &mut VecDeque<Move>,
        cluster: &ClusterView,
        now: Duration,
    ) -> Vec<Move> {
        let leader = |change: &Move| cluster.partitions.get(&change.partition)?.leader;
        let mut slots = Slots::default();
        self.moves().for_each(|change| slots.take(change, leader(change)));
        let mut started = Vec::new();
        waiting.retain(|change| {
            if !slots.has_room(change, || leader(change)) {
                return true;
            }
            let view = cluster.partitions.get(&change.partition);
            if view.is_some_and(|it| !it.is_reassigning() && it.replicas == change.from) {
                slots.take(change, leader(change));
                started.push(change.clone());
            }
            false
        });
        started.iter().for_each(|change| self.insert(change.clone(), Phase::Requested, now));
        started
    }
}

impl InFlight {
    /// Updates this move from the partition's current state `view`, and records any outcome in
    /// `progress`. Returns whether the move is still in flight.
    fn follow(
        &mut self,
        view: &PartitionView,
        observation: &Observation,
        dead: &BTreeSet<BrokerId>,
        progress: &mut Progress,
    ) -> bool {
        let (change, now) = (&self.change, observation.now);
        // The controller ends a reassignment with the planned order, unless an operator changed it.
        let has_target = match change.added().next() {
            Some(_) => same_brokers(&view.target(), &change.to),
            None => view.replicas == change.to,
        };
        if has_target && !view.is_reassigning() {
            progress.finished.push(change.clone());
            return false;
        }
        if has_target {
            let sizes = change.added().filter_map(|id| observation.size(&change.partition, id));
            let copied = sizes.reduce(u64::saturating_add).unwrap_or(self.copied_bytes);
            if copied != self.copied_bytes {
                (self.copied_bytes, self.progressed_at) = (copied, now);
            }
            let cause = match change.added().any(|id| dead.contains(&id)) {
                true => Some("its destination is dead"),
                false => {
                    (now >= self.progressed_at + STALL_TIMEOUT).then_some("it made no progress")
                }
            };
            if self.phase != Phase::Cancelled {
                progress.abandoned.extend(cause.map(|cause| (change.clone(), cause)));
                self.phase = if cause.is_some() { Phase::Cancelled } else { Phase::Running };
            }
            if self.phase == Phase::Cancelled {
                progress.cancel.push(change.partition.clone());
            }
            return true;
        }
        let is_untouched = !view.is_reassigning() && view.replicas == change.from;
        match self.phase {
            Phase::Cancelled => {}
            Phase::Requested if is_untouched && now < self.progressed_at + START_TIMEOUT => {
                return true;
            }
            Phase::Requested if is_untouched => {
                progress.abandoned.push((change.clone(), "the controller did not start it"));
            }
            Phase::Requested | Phase::Running => {
                progress.abandoned.push((change.clone(), "an operator cancelled or replaced it"));
                progress.is_overridden = true;
            }
        }
        false
    }
}

/// The number of moves in flight, in total and by broker.
#[derive(Debug, Default)]
struct Slots {
    leader_changes: usize,
    copies: usize,
    receiving: BTreeMap<BrokerId, usize>,
    sending: BTreeMap<BrokerId, usize>,
}

impl Slots {
    fn has_room(&self, change: &Move, leader: impl Fn() -> Option<BrokerId>) -> bool {
        let is_free = |counts: &BTreeMap<BrokerId, usize>, id: BrokerId| {
            counts.get(&id).is_none_or(|count| *count < COPIES_PER_BROKER_MAX)
        };
        match change.added().count() {
            0 => self.leader_changes < LEADER_CHANGES_MAX,
            copies => {
                self.copies + copies <= COPIES_MAX
                    && change.added().all(|id| is_free(&self.receiving, id))
                    && leader().is_none_or(|id| is_free(&self.sending, id))
            }
        }
    }

    fn take(&mut self, change: &Move, leader: Option<BrokerId>) {
        self.leader_changes += usize::from(change.added().next().is_none());
        for id in change.added() {
            self.copies += 1;
            *self.receiving.entry(id).or_default() += 1;
            if let Some(leader) = leader {
                *self.sending.entry(leader).or_default() += 1;
            }
        }
    }
}
