//! The schedule of the active controller's periodic tasks.

use keld_config::NodeConfig;
use std::time::Duration;

/// The interval at which leaders move into their topics' racks. It is much shorter than that of
/// preferred elections, because traffic between racks costs money in the meantime.
const LEADER_RACK_INTERVAL: Duration = Duration::from_secs(5);

/// A periodic task's interval and next due time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeriodicTask {
    interval: Duration,
    due_at: Duration,
}

impl PeriodicTask {
    const fn new(interval: Duration) -> Self {
        Self { interval, due_at: Duration::MAX }
    }

    /// Schedules the next run after the interval, or immediately if work remains.
    fn reschedule(&mut self, now: Duration, has_more: bool) {
        self.due_at = if has_more { now } else { now.saturating_add(self.interval) };
    }
}

/// The active controller's periodic tasks. None is due before [`PeriodicTasks::activate`].
#[derive(Clone, Debug)]
pub(crate) struct PeriodicTasks {
    /// The schedule of the periodic preferred leader election. `None` unless
    /// `auto.leader.rebalance.enable` is set.
    pub(crate) balance: Option<PeriodicTask>,
    /// The schedule of the periodic unclean leader election, for topics that allow it.
    pub(crate) unclean: Option<PeriodicTask>,
    /// The schedule of the periodic removal of expired delegation tokens. `None` unless
    /// `delegation.token.secret.key` is set.
    pub(crate) tokens: Option<PeriodicTask>,
    /// The schedule of the elections for `keld.leader.rack`. `None` while no topic has that option.
    pub(crate) leader_racks: Option<PeriodicTask>,
}

impl PeriodicTasks {
    pub(crate) fn new(config: Option<&NodeConfig>) -> Self {
        let time = |value: i64| u64::try_from(value).unwrap_or(1).max(1);
        let Some(config) = config else {
            return Self { balance: None, unclean: None, tokens: None, leader_racks: None };
        };
        let (replication, delegation) = (&config.replication, &config.delegation);
        let balance_s = time(replication.leader_imbalance_check_interval_seconds);
        let unclean_ms = time(replication.unclean_leader_election_interval_ms);
        Self {
            balance: replication
                .auto_leader_rebalance_enable
                .then(|| PeriodicTask::new(Duration::from_secs(balance_s))),
            unclean: Some(PeriodicTask::new(Duration::from_millis(unclean_ms))),
            tokens: delegation.secret.as_ref().map(|_| {
                PeriodicTask::new(Duration::from_millis(time(delegation.check_interval_ms)))
            }),
            leader_racks: None,
        }
    }

    /// Schedules the elections for `keld.leader.rack`, starting at once.
    pub(crate) fn start_leader_racks(&mut self, now: Duration) {
        self.leader_racks = Some(PeriodicTask { interval: LEADER_RACK_INTERVAL, due_at: now });
    }

    pub(crate) fn activate(&mut self, now: Duration) {
        let tasks = [&mut self.balance, &mut self.unclean, &mut self.tokens];
        for task in tasks.into_iter().flatten() {
            task.reschedule(now, false);
        }
    }

    /// Returns the time from `now` until the controller's next periodic task is due.
    pub(crate) fn due_in(&self, now: Duration) -> Duration {
        let tasks =
            [self.balance, self.unclean, self.tokens, self.leader_racks].into_iter().flatten();
        tasks.map(|task| task.due_at.saturating_sub(now)).min().unwrap_or(Duration::MAX)
    }

    /// Returns whether the periodic `task` is due. If it is, its next run is scheduled before this
    /// one starts, so that a failed run is not retried immediately.
    pub(crate) fn begin(task: &mut Option<PeriodicTask>, now: Duration) -> bool {
        let due = task.as_mut().filter(|task| task.due_at <= now);
        due.map(|task| task.reschedule(now, false)).is_some()
    }

    /// Reschedules `task` after a run, immediately if work remains.
    pub(crate) fn end(task: &mut Option<PeriodicTask>, now: Duration, has_more: bool) {
        if let Some(task) = task {
            task.reschedule(now, has_more);
        }
    }
}
