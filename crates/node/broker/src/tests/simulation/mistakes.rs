//! Injects known bugs, each of which a simulation must detect.
//!
//! `KELD_SIM_MISTAKE` names one bug to test alone.

use super::{Scenario, THREADS, links, run, run_caught};
use keld_types::Mistake;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// The bugs, each with the seed at which the search begins: one that detected it before.
const MISTAKES: [(Mistake, u64); 16] = [
    (Mistake::MinIsrIgnored, 11),
    (Mistake::AcknowledgedUncommitted, 1),
    (Mistake::AcknowledgedWithoutOffice, 3),
    (Mistake::DivergenceUntold, 15),
    (Mistake::ShrinkCountsEarly, 2),
    (Mistake::AnyFollowerCommits, 2),
    (Mistake::LeaderCountsUnsynced, 11),
    (Mistake::FollowerTellsUnsynced, 23),
    (Mistake::FlushWithoutSync, 3),
    (Mistake::RetryNotRecognized, 1),
    (Mistake::AnyReplicaElected, 1),
    (Mistake::VotesTwice, 20),
    (Mistake::VoteNotSynced, 3),
    (Mistake::ControllerCountsUnsynced, 3),
    (Mistake::AbortedUntold, 9),
    (Mistake::MarkerGivenUp, 49),
];

/// The same for the simulation of links.
const LINK_MISTAKES: [(Mistake, u64); 5] = [
    (Mistake::SourceLeaderTrusted, 1),
    (Mistake::AddedPartitionsIgnored, 1),
    (Mistake::UnfollowedPartitionsSkipped, 1),
    (Mistake::UnknownLagIsZero, 1),
    (Mistake::LinkOverwritesOffsets, 1),
];

/// The number of seeds within which a bug must be detected.
const SEEDS_PER_MISTAKE: u64 = 1000;

#[test]
fn planted_mistakes_are_noticed() {
    search(run::run, &MISTAKES);
}

#[test]
fn planted_link_mistakes_are_noticed() {
    search(links::run, &LINK_MISTAKES);
}

/// Plants each of `mistakes` in turn, and panics unless a seed of `scenario` fails.
fn search(scenario: Scenario, mistakes: &[(Mistake, u64)]) {
    let only = std::env::var("KELD_SIM_MISTAKE").ok();
    let next = AtomicU64::new(0);
    let unnoticed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed) as usize;
                    let Some((mistake, first)) = mistakes.get(at).copied() else { return };
                    if only.as_ref().is_some_and(|only| *only != format!("{mistake:?}")) {
                        continue;
                    }
                    Mistake::plant(Some(mistake));
                    let seeds = first..first + SEEDS_PER_MISTAKE;
                    let noticed = seeds.clone().find_map(|seed| run_caught(scenario, seed).err());
                    Mistake::plant(None);
                    match noticed {
                        Some(failure) => println!(
                            "{mistake:?} is noticed by seed {}: {}",
                            failure.seed,
                            failure.reason.lines().next().unwrap_or_default()
                        ),
                        None => unnoticed
                            .lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .push((mistake, seeds)),
                    }
                }
            });
        }
    });
    let unnoticed = unnoticed.into_inner().unwrap_or_else(PoisonError::into_inner);
    assert!(unnoticed.is_empty(), "not noticed: {unnoticed:?}");
}
