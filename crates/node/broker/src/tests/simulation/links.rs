//! Simulates two clusters of three nodes, named west and east and joined by cluster links. A random
//! seed decides which faults are injected.
//!
//! An [`migration_script`] mirrors a topic from west to east, adds partitions, moves a group, and promotes
//! or fails over the mirror. Then it makes west a mirror of east (failback), and promotes west
//! again. The [`oracle`] knows every acknowledged record and committed offset. It checks them
//! against the reported lag and after each promotion.
//!
//! `KELD_SIM_LINK_SEEDS` is the number of seeds; `KELD_SIM_BASE` and `KELD_SIM_SEED` work as for
//! the five-node simulation.

mod faults;
mod migration_script;
mod oracle;
mod workload;

use super::nodes::{Slot, properties};
use super::run::{Failure, Report};
use crate::tests::support::formatted_in;
use faults::Faults;
use keld_env::Clock as _;
use keld_env::sim::{Crash, Process, Simulation};
use oracle::{Oracle, Side};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The simulated time between two checks of the mirror lag that the cluster link reports.
const STEP: Duration = Duration::from_millis(100);
/// The simulated time after which a run of the cluster link simulation counts as stuck.
const DURATION_MAX: Duration = Duration::from_secs(600);
/// The number of seeds for the cluster link simulation, unless the environment variable
/// `KELD_SIM_LINK_SEEDS` is set.
const SEEDS: u64 = 20;

fn slots() -> Vec<Slot> {
    let of_side = |side: Side| {
        side.nodes().map(move |id| {
            // One controller per cluster is enough to fence and replace a leader, and costs least.
            let voter = *side.nodes().start();
            let mut properties = properties(id, voter..=voter);
            properties.set("offsets.topic.num.partitions", "2");
            Slot::new(id, formatted_in(side.cluster_id(), id), properties)
        })
    };
    [Side::West, Side::East].into_iter().flat_map(of_side).collect()
}

struct World {
    simulation: Simulation,
    slots: Vec<Slot>,
    client: Process,
    oracle: Arc<Oracle>,
    faults: Faults,
}

/// Runs the two-cluster link simulation for one seed.
pub(super) fn run(seed: u64) -> Result<Report, Box<Failure>> {
    let mut simulation = Simulation::new(seed);
    let client = simulation.process("client");
    let oracle = Arc::new(Oracle::new(client.env()));
    let mut world = World { simulation, slots: slots(), client, oracle, faults: Faults::new(seed) };
    let outcome = world.run_operator();
    let steps = world.simulation.steps();
    let report = Report {
        trace: steps,
        simulated: world.simulation.clock().monotonic(),
        steps,
        faults: world.faults.count,
        acknowledged: world.oracle.acknowledged_count(),
        transactions: 0,
    };
    // Drop the tasks, to break their reference cycle with the simulation.
    for slot in &mut world.slots {
        slot.end(&Crash::Killed, Duration::ZERO);
    }
    world.client.kill();
    match outcome {
        Ok(()) => Ok(report),
        Err(reason) => Err(Box::new(Failure { seed, reason, journal: world.oracle.journal() })),
    }
}

impl World {
    fn run_operator(&mut self) -> Result<(), String> {
        let outcome = Arc::new(OnceLock::new());
        let (env, oracle, done) =
            (self.client.env().clone(), Arc::clone(&self.oracle), Arc::clone(&outcome));
        let script = async move { done.set(migration_script::run(env, oracle).await).unwrap() };
        self.client.env().spawn.spawn("operator", Box::pin(script));
        while self.simulation.clock().monotonic() < DURATION_MAX {
            self.faults.step(&mut self.simulation, &mut self.slots, &self.oracle)?;
            self.simulation.run_for(STEP).map_err(|stall| stall.to_string())?;
            self.oracle.check_reported_lag(&self.slots)?;
            if let Some(outcome) = outcome.get() {
                return outcome.clone();
            }
        }
        Err(format!("the operator did not finish within {DURATION_MAX:?}"))
    }
}

#[test]
fn links_lose_nothing_through_promotion_failover_and_failback() {
    super::check_seeds(run, super::variable("KELD_SIM_LINK_SEEDS").unwrap_or(SEEDS));
}

#[test]
fn a_link_seed_is_deterministic() {
    let seed = super::variable("KELD_SIM_BASE").unwrap_or(super::BASE);
    let runs = [run(seed), run(seed)].map(|run| run.map_err(|failed| failed.reason));
    assert_eq!(runs[0], runs[1], "seed {seed}");
}
