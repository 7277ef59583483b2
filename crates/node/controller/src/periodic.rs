//! When the active controller has to do what it does from time to time.

use keld_config::NodeConfig;
use std::time::Duration;

/// One task: how often, and when next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Task {
    interval: Duration,
    due_at: Duration,
}

impl Task {
    const fn new(interval: Duration) -> Self {
        Self { interval, due_at: Duration::MAX }
    }

    /// Runs again after its interval, or at once when a round could not do all.
    fn again(&mut self, now: Duration, has_more: bool) {
        self.due_at = if has_more { now } else { now.saturating_add(self.interval) };
    }
}

/// The tasks of an active controller; none is due before [`Periodic::activate`].
#[derive(Clone, Debug)]
pub(crate) struct Periodic {
    /// Moves leadership back to preferred replicas; `None` without `auto.leader.rebalance.enable`.
    pub(crate) balance: Option<Task>,
    /// Elects uncleanly where that is allowed.
    pub(crate) unclean: Option<Task>,
    /// Ends delegation tokens whose time is over; `None` without `delegation.token.secret.key`.
    pub(crate) tokens: Option<Task>,
}

impl Periodic {
    pub(crate) fn new(config: Option<&NodeConfig>) -> Self {
        let time = |value: i64| u64::try_from(value).unwrap_or(1).max(1);
        let Some(config) = config else {
            return Self { balance: None, unclean: None, tokens: None };
        };
        let (replication, delegation) = (&config.replication, &config.delegation);
        let balance_s = time(replication.leader_imbalance_check_interval_seconds);
        let unclean_ms = time(replication.unclean_leader_election_interval_ms);
        Self {
            balance: replication
                .auto_leader_rebalance_enable
                .then(|| Task::new(Duration::from_secs(balance_s))),
            unclean: Some(Task::new(Duration::from_millis(unclean_ms))),
            tokens: delegation
                .secret
                .as_ref()
                .map(|_| Task::new(Duration::from_millis(time(delegation.check_interval_ms)))),
        }
    }

    pub(crate) fn activate(&mut self, now: Duration) {
        let tasks = [&mut self.balance, &mut self.unclean, &mut self.tokens];
        for task in tasks.into_iter().flatten() {
            task.again(now, false);
        }
    }

    /// How long until a task is due.
    pub(crate) fn due_in(&self, now: Duration) -> Duration {
        let tasks = [self.balance, self.unclean, self.tokens].into_iter().flatten();
        tasks.map(|task| task.due_at.saturating_sub(now)).min().unwrap_or(Duration::MAX)
    }

    /// Whether a task is due; it is not any more then, even when it fails.
    pub(crate) fn begin(task: &mut Option<Task>, now: Duration) -> bool {
        let due = task.as_mut().filter(|task| task.due_at <= now);
        due.map(|task| task.again(now, false)).is_some()
    }

    /// A round of a task is over; it is due at once when it could not do all.
    pub(crate) fn end(task: &mut Option<Task>, now: Duration, has_more: bool) {
        if let Some(task) = task {
            task.again(now, has_more);
        }
    }
}
