//! Skips idle partitions in follower fetch sessions. Otherwise every replicated record would cost
//! an empty read of each partition in the session.
//!
//! A partition becomes idle when a fetch finds the follower in sync and at the log end. It is woken
//! when the follower lists it, when it notifies the session, or by a sweep that each fetch advances
//! in proportion to the elapsed time. The sweep keeps the follower's last caught-up time current,
//! and delays a change without notification by at most one period.

use keld_env::Monotonic;
use keld_replication::SessionNotifier;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The minimum number of partitions in a follower's fetch session for idle ones to be skipped.
/// Smaller sessions read all partitions on every fetch.
const PARTITIONS_MIN: usize = 4;

/// Tracks which partitions of a follower's fetch session are idle and can be skipped. Partitions
/// are identified by their position in the session.
#[derive(Debug)]
pub(super) struct IdlePartitions {
    pub(super) alarm: Arc<SessionNotifier>,
    /// The positions in the fetch session of the partitions that are not idle, which every fetch
    /// reads.
    pub(super) awake: BTreeSet<u64>,
    /// The range of fetch session positions that the current sweep has yet to read. A sweep is a
    /// periodic pass that reads all partitions, even idle ones. `swept` is the time at which it
    /// last advanced.
    sweep: Range<u64>,
    swept: Monotonic,
}

impl IdlePartitions {
    /// Starts tracking a fetch session's idle partitions, with none idle yet. Returns `None` if the
    /// session has too few partitions.
    pub(super) fn of<T>(partitions: &BTreeMap<u64, T>, now: Monotonic) -> Option<Self> {
        (partitions.len() >= PARTITIONS_MIN).then(|| {
            let awake = partitions.keys().copied().collect();
            Self { alarm: Arc::default(), awake, sweep: 0..0, swept: now }
        })
    }

    /// Marks the partitions that have signalled a change as not idle, and returns those that were
    /// idle until now.
    pub(super) fn wake_notified<'a, T>(&mut self, partitions: &'a BTreeMap<u64, T>) -> Vec<&'a T> {
        let rung = self.alarm.take().into_iter();
        rung.filter_map(|place| partitions.get(&place).filter(|_| self.awake.insert(place)))
            .collect()
    }

    /// Marks the next few partitions as not idle, at a pace at which every partition of the fetch
    /// session is read once per `period`.
    pub(super) fn sweep<T>(
        &mut self,
        partitions: &BTreeMap<u64, T>,
        now: Monotonic,
        period: Duration,
    ) {
        let Some((last, _)) = partitions.last_key_value() else { return };
        let passed = now.saturating_sub(self.swept).as_nanos();
        let due = passed * partitions.len() as u128 / period.as_nanos().max(1);
        let mut left = usize::try_from(due).unwrap_or(usize::MAX).min(partitions.len());
        // Time that was too short for one more partition counts towards the next call.
        let used = period.mul_f64(left as f64 / partitions.len() as f64);
        self.swept = if left < partitions.len() { self.swept + used } else { now };
        while left > 0 {
            match partitions.range(self.sweep.clone()).next() {
                Some((place, _)) => {
                    self.awake.insert(*place);
                    self.sweep.start = place + 1;
                    left -= 1;
                }
                // A partition that moves to a later position meanwhile has just been read.
                None => self.sweep = 0..last + 1,
            }
        }
    }
}
