//! Runs the fault profiles: short simulations of one kind of fault each, which panic on a violation.
//!
//! `KELD_SIM_PROFILE_SEEDS` is the number of seeds per profile.

use super::{BASE, variable};
use keld_env::sim::SplitMix;
use std::ops::Range;

const SEEDS: u64 = 2;

/// A profile takes all its choices from the generator.
pub(in crate::tests) type Profile = fn(&mut SplitMix);

/// The seeds to run: `default` of them, or as many as the environment variable `name` says.
pub(in crate::tests) fn seeds(name: &str, default: u64) -> Range<u64> {
    let alone = variable("KELD_SIM_SEED");
    let base = alone.or(variable("KELD_SIM_BASE")).unwrap_or(BASE);
    base..base + alone.map(|_| 1).or(variable(name)).unwrap_or(default)
}

pub(in crate::tests) fn run(profile: Profile) {
    for seed in seeds("KELD_SIM_PROFILE_SEEDS", SEEDS) {
        println!("KELD_SIM_SEED={seed}");
        profile(&mut SplitMix::new(seed));
    }
}

/// Panics unless the first seed of `profile` detects `bug`, with a message that contains `reason`.
#[cfg(debug_assertions)]
pub(in crate::tests) fn assert_detected(
    bug: keld_types::InjectedBug,
    profile: Profile,
    reason: &str,
) {
    keld_types::InjectedBug::plant(Some(bug));
    let outcome = std::panic::catch_unwind(|| profile(&mut SplitMix::new(BASE)));
    keld_types::InjectedBug::plant(None);

    let Err(panic) = outcome else { panic!("{bug:?} is not detected") };
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    assert!(text.contains(reason), "{bug:?} is detected for another reason: {text}");
}
