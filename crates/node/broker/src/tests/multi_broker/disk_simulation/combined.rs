//! Three brokers under a random combination of all disk faults (`docs/design/simulation.md`).
//!
//! A seed chooses the topic's cleanup policy, the kinds of faults, and their order and overlap. When
//! they have ended, the partition must take writes again, and every replica must be in sync, report
//! no damage and satisfy the [`oracle`].
//!
//! `KELD_SIM_DISK_SEEDS` is the number of seeds. A seed that fails does not stop the others, and
//! prints its faults, the nodes' logs and each replica's state.

mod faults;
mod history;
mod oracle;
mod run;
mod workload;

use crate::tests::simulation::profiles;
use history::History;
use keld_env::sim::SplitMix;
use run::Run;
use std::panic::{AssertUnwindSafe, catch_unwind};

const SEEDS: u64 = 12;
/// The number of failed seeds whose history is printed.
const HISTORIES_MAX: usize = 3;

/// Runs one seed, and returns why it has failed.
fn failure(seed: u64, history: &History) -> Option<String> {
    let simulate = || Run::new(SplitMix::new(seed), history.clone()).simulate();
    match history.capture(|| catch_unwind(AssertUnwindSafe(simulate))) {
        Ok(result) => result.err(),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
            Some(format!("a panic: {text}"))
        }
    }
}

#[test]
fn committed_records_survive_combined_disk_faults() {
    let seeds = profiles::seeds("KELD_SIM_DISK_SEEDS", SEEDS);
    let is_traced = std::env::var_os("KELD_SIM_TRACE").is_some();
    let mut failed = Vec::new();
    let mut faults = 0;
    for seed in seeds.clone() {
        let history = History::new(is_traced);
        let reason = failure(seed, &history);
        if is_traced || (reason.is_some() && failed.len() < HISTORIES_MAX) {
            println!("{}", history.text());
        }
        if let Some(reason) = reason {
            println!("KELD_SIM_SEED={seed} fails: {reason}");
            failed.push(seed);
        }
        faults += history.faults();
    }

    println!("seeds {seeds:?}: {faults} faults, {} failures", failed.len());
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

/// The single-fault profiles detect all five disk bugs. These show that each check of the combined
/// simulation can fail too.
#[cfg(debug_assertions)]
#[test]
fn the_combined_simulation_detects_injected_bugs() {
    use keld_types::InjectedBug;
    for bug in [
        InjectedBug::ShortestLogElected,
        InjectedBug::ScrubSkipsChecksums,
        InjectedBug::TombstonesExpireByTime,
    ] {
        InjectedBug::plant(Some(bug));
        let detect = |seed: u64| Some((seed, failure(seed, &History::new(false))?));
        let detected = (1..=100).find_map(detect);
        InjectedBug::plant(None);

        let (seed, reason) = detected.unwrap_or_else(|| panic!("{bug:?} is not detected"));
        println!("{bug:?} is detected by seed {seed}: {reason}");
    }
}
