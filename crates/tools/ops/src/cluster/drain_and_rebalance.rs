//! Plans and executes the reassignments that drain a broker or rebalance the cluster.
//!
//! Preconditions are checked before anything changes. The replica assignment is the only state, so
//! a second run resumes an interrupted one.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use keld_client::Admin;
use keld_types::BrokerId;
use serde::Serialize;

use super::execute_reassignment::{ExecutionReport, PlanExecutor};
use super::placement_plan::{self, Layout, Move};
use super::snapshot::ClusterSnapshot;
use crate::command_error::Failure;
use crate::progress_reporter::Monitor;

/// The replica copy rate, in bytes per second per broker, that is assumed for estimating the
/// duration of an unthrottled reassignment.
const RATE_ASSUMED: u64 = 100_000_000;

/// A request to drain a broker.
#[derive(Clone, Copy, Debug)]
pub struct DrainRequest {
    /// The broker to drain. If it is down, its replicas are rebuilt on other brokers.
    pub broker: BrokerId,
    /// Whether to move only partition leadership off the broker and leave its replicas in place.
    /// That copies no data.
    pub leaders_only: bool,
    /// The replication throttle in bytes per second per broker.
    pub throttle: Option<NonZeroU64>,
}

/// A set of reassignments that has not been executed yet.
#[derive(Debug)]
pub struct ReassignmentPlan {
    layout: Layout,
    /// The unfenced brokers.
    live: BTreeSet<BrokerId>,
    /// The planned changes of preferred leaders. They copy no data, and run before the replica
    /// moves.
    leaders: Vec<Move>,
    moves: Vec<Move>,
    throttle: Option<u64>,
}

/// The displayable description of a partition reassignment plan, with its estimated duration.
#[derive(Clone, Debug, Serialize)]
pub struct PlanReport {
    /// The planned changes of preferred leaders, which run before the replica moves.
    pub leaders: Vec<PlannedChange>,
    /// The planned partition reassignments, apart from the preferred leader changes that run first.
    pub moves: Vec<PlannedChange>,
    /// The total number of bytes that the planned reassignments copy between brokers.
    pub bytes: u64,
    /// The estimated duration of the reassignments, in seconds.
    pub seconds: u64,
    /// The replica copy rate, in bytes per second per broker, from which the reassignments'
    /// duration is estimated.
    pub bytes_per_second: u64,
    /// Whether `bytes_per_second` is a replication throttle that the user requested. If `false`, it
    /// is an assumed rate for an unthrottled reassignment.
    pub throttled: bool,
}

/// The planned reassignment of one partition.
#[derive(Clone, Debug, Serialize)]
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
}

impl PlannedChange {
    /// Returns the number of replicas that this reassignment creates on other brokers. It is 0 if
    /// only the order of the replicas changes.
    pub fn copies(&self) -> usize {
        self.to.iter().filter(|id| !self.from.contains(id)).count()
    }
}

impl ReassignmentPlan {
    /// Plans to balance replicas and leaders across the brokers.
    pub async fn rebalance(admin: &Admin, throttle: Option<NonZeroU64>) -> Result<Self, Failure> {
        let (snapshot, mut plan) = Self::empty(admin, throttle).await?;
        plan.moves = ongoing_moves(&snapshot, |_| true);
        // A partition that is already being reassigned is left to the next run.
        let fresh = placement_plan::rebalance(&plan.layout).into_iter();
        plan.moves
            .extend(fresh.filter(|change| snapshot.reassignment(&change.partition).is_none()));
        Ok(plan)
    }

    /// Plans to move all leaders, then all replicas, off a broker.
    pub async fn drain(admin: &Admin, request: DrainRequest) -> Result<Self, Failure> {
        let DrainRequest { broker, leaders_only, throttle } = request;
        let (snapshot, mut plan) = Self::empty(admin, throttle).await?;
        check_known(&snapshot, broker)?;
        plan.leaders = placement_plan::leaders_away(&plan.layout, broker);
        if !leaders_only {
            plan.moves = ongoing_moves(&snapshot, |moving| moving.removing.contains(&broker));
            let moves = placement_plan::drain(&plan.layout.after(&plan.leaders), broker).map_err(|error| {
                Failure::failed(format!("broker {broker} cannot be drained: {error}")).with_hint(
                    "add a broker first, or lower the topic's replication factor with `kafka-reassign-partitions`; nothing was changed",
                )
            })?;
            plan.moves.extend(moves);
        }
        Ok(plan)
    }

    async fn empty(
        admin: &Admin,
        throttle: Option<NonZeroU64>,
    ) -> Result<(ClusterSnapshot, Self), Failure> {
        let snapshot = ClusterSnapshot::take(admin).await?;
        snapshot.check_for_planning()?;
        let live = snapshot.brokers.iter().filter(|(_, broker)| !broker.is_fenced);
        let plan = Self {
            layout: Layout::of(&snapshot),
            live: live.map(|(id, _)| *id).collect(),
            leaders: Vec::new(),
            moves: Vec::new(),
            throttle: throttle.map(NonZeroU64::get),
        };
        Ok((snapshot, plan))
    }

    /// Whether the plan changes no partition.
    pub fn is_empty(&self) -> bool {
        self.leaders.is_empty() && self.moves.is_empty()
    }

    /// Whether executing this reassignment plan has any effect. Even an empty plan has one if a
    /// throttle was requested: it removes the replication throttles that an interrupted run left
    /// behind.
    pub fn has_work(&self) -> bool {
        !self.is_empty() || self.throttle.is_some()
    }

    /// Returns the planned reassignments with their total size and estimated duration.
    pub fn report(&self) -> PlanReport {
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
        let describe = |change: &Move| PlannedChange {
            topic: change.partition.topic.to_string(),
            partition: change.partition.partition.get(),
            from: ids(&change.from),
            to: ids(&change.to),
            bytes: change.bytes_copied(),
        };
        let rate = self.throttle.unwrap_or(RATE_ASSUMED);
        PlanReport {
            leaders: self.leaders.iter().map(describe).collect(),
            moves: self.moves.iter().map(describe).collect(),
            bytes: self.moves.iter().map(Move::bytes_copied).fold(0, u64::saturating_add),
            seconds: placement_plan::estimate(&self.moves, &self.layout, rate).as_secs(),
            bytes_per_second: rate,
            throttled: self.throttle.is_some(),
        }
    }

    /// Executes the planned partition reassignments. If a stop is requested, the reassignments
    /// already started continue in the cluster.
    pub async fn execute(
        &self,
        admin: &Admin,
        monitor: &mut dyn Monitor,
    ) -> Result<ExecutionReport, Failure> {
        let env = admin.client().env();
        let executor = |throttle| PlanExecutor { env, admin, live: self.live.clone(), throttle };
        let leaders = match self.leaders.is_empty() {
            true => ExecutionReport::default(),
            false => executor(None).execute(monitor, &self.leaders).await?,
        };
        let mut report = executor(self.throttle).execute(monitor, &self.moves).await?;
        report.moved += leaders.moved;
        report.took += leaders.took;
        report.failed.extend(leaders.failed);
        Ok(report)
    }
}

/// Converts the cluster's ongoing reassignments to planned moves, so that executing the plan also
/// waits for them. Resubmitting an ongoing reassignment has no effect.
fn ongoing_moves(
    snapshot: &ClusterSnapshot,
    is_ours: impl Fn(&keld_client::Reassignment) -> bool,
) -> Vec<Move> {
    let sizes = snapshot.sizes();
    let reassignments = snapshot.reassignments.iter().flatten();
    reassignments
        .filter(|(_, moving)| is_ours(moving))
        .map(|(partition, moving)| {
            let stays = moving.replicas.iter().copied();
            let from: Vec<BrokerId> = stays.filter(|id| !moving.adding.contains(id)).collect();
            let held = from.iter().filter_map(|id| sizes.get(&(partition.clone(), *id)));
            let bytes = held.copied().max().unwrap_or(0);
            Move { partition: partition.clone(), from, to: moving.target(), bytes }
        })
        .collect()
}

fn check_known(snapshot: &ClusterSnapshot, node: BrokerId) -> Result<(), Failure> {
    let mut partitions = snapshot.topics.values().flat_map(|topic| &topic.partitions);
    if snapshot.brokers.contains_key(&node)
        || partitions.any(|partition| partition.replicas.contains(&node))
    {
        return Ok(());
    }
    let known: Vec<String> = snapshot.brokers.keys().map(ToString::to_string).collect();
    Err(Failure::failed(format!("broker {node} does not exist"))
        .with_hint(format!("the brokers are {}", known.join(", "))))
}
