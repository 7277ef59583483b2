//! Plans a replica fetcher's next request: applies backoffs, the replication throttle and the
//! pacing of moved replicas. Replicas in the ISR are neither throttled nor paced.

use super::move_pacing::{self, Pace};
use super::{FetchLimits, Key, Task, Tracked, key_of};
use keld_env::Monotonic;
use keld_replication::{Allowance, FollowerPosition, Partition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The plan for a replica fetcher's next request: which partitions to fetch from which position,
/// and which to omit or throttle.
#[derive(Default)]
pub(super) struct FetchPlan {
    /// The fetch position of each partition whose entry in the fetch session may have changed.
    /// `None` removes the partition from the session.
    pub(super) positions: Vec<(Key, Option<FollowerPosition>)>,
    /// The partitions that this fetch request omits because they are backing off or throttled.
    pub(super) left_out: BTreeSet<Key>,
    /// The maximum bytes to fetch for each partition that is throttled or paced.
    throttled: BTreeMap<Key, i32>,
    /// How long until the throttle or the pacing lets the omitted partitions be fetched again.
    /// `None` if they omit none.
    pub(super) pause: Option<Duration>,
    /// Whether the request is the first for a moved replica, whose lag is therefore unknown.
    asks_for_lag: bool,
    /// The time until the first of the omitted partitions ends its backoff, if any is backing off.
    backoff: Option<Duration>,
    /// The largest follower lag in committed records, including the partitions that this fetch
    /// omits.
    pub(super) lag_max: i64,
}

impl FetchPlan {
    fn leave_out(&mut self, key: Key) {
        self.positions.push((key, None));
        self.left_out.insert(key);
    }

    fn pause_for(&mut self, key: Key, pause: Duration) {
        self.pause = Some(self.pause.map_or(pause, |other| other.min(pause)));
        self.leave_out(key);
    }
}

impl Task {
    /// Returns whether the next request fetches ahead. If not, the caller must call
    /// `FetchAhead::stop` and wait for the syncs.
    pub(super) fn plan_fetch_ahead(&mut self) -> bool {
        if !self.ahead.take_permission() {
            return false;
        }
        let Some(candidates) = self.partitions_ahead() else { return false };

        // Some have become durable since their last response, or have a new leader epoch.
        for key in &candidates {
            self.refresh(key, Duration::ZERO);
        }
        let Some(unsynced) = self.partitions_ahead() else { return false };

        self.ahead.unreported.retain(|(partition, _)| unsynced.contains(&key_of(partition)));
        for key in &unsynced {
            if let Some(tracked) = self.tracked.get(key)
                && self.session.sent(key) != Some(&tracked.position)
            {
                self.ahead.unreported.push_back((Arc::clone(&tracked.partition), tracked.position));
            }
        }
        self.ahead.unsynced = unsynced;
        true
    }

    /// The partitions that await a sync, if there are some and all of them can fetch ahead.
    fn partitions_ahead(&self) -> Option<BTreeSet<Key>> {
        let mut keys = BTreeSet::new();
        for key in &self.unsettled {
            let Some(tracked) = self.tracked.get(key) else { continue };
            if tracked.position.is_repair {
                return None;
            }
            if tracked.position.awaits_durability {
                let is_healthy = tracked.is_in_sync && tracked.failures == 0;
                if !is_healthy || !tracked.partition.can_fetch_ahead() {
                    return None;
                }
                keys.insert(*key);
            }
        }
        (!keys.is_empty() && self.now() >= self.ahead.suspended_until).then_some(keys)
    }

    /// Plans the next replica fetch request. To keep the ISR intact, only out-of-sync partitions
    /// are throttled. They share the bytes that the throttle allows, or are omitted if it allows
    /// none.
    pub(super) fn wanted(&mut self, now: Monotonic) -> FetchPlan {
        let mut wanted = FetchPlan::default();
        let paced = self.paced(now);
        let pace = self.pacing.pace(&paced, now);
        let allowance = self.shared.throttles.follower.allowance(now);
        for key in &self.unsettled {
            let Some(tracked) = self.tracked.get(key) else {
                wanted.positions.push((*key, None));
                continue;
            };
            wanted.lag_max = wanted.lag_max.max(tracked.lag);
            if tracked.until > now {
                let left = tracked.until - now;
                wanted.backoff = Some(wanted.backoff.map_or(left, |other| other.min(left)));
                wanted.leave_out(*key);
                continue;
            }
            let is_throttled = allowance != Allowance::Unlimited
                && !tracked.is_in_sync
                && tracked.partition.is_throttled_following()
                && !self.is_in_isr(&tracked.partition);
            if is_throttled && let Some(pause) = allowance.pause() {
                wanted.pause_for(*key, pause);
                continue;
            }
            let is_unasked = !tracked.has_caught_up && tracked.lag == 0;
            wanted.asks_for_lag |= is_unasked && self.is_moved(&tracked.partition);
            match pace.filter(|_| paced.binary_search(key).is_ok()) {
                Some(Pace::Fetch(turn, _)) if turn != *key => {
                    wanted.leave_out(*key);
                    continue;
                }
                Some(Pace::Pause(pause)) => {
                    wanted.pause_for(*key, pause);
                    continue;
                }
                Some(Pace::Fetch(..)) | None => {}
            }
            wanted.positions.push((*key, Some(tracked.position)));
            if is_throttled {
                wanted.throttled.insert(*key, 0);
            }
        }
        let share = allowance.bytes_max() / wanted.throttled.len().max(1);
        let share = i32::try_from(share).unwrap_or(i32::MAX).max(1);
        wanted.throttled.values_mut().for_each(|max| *max = share);
        if let Some(Pace::Fetch(key, bytes_max)) = pace {
            let max = wanted.throttled.entry(key).or_insert(bytes_max);
            *max = bytes_max.min(*max);
        }
        wanted
    }

    /// The moved replicas that must give way to clients' writes now, in order.
    fn paced(&self, now: Monotonic) -> Vec<Key> {
        let is_paced = |tracked: &Tracked| {
            let is_behind = tracked.lag > 0 && !tracked.has_caught_up && tracked.until <= now;
            is_behind && self.pacing.is_active(now) && self.is_moved(&tracked.partition)
        };
        let keys = self.unsettled.iter().copied();
        keys.filter(|key| self.tracked.get(key).is_some_and(is_paced)).collect()
    }

    fn is_moved(&self, partition: &Partition) -> bool {
        let local = self.node_context.config().node_id;
        let image = self.node_context.image_now();
        image.partition(partition.id()).is_some_and(|known| move_pacing::is_moved(known, local))
    }

    /// Whether the cluster metadata lists this broker in the partition's ISR. Producers wait for
    /// such a replica, so it is not throttled even before its first fetch from a new leader.
    fn is_in_isr(&self, partition: &Partition) -> bool {
        let local = self.node_context.config().node_id;
        let image = self.node_context.image_now();
        image.partition(partition.id()).is_some_and(|known| known.isr.contains(&local))
    }

    pub(super) fn limits(&self, wanted: &FetchPlan) -> FetchLimits {
        let config = self.node_context.config();
        let replication = &config.replication;
        // End the long poll when an omitted partition becomes eligible again.
        let pause = wanted.pause.into_iter().chain(wanted.backoff).min();
        let pause = pause.and_then(|pause| i32::try_from(pause.as_micros().div_ceil(1000)).ok());
        let bytes_max = if wanted.asks_for_lag { move_pacing::FIRST_BYTES } else { i32::MAX };
        FetchLimits {
            replica: config.node_id,
            broker_epoch: self.node_context.broker_epoch(),
            max_wait_ms: replication.replica_fetch_wait_max_ms.min(pause.unwrap_or(i32::MAX)),
            min_bytes: replication.replica_fetch_min_bytes,
            max_bytes: replication.replica_fetch_response_max_bytes.min(bytes_max),
            partition_max_bytes: replication.replica_fetch_max_bytes,
            throttled: wanted.throttled.clone(),
        }
    }
}
