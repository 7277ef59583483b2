//! The control loop of self-balancing. It takes observations of the cluster and returns the admin
//! requests to send, without doing any I/O itself.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use keld_config::{BalancerConfig, BalancerMode, IncomingReplica};
use keld_types::{BrokerId, TopicPartition};

use super::moves_in_flight::{Event, LEADER_CHANGES_MAX, MovesInFlight, START_TIMEOUT};
use super::observation::{Observation, PartitionView};
use super::offline_replicas::OfflineReplicas;
use super::partition_history::{Measured, PartitionHistory};
use super::stability::{Hold, MEMORY_PERIODS, Stability, left, remaining};
use super::status::{BalancerState, BalancerStatus, BrokerLoad, FinishedMove, mode_name};
use super::throttle::AdaptiveThrottle;
use crate::placement_plan::{self, Assignment, Goal, Layout, Move, Policy, Rebalance};
use crate::planned_change::PlannedChange;
use crate::text_formatting::{human_bytes, plural};

/// A difference in traffic between brokers is worth a move only if it adds up to
/// `keld.balancer.min.bytes` within this many seconds.
const TRAFFIC_HORIZON_SECONDS: u64 = 300;

/// The maximum number of planned partition moves that the balancer's status report lists.
const PLAN_SHOWN_MAX: usize = 1_000;

/// The maximum number of finished partition moves that the balancer's status report lists.
const RECENT_MAX: usize = 50;

/// The balancer's moves in flight and their throttle, as it stores them in the cluster-wide broker
/// configs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecordedMoves {
    /// The replicas that the balancer is creating.
    pub moves: BTreeSet<IncomingReplica>,
    /// The replication throttle of the balancer's moves, in bytes per second per receiving broker.
    pub rate: Option<u64>,
}

/// The admin requests that one step of the balancer's control loop calls for, in the order in which
/// they must be sent.
#[derive(Clone, Debug, Default)]
pub struct Decision {
    /// The moves in flight and their throttle, to be stored in the cluster's configuration. `None`
    /// if they are unchanged. No move may start unless storing them succeeds.
    pub record: Option<RecordedMoves>,
    /// The target replicas of each partition to reassign. `None` cancels the partition's ongoing
    /// reassignment.
    pub reassign: BTreeMap<TopicPartition, Option<Vec<BrokerId>>>,
    /// The partitions whose preferred leader is to be elected.
    pub elect: Vec<TopicPartition>,
    /// The moves that started, finished or were abandoned, for the log.
    pub events: Vec<Event>,
}

/// The self-balancing control loop, which runs on one elected broker.
#[derive(Debug, Default)]
pub struct Balancer {
    began: Option<Duration>,
    history: PartitionHistory,
    stability: Stability,
    offline: OfflineReplicas,
    throttle: AdaptiveThrottle,
    in_flight: MovesInFlight,
    /// The moves of the latest plan that have not started.
    waiting: VecDeque<Move>,
    /// Whether the planned moves in `waiting` are being executed, rather than only reported.
    is_executing: bool,
    /// The time since which the cluster has been continuously unbalanced, meaning that every plan
    /// had moves.
    unbalanced_since: Option<Duration>,
    /// The partitions that must not be moved again merely to even out load, with the time of their
    /// last move.
    resting: BTreeMap<TopicPartition, Duration>,
    /// The brokers that were marked as drained, and those marked as demoted, at the control loop's
    /// previous step.
    marks: Option<[BTreeSet<BrokerId>; 2]>,
    /// The brokers that could take replicas at the last measurement.
    eligible: BTreeSet<BrokerId>,
    unmeasured: Option<Hold>,
    failed_at: Option<Duration>,
    status: BalancerStatus,
}

impl Balancer {
    /// Creates the control loop of a newly elected broker.
    pub fn new(elected: BrokerId) -> Self {
        let status = BalancerStatus { elected: elected.get(), ..BalancerStatus::default() };
        Self { status, ..Self::default() }
    }

    /// Returns the balancer's status as of the last step of the control loop.
    pub fn status(&self) -> &BalancerStatus {
        &self.status
    }

    /// Whether moves are in flight or about to start, so that the next step should come soon.
    pub fn is_busy(&self) -> bool {
        !self.in_flight.is_empty() || self.is_executing
    }

    /// Runs one step of the control loop: decides which partition moves to start or cancel, given
    /// the cluster state in `observation`.
    pub fn step(&mut self, observation: &Observation, config: &BalancerConfig) -> Decision {
        let (now, mut decision) = (observation.now, Decision::default());
        // A request of the previously elected broker may still be on its way.
        let is_handover = now <= *self.began.get_or_insert(now) + config.settle.min(START_TIMEOUT);
        if is_handover {
            self.in_flight.adopt(&config.moves, observation);
        }
        let is_manual = self.observe(observation, config, &mut decision);
        // These two can last for ever, so they must not keep lost replicas from being rebuilt.
        let open_ended = self.unmeasured.clone().or(is_manual.then_some(Hold::ManualInProgress));
        let overrides = open_ended.is_some() && self.has_lost_replicas(observation, config);
        let hold = match overrides {
            true => None,
            false => open_ended.or_else(|| self.stability.settling(now, config)),
        };
        let hold = self.stability.outage(now, config).or(hold);
        let repairs_only = overrides || !self.offline.is_empty();
        if repairs_only {
            self.waiting.retain(|change| change.goal() <= Goal::Drain);
            self.is_executing &= !self.waiting.is_empty();
        }
        let may_move = config.mode == BalancerMode::On && hold.is_none();
        let has_no_plan =
            config.mode == BalancerMode::Off || hold.as_ref().is_some_and(Hold::hides_plan);
        if has_no_plan || self.is_executing && !may_move {
            self.waiting.clear();
            (self.is_executing, self.unbalanced_since) = (false, None);
        }
        if has_no_plan {
            self.status.obstacles.clear();
        } else if observation.disks.is_some() && !self.is_busy() {
            self.plan(observation, config, repairs_only);
            self.is_executing = may_move && self.confirmation(now, config).is_none();
        }
        if self.is_executing {
            self.start(observation, &mut decision);
        }
        if may_move {
            decision.elect = self.elections(observation);
        }
        decision.record = self.record(config, is_handover);
        self.report(observation, config, hold.as_ref());
        decision
    }

    /// Records that the controller rejected a move, or that it was never requested.
    pub fn rejected(&mut self, partition: &TopicPartition, now: Duration) {
        if self.in_flight.remove(partition).is_some() {
            self.resting.insert(partition.clone(), now);
        }
    }

    /// Records that one of the balancer's admin requests failed, and discards the planned moves
    /// that have not started.
    pub fn failed(&mut self, error: String, now: Duration) {
        (self.status.error, self.failed_at) = (Some(error), Some(now));
        self.waiting.clear();
        self.is_executing = false;
    }

    /// Updates the partition history, the broker history and the moves in flight from
    /// `observation`. Returns whether a reassignment that the balancer did not start is in
    /// progress.
    fn observe(
        &mut self,
        observation: &Observation,
        config: &BalancerConfig,
        decision: &mut Decision,
    ) -> bool {
        let (now, cluster) = (observation.now, &observation.cluster);
        let reassigned = self.history.observe(observation, config.settle);
        let has_arrival = self.stability.observe(cluster, now, config);
        self.offline.observe(cluster, now);
        let marks = [config.drained.clone(), config.demoted.clone()];
        let has_new_marks = self.marks.replace(marks.clone()).is_some_and(|old| old != marks);
        let is_reassigned = reassigned.iter().any(|name| !self.in_flight.contains(name));
        let was_copying = !self.in_flight.is_empty();

        let progress = self.in_flight.follow(observation, &self.stability.dead(now, config));
        decision.reassign.extend(progress.cancel.into_iter().map(|name| (name, None)));
        self.resting.retain(|_, at| now < *at + config.settle * MEMORY_PERIODS);
        if has_new_marks || has_arrival && self.stability.flapping().is_empty() {
            // The earlier moves were right for another set of brokers.
            self.resting.clear();
        }
        for change in progress.finished {
            decision.events.push(Event::Finished(self.finish(change, observation)));
        }
        for (change, cause) in progress.abandoned {
            decision.events.push(Event::Abandoned(PlannedChange::of(&change), cause));
            self.resting.insert(change.partition, now);
        }

        let mut reassigning = cluster.partitions.iter().filter(|(_, view)| view.is_reassigning());
        let is_manual = reassigning.any(|(name, _)| !self.in_flight.contains(name));
        if is_manual || is_reassigned || progress.is_overridden {
            self.stability.note_manual_change(now);
        }
        if has_new_marks {
            self.stability.note_new_marks(now);
        }
        self.throttle.observe(
            &observation.latencies,
            now,
            was_copying || is_manual,
            config.rate_max,
        );
        if let Some(disks) = &observation.disks {
            let failed = disks.iter().find_map(|(id, it)| Some((*id, it.as_ref().err()?.clone())));
            self.unmeasured = failed.map(|(broker, error)| Hold::Unmeasured { broker, error });
            let takes =
                disks.iter().filter(|(_, it)| it.as_ref().is_ok_and(|it| it.takes_replicas));
            self.eligible = takes.map(|(id, _)| *id).collect();
        }
        let flapping = self.stability.flapping();
        self.eligible.retain(|id| {
            cluster.brokers.get(id).is_some_and(|broker| broker.is_up)
                && !marks.iter().chain([&flapping]).any(|brokers| brokers.contains(id))
        });
        is_manual
    }

    fn finish(&mut self, mut change: Move, observation: &Observation) -> PlannedChange {
        change.bytes = self.history.of(&change.partition).map_or(change.bytes, Measured::bytes);
        let (status, report) = (&mut self.status, PlannedChange::of(&change));
        *status.finished_moves.entry(report.goal).or_default() += 1;
        status.finished_bytes = status.finished_bytes.saturating_add(report.bytes);
        status
            .recent
            .insert(0, FinishedMove { at_ms: observation.wall_ms, change: report.clone() });
        status.recent.truncate(RECENT_MAX);
        self.resting.insert(change.partition, observation.now);
        report
    }

    /// Whether a partition that is not being reassigned has a replica that must be rebuilt.
    fn has_lost_replicas(&self, observation: &Observation, config: &BalancerConfig) -> bool {
        let dead = self.stability.dead(observation.now, config);
        let lost = self.offline.lost(observation.now, config.dead_after);
        let partitions = observation.cluster.partitions.iter();
        partitions.filter(|(_, view)| !view.is_reassigning()).any(|(name, view)| {
            view.replicas.iter().any(|id| dead.contains(id))
                || view.offline.iter().any(|id| lost.contains(&(name.clone(), *id)))
        })
    }

    fn plan(&mut self, observation: &Observation, config: &BalancerConfig, repairs_only: bool) {
        let (now, cluster) = (observation.now, &observation.cluster);
        let assignment = |(view, measured): (&PartitionView, &Measured)| Assignment {
            replicas: view.replicas.clone(),
            leader: view.leader,
            in_sync: view.in_sync.clone(),
            bytes: measured.peak_bytes(),
            traffic: measured.traffic().unwrap_or(0),
        };
        let assignments = cluster.partitions.values().zip(self.history.all()).map(assignment);
        let disks = observation.disks.iter().flatten();
        let layout = Layout {
            racks: cluster.brokers.iter().map(|(id, broker)| (*id, broker.rack.clone())).collect(),
            eligible: self.eligible.clone(),
            space: disks.filter_map(|(id, it)| Some((*id, it.as_ref().ok()?.space?))).collect(),
            partitions: cluster.partitions.keys().cloned().zip(assignments).collect(),
            leader_racks: cluster.leader_racks.clone(),
        };
        let policy = Policy {
            tolerance_percent: config.tolerance_percent,
            bytes_min: config.bytes_min,
            traffic_min: config.bytes_min / TRAFFIC_HORIZON_SECONDS,
            dead: self.stability.dead(now, config),
            lost: self.offline.lost(now, config.dead_after),
            repairs_only,
            drained: config.drained.clone(),
            resting: self.resting.keys().cloned().collect(),
        };
        let Rebalance { mut moves, obstacles, hot } = placement_plan::rebalance(&layout, &policy);
        moves.retain(|change| {
            cluster.partitions.get(&change.partition).is_some_and(|view| !view.is_reassigning())
        });
        self.unbalanced_since = (!moves.is_empty()).then(|| self.unbalanced_since.unwrap_or(now));
        (self.status.obstacles, self.status.hot_partitions) = (obstacles, hot);
        self.waiting = moves.into();
    }

    /// Returns how much longer the imbalance must persist before the plan is executed, or `None` if
    /// there is no need to wait.
    ///
    /// A plan that rebuilds lost replicas or drains a broker does not wait: a dead broker has
    /// already been waited for, and a drain is an operator's request.
    fn confirmation(&self, now: Duration, config: &BalancerConfig) -> Option<Duration> {
        let is_repair =
            |change: &Move| change.serves(Goal::LostReplica) || change.serves(Goal::Drain);
        let is_urgent = self.waiting.iter().any(is_repair);
        left(self.unbalanced_since.filter(|_| !is_urgent)? + config.settle, now)
    }

    fn start(&mut self, observation: &Observation, decision: &mut Decision) {
        self.waiting.retain(|change| change.added().all(|id| self.eligible.contains(&id)));
        for change in self.in_flight.start(&mut self.waiting, &observation.cluster, observation.now)
        {
            decision.events.push(Event::Started(PlannedChange::of(&change)));
            decision.reassign.insert(change.partition, Some(change.to));
        }
        (self.is_executing, self.unbalanced_since) = (!self.waiting.is_empty(), None);
    }

    /// Returns the partitions that need a leader election: their preferred leader is in sync and
    /// eligible, but is not the leader. A reassignment alone changes only which replica is
    /// preferred.
    fn elections(&self, observation: &Observation) -> Vec<TopicPartition> {
        let is_due = |view: &PartitionView| {
            view.replicas.first().is_some_and(|first| {
                view.leader != Some(*first)
                    && view.in_sync.contains(first)
                    && self.eligible.contains(first)
            })
        };
        let due = observation.cluster.partitions.iter().filter(|(name, view)| {
            is_due(view) && !view.is_reassigning() && !self.in_flight.contains(name)
        });
        due.map(|(name, _)| name.clone()).take(LEADER_CHANGES_MAX).collect()
    }

    /// Returns the balancer's in-flight reassignments and throttle for saving in the cluster
    /// configuration, or `None` if `config` already has them. If this broker has just taken over
    /// the balancer (`is_handover`), the previously saved reassignments are included.
    fn record(&mut self, config: &BalancerConfig, is_handover: bool) -> Option<RecordedMoves> {
        let mut moves: BTreeSet<IncomingReplica> = self.in_flight.incoming().collect();
        if is_handover {
            moves.extend(config.moves.iter().cloned());
        }
        let mut inflows: BTreeMap<BrokerId, u64> = BTreeMap::new();
        for IncomingReplica { partition, broker } in &moves {
            *inflows.entry(*broker).or_default() +=
                self.history.of(partition).map_or(0, Measured::inflow);
        }
        let rate = self.throttle.rate(inflows.into_values().max(), config.rate_max);
        self.status.throttle = rate;
        (moves != config.moves || rate != config.rate).then_some(RecordedMoves { moves, rate })
    }

    fn report(&mut self, observation: &Observation, config: &BalancerConfig, hold: Option<&Hold>) {
        let now = observation.now;
        if observation.disks.is_some() {
            self.status.brokers = self.broker_loads(observation, config);
            self.status.measured_at_ms = Some(observation.wall_ms);
        }
        let confirmation = self.confirmation(now, config);
        let status = &mut self.status;
        if self.failed_at.is_some_and(|at| now > at + config.settle) {
            (status.error, self.failed_at) = (None, None);
        }
        mode_name(config.mode).clone_into(&mut status.mode);
        status.plan = self.waiting.iter().take(PLAN_SHOWN_MAX).map(PlannedChange::of).collect();
        status.planned_moves = self.waiting.len();
        status.planned_bytes =
            self.waiting.iter().map(Move::bytes_copied).fold(0, u64::saturating_add);
        status.moving = self.in_flight.moves().map(PlannedChange::of).collect();
        status.flapping = self.stability.flapping().into_iter().map(BrokerId::get).collect();
        let rounded = |ms: Option<f64>| ms.map(|ms| (ms * 100.0).round() / 100.0);
        status.produce_p99_ms = rounded(self.throttle.p99_ms);
        status.baseline_p99_ms = rounded(self.throttle.baseline_ms);
        status.list_problems();
        (status.state, status.message) = summary(status, config.mode, hold, confirmation);
        if matches!(status.state, BalancerState::Balanced | BalancerState::Obstructed)
            && let Some(message) = self.offline.describe_waiting(now, config.dead_after)
        {
            (status.state, status.message) = (BalancerState::Holding, message);
        }
    }

    fn broker_loads(&self, observation: &Observation, config: &BalancerConfig) -> Vec<BrokerLoad> {
        let cluster = &observation.cluster;
        let (dead, flapping) =
            (self.stability.dead(observation.now, config), self.stability.flapping());
        let mut loads: BTreeMap<BrokerId, BrokerLoad> = BTreeMap::new();
        for (id, broker) in &cluster.brokers {
            let disks = observation.disks.as_ref().and_then(|disks| disks.get(id)?.as_ref().ok());
            let states = [
                (config.drained.contains(id), "drained"),
                (dead.contains(id), "dead"),
                (flapping.contains(id), "flapping"),
                (!broker.is_up, "down"),
                (config.demoted.contains(id), "demoted"),
                (disks.is_some_and(|disks| !disks.takes_replicas), "cordoned"),
            ];
            let state = states.into_iter().find(|(applies, _)| *applies);
            let load = BrokerLoad {
                broker: id.get(),
                rack: broker.rack.clone(),
                state: state.map_or("up", |(_, name)| name).to_owned(),
                disk_bytes: disks.map(|disks| disks.sizes.values().sum()),
                replicas: 0,
                leaders: 0,
                bytes_per_second: self.status.measured_at_ms.map(|_| 0),
            };
            loads.insert(*id, load);
        }
        for (view, measured) in cluster.partitions.values().zip(self.history.all()) {
            for id in &view.replicas {
                let Some(load) = loads.get_mut(id) else { continue };
                load.replicas += 1;
                if view.leader == Some(*id) {
                    load.leaders += 1;
                    let traffic = measured.traffic().unwrap_or(0);
                    load.bytes_per_second = load.bytes_per_second.map(|sum| sum + traffic);
                }
            }
        }
        loads.into_values().collect()
    }
}

/// Derives the balancer's state, and one sentence that explains it, from `status`. `hold` is the
/// reason why no move may start, and `confirmation` is how much longer the imbalance must persist.
fn summary(
    status: &BalancerStatus,
    mode: BalancerMode,
    hold: Option<&Hold>,
    confirmation: Option<Duration>,
) -> (BalancerState, String) {
    let (moves, bytes) = (plural(status.planned_moves, "move"), human_bytes(status.planned_bytes));
    let has_plan = status.planned_moves > 0;
    // A wait matters only if it delays a move.
    let hold = hold.filter(|hold| hold.hides_plan() || mode == BalancerMode::On && has_plan);
    match (hold, confirmation) {
        _ if !status.moving.is_empty() => {
            let rest =
                hold.map_or_else(|| format!("{} waiting", status.planned_moves), Hold::to_string);
            (
                BalancerState::Moving,
                format!("{} in flight; {rest}", plural(status.moving.len(), "move")),
            )
        }
        _ if mode == BalancerMode::Off => (BalancerState::Off, "self-balancing is off".to_owned()),
        (Some(hold), _) => (BalancerState::Holding, hold.to_string()),
        _ if has_plan && mode == BalancerMode::Advise => {
            (BalancerState::Advising, format!("{moves} would balance the cluster, copying {bytes}"))
        }
        (None, left) if has_plan => {
            let when = left.map_or_else(|| "the next measurement".to_owned(), remaining);
            (
                BalancerState::Holding,
                format!("{moves} will start after {when}, if the imbalance lasts"),
            )
        }
        _ if !status.obstacles.is_empty() => {
            (BalancerState::Obstructed, "the cluster cannot be balanced any further".to_owned())
        }
        _ => (BalancerState::Balanced, "the cluster is balanced".to_owned()),
    }
}
