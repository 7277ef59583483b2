//! Simulates three whole nodes with tiered topics, while faults are injected into the nodes and the
//! object store.
//!
//! Producers write, and readers fetch random old offsets and look up timestamps. Meanwhile nodes
//! are killed, paused and cut off, replicas move, and the store delays, fails, loses responses,
//! applies writes late and damages bytes. [`oracle`] checks the invariants T1 to T8 of
//! `docs/design/tiered-storage.md`. `KELD_SIM_TIERING_SEEDS` is the number of seeds.

pub(super) mod faults;
mod history;
mod oracle;
mod readers;
mod seeded_run;

use super::run::{Failure, Report};
use super::{check_seeds, variable};

/// The number of seeds, unless `KELD_SIM_TIERING_SEEDS` is set.
const SEEDS: u64 = 20;

/// Runs the tiered storage simulation for one seed.
pub(super) fn run(seed: u64) -> Result<Report, Box<Failure>> {
    seeded_run::run(seed)
}

#[test]
fn tiered_topics_keep_their_invariants_under_faults() {
    check_seeds(run, variable("KELD_SIM_TIERING_SEEDS").unwrap_or(SEEDS));
}

#[test]
fn a_tiering_seed_is_deterministic() {
    let runs = [run(1), run(1)].map(|run| run.map_err(|failure| failure.reason));
    assert_eq!(runs[0], runs[1]);
}
