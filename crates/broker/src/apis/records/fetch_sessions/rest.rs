//! Partitions of a follower's large session that nothing happens to are not read by each of its fetches:
//! else a record would wait for thousands of them on its way to the followers.
//!
//! A partition rests when a fetch found the follower in sync and at its end. It is woken when the
//! follower names it, when it rings the session's alarm, and by a sweep over all, of which each fetch
//! does as much as time has passed. So the leader goes on knowing when the follower was last caught up,
//! and what rings no alarm is late by one sweep at most.

use super::{FetchContext, Interest, Session, lock, next_epoch};
use keld_env::Monotonic;
use keld_replication::Alarm;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// All partitions of a smaller session are read each time.
const PARTITIONS_MIN: usize = 64;

/// Which partitions of a session rest.
#[derive(Debug)]
pub(super) struct Rest {
    alarm: Arc<Alarm>,
    /// The places of the others.
    pub(super) awake: BTreeSet<u64>,
    /// Places that the sweep has still to go over, and when it last went on.
    sweep: Range<u64>,
    swept: Monotonic,
}

impl FetchContext {
    /// The session, while this is its newest request.
    fn session(&self) -> Option<MutexGuard<'_, Session>> {
        let Self::Incremental { request, session } = self else { return None };
        Some(lock(session)).filter(|session| session.epoch == next_epoch(request.epoch))
    }

    /// Lets partitions of a follower rest from now on, if they are many, and wakes those whose turn it
    /// is in a sweep that takes `period`. Gives the alarm that the others ring.
    pub(crate) fn sweep(&self, now: Monotonic, period: Duration) -> Option<Arc<Alarm>> {
        let mut session = self.session()?;
        let Session { rest, partitions, next_place, .. } = &mut *session;
        if rest.is_none() && partitions.len() < PARTITIONS_MIN {
            return None;
        }
        let rest = rest.get_or_insert_with(|| {
            let awake = partitions.keys().copied().collect();
            Rest { alarm: Arc::default(), awake, sweep: 0..0, swept: now }
        });
        let rung = rest.alarm.take().into_iter();
        rest.awake.extend(rung.filter(|place| partitions.contains_key(place)));
        let passed = now.saturating_sub(rest.swept).as_nanos();
        let due = passed * partitions.len() as u128 / period.as_nanos().max(1);
        let mut left = usize::try_from(due).unwrap_or(usize::MAX).min(partitions.len());
        if left > 0 {
            rest.swept = now;
        }
        while left > 0 {
            match partitions.range(rest.sweep.clone()).next() {
                Some((place, _)) => {
                    rest.awake.insert(*place);
                    rest.sweep.start = place + 1;
                    left -= 1;
                }
                // Those that get a later place meanwhile were read for that.
                None => rest.sweep = 0..*next_place,
            }
        }
        Some(Arc::clone(&rest.alarm))
    }

    /// Wakes those that have rung while this request waits; `None` when a later one has come.
    pub(crate) fn take_woken(&self) -> Option<Vec<Interest>> {
        let mut session = self.session()?;
        let Session { rest, partitions, .. } = &mut *session;
        let rest = rest.as_mut()?;
        let woken = rest.alarm.take().into_iter().filter_map(|place| {
            let cached = partitions.get(&place)?;
            rest.awake.insert(place).then(|| cached.interest.clone())
        });
        Some(woken.collect())
    }

    /// Lets those rest that can be left with the alarm under their places.
    pub(crate) fn let_rest<'a, L: FnOnce(&Arc<Alarm>, u64) -> bool>(
        &self,
        calm: impl Iterator<Item = (&'a Interest, L)>,
    ) {
        let Some(mut session) = self.session() else { return };
        let Session { rest: Some(rest), places, .. } = &mut *session else { return };
        for (interest, leave) in calm {
            if let Some(place) = places.get(&interest.key())
                && leave(&rest.alarm, *place)
            {
                rest.awake.remove(place);
            }
        }
    }
}
