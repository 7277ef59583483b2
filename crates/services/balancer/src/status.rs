//! The balancer's report, which the elected broker serves to commands, health and the console.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_config::BalancerMode;
use keld_types::BrokerId;
use serde::{Deserialize, Serialize};

use crate::placement_plan::{Goal, HotPartition, Obstacle};
use crate::planned_change::PlannedChange;

/// The state of the balancer's control loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BalancerState {
    /// Self-balancing is turned off (mode `off`).
    Off,
    /// The cluster has one broker, so there is nothing to balance.
    SingleBroker,
    /// The balancer has not measured the cluster yet.
    Starting,
    /// The cluster is balanced: no partition move would be worth its cost.
    Balanced,
    /// The cluster misses a balancing goal, but no partition move would improve it.
    Obstructed,
    /// The balancer has planned partition moves, but only reports them because its mode is
    /// `advise`.
    Advising,
    /// The balancer is waiting, and may not start any partition move now.
    Holding,
    /// The balancer is executing its plan of partition moves.
    Moving,
    /// A state that this version does not know, reported by a newer broker.
    #[default]
    #[serde(other)]
    Unknown,
}

impl BalancerState {
    /// The state's name in tables and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::SingleBroker => "single_broker",
            Self::Starting => "starting",
            Self::Balanced => "balanced",
            Self::Obstructed => "obstructed",
            Self::Advising => "advising",
            Self::Holding => "holding",
            Self::Moving => "moving",
            Self::Unknown => "unknown",
        }
    }
}

/// The state, the plan and the recent moves of self-balancing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BalancerStatus {
    /// The ID of the broker that was elected to run the balancer.
    pub elected: i32,
    /// `off`, `advise` or `on`.
    pub mode: String,
    /// The control loop's current state.
    pub state: BalancerState,
    /// One sentence that describes the balancer's state and the reason for it.
    pub message: String,
    /// When the sizes were last measured, in Unix milliseconds.
    pub measured_at_ms: Option<i64>,
    /// Each broker's load at the last measurement.
    pub brokers: Vec<BrokerLoad>,
    /// The first 1,000 moves that have not started, in their order.
    pub plan: Vec<PlannedChange>,
    /// The number of moves that have not started.
    pub planned_moves: usize,
    /// The number of bytes that the planned moves will copy.
    pub planned_bytes: u64,
    /// The moves in flight.
    pub moving: Vec<PlannedChange>,
    /// The throttle of the moves in flight, in bytes per second per receiving broker.
    pub throttle: Option<u64>,
    /// The recent p99 produce latency in milliseconds. It is measured only while the self-balancing
    /// mode is `on`.
    pub produce_p99_ms: Option<f64>,
    /// The baseline p99 produce latency in milliseconds, measured while no replica is being copied.
    pub baseline_p99_ms: Option<f64>,
    /// The last 50 finished moves, newest first.
    pub recent: Vec<FinishedMove>,
    /// The number of moves that have finished since this broker was elected, by goal.
    pub finished_moves: BTreeMap<Goal, u64>,
    /// The number of bytes copied by the moves counted in `finished_moves`.
    pub finished_bytes: u64,
    /// The balancing goals, such as even disk use, that no partition move can achieve, each with
    /// its cause.
    pub obstacles: Vec<Obstacle>,
    /// The partitions that receive too much traffic for any broker.
    pub hot_partitions: Vec<HotPartition>,
    /// The IDs of the brokers that restart too often to take part in balancing.
    pub flapping: Vec<i32>,
    /// The error of a failed admin request of the balancer. It is kept for one settle period, the
    /// time that the balancer waits after a change in the cluster.
    pub error: Option<String>,
    /// Messages for the operator about unreachable balancing goals, hot partitions, brokers that
    /// keep restarting, and the balancer's last failed request.
    pub problems: Vec<Problem>,
}

/// A condition that self-balancing cannot fix.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    /// A description of the problem.
    pub message: String,
    /// The suggested fix for the operator.
    pub remedy: String,
    /// Whether this problem leaves partitions with fewer replicas than they should have.
    pub endangers_data: bool,
}

/// The load on one broker, as the balancer reports it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BrokerLoad {
    /// The broker's ID.
    pub broker: i32,
    /// The broker's rack, if it has one.
    pub rack: Option<String>,
    /// `up`, `down`, `dead`, `drained`, `demoted`, `flapping` or `cordoned`.
    pub state: String,
    /// The total size in bytes of the broker's replicas. `None` if the broker did not respond.
    pub disk_bytes: Option<u64>,
    /// The number of replicas.
    pub replicas: usize,
    /// The number of partitions that the broker leads.
    pub leaders: usize,
    /// The rate at which producers write to the partitions that the broker leads. `None` until the
    /// partitions' sizes have been measured twice.
    pub bytes_per_second: Option<u64>,
}

/// A move that has finished.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FinishedMove {
    /// When the move finished, in Unix milliseconds.
    pub at_ms: i64,
    /// The partition move that finished.
    pub change: PlannedChange,
}

impl BalancerStatus {
    /// The status of a balancer that has no measurements.
    pub fn idle(elected: BrokerId, mode: BalancerMode, brokers: usize) -> Self {
        let (state, message) = match (mode, brokers) {
            (BalancerMode::Off, _) => (BalancerState::Off, "self-balancing is off"),
            (_, ..2) => (BalancerState::SingleBroker, "a single broker has nothing to balance"),
            _ => (BalancerState::Starting, "the brokers have not been measured yet"),
        };
        let (mode, message) = (mode_name(mode).to_owned(), message.to_owned());
        Self { elected: elected.get(), mode, state, message, ..Self::default() }
    }

    /// Returns this balancer status with its self-balancing mode set to `mode`.
    pub fn in_mode(mut self: Arc<Self>, mode: BalancerMode) -> Arc<Self> {
        if self.mode != mode_name(mode) {
            mode_name(mode).clone_into(&mut Arc::make_mut(&mut self).mode);
        }
        self
    }

    /// Fills `problems` with an operator message for each unreachable balancing goal, hot
    /// partition, flapping broker and request error in this status.
    pub(super) fn list_problems(&mut self) {
        let problem = |message, remedy| Problem { message, remedy, endangers_data: false };
        let obstacles = self.obstacles.iter().map(|it| Problem {
            endangers_data: it.goal == Goal::LostReplica,
            ..problem(it.message.clone(), it.remedy.clone())
        });
        let hot = self.hot_partitions.iter().map(|it| problem(it.message(), it.remedy()));
        let flapping = self.flapping.iter().map(|id| {
            problem(
                format!("broker {id} is flapping: it keeps restarting, so it gets no replicas or leaders"),
                format!("check the log of broker {id}; it takes part again once it is stable"),
            )
        });
        let failed = self.error.iter().map(|error| {
            let remedy =
                format!("check the log of broker {}; the request is retried", self.elected);
            problem(format!("a request of the balancer failed: {error}"), remedy)
        });
        self.problems = obstacles.chain(hot).chain(flapping).chain(failed).collect();
    }
}

/// The value of `keld.balancer.mode`.
pub(super) fn mode_name(mode: BalancerMode) -> &'static str {
    match mode {
        BalancerMode::Off => "off",
        BalancerMode::Advise => "advise",
        BalancerMode::On => "on",
    }
}
