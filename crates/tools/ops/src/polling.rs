//! Paces the loops that wait for a change in the cluster.

use std::time::Duration;

use keld_client::Admin;
use keld_env::Monotonic;
use keld_types::Backoff;
use parking_lot::Mutex;

/// The first of the growing intervals. Most changes take much less time than the longest interval.
pub(crate) const FIRST_INTERVAL: Duration = Duration::from_millis(20);

/// The intervals and the deadline of one wait.
pub(crate) struct Polling<'a> {
    admin: &'a Admin,
    intervals: Mutex<Backoff>,
    deadline: Option<Monotonic>,
}

impl<'a> Polling<'a> {
    /// Starts a wait without a deadline.
    pub(crate) fn every(admin: &'a Admin, interval: Duration) -> Self {
        Self { admin, intervals: Mutex::new(Backoff::new(interval, interval)), deadline: None }
    }

    /// Like [`Self::every`], but the intervals start short and double up to `interval_max`.
    pub(crate) fn growing(admin: &'a Admin, interval_max: Duration) -> Self {
        let intervals = Mutex::new(Backoff::new(FIRST_INTERVAL, interval_max));
        Self { admin, intervals, deadline: None }
    }

    /// Sets the deadline to `timeout` from now.
    pub(crate) fn within(self, timeout: Duration) -> Self {
        let deadline = self.admin.client().env().clock.monotonic() + timeout;
        Self { deadline: Some(deadline), ..self }
    }

    /// Sleeps for one interval. Returns `false` at once if the deadline has passed.
    pub(crate) async fn wait(&self) -> bool {
        let clock = &self.admin.client().env().clock;
        let now = clock.monotonic();
        if self.deadline.is_some_and(|deadline| now >= deadline) {
            return false;
        }

        let interval = self.intervals.lock().next_delay();
        clock.sleep_until(now + interval).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use keld_client::{Client, ClientConfig};
    use keld_env::sim::Simulation;

    use super::*;

    #[test]
    fn only_a_growing_wait_starts_short() {
        let mut simulation = Simulation::new(1);
        let process = simulation.process("polling");
        let env = process.env().clone();
        let waits = simulation.run(&process, async move {
            let admin = Admin::new(Client::lazy(env.clone(), ClientConfig::new(Vec::new())));
            let interval = Duration::from_millis(50);
            let mut waits = Vec::new();
            for polling in [Polling::every(&admin, interval), Polling::growing(&admin, interval)] {
                for _ in 0..3 {
                    let began = env.clock.monotonic();
                    assert!(polling.wait().await);
                    waits.push(env.clock.monotonic().saturating_sub(began).as_millis());
                }
            }
            waits
        });
        assert_eq!(waits.expect("ends"), [50, 50, 50, 20, 40, 50]);
    }
}
