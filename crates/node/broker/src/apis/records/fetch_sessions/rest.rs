//! Partitions of a follower's large session that nothing happens to are not read by each of its fetches:
//! else a record would wait for thousands of them on its way to the followers.
//!
//! A partition rests when a fetch found the follower in sync and at its end. It is woken when the
//! follower names it, when it rings the session's alarm, and by a sweep over all, of which each fetch
//! does as much as time has passed. So the leader goes on knowing when the follower was last caught up,
//! and what rings no alarm is late by one sweep at most.

use keld_env::Monotonic;
use keld_replication::Alarm;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// All partitions of a smaller session are read each time.
const PARTITIONS_MIN: usize = 64;

/// Which partitions of a session rest. It knows them by their places.
#[derive(Debug)]
pub(super) struct Rest {
    pub(super) alarm: Arc<Alarm>,
    /// The others.
    pub(super) awake: BTreeSet<u64>,
    /// What the sweep has still to go over, and when it last went on.
    sweep: Range<u64>,
    swept: Monotonic,
}

impl Rest {
    /// With all awake; `None` where they are too few.
    pub(super) fn of<T>(partitions: &BTreeMap<u64, T>, now: Monotonic) -> Option<Self> {
        (partitions.len() >= PARTITIONS_MIN).then(|| {
            let awake = partitions.keys().copied().collect();
            Self { alarm: Arc::default(), awake, sweep: 0..0, swept: now }
        })
    }

    /// Wakes those that have rung, and gives those of them that rested.
    pub(super) fn wake_rung<'a, T>(&mut self, partitions: &'a BTreeMap<u64, T>) -> Vec<&'a T> {
        let rung = self.alarm.take().into_iter();
        rung.filter_map(|place| partitions.get(&place).filter(|_| self.awake.insert(place)))
            .collect()
    }

    /// Wakes those whose turn it is in a sweep that takes `period`.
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
        if left > 0 {
            self.swept = now;
        }
        while left > 0 {
            match partitions.range(self.sweep.clone()).next() {
                Some((place, _)) => {
                    self.awake.insert(*place);
                    self.sweep.start = place + 1;
                    left -= 1;
                }
                // Those that get a later place meanwhile were read for that.
                None => self.sweep = 0..last + 1,
            }
        }
    }
}
