//! Lets a consumer stay in its group without polling.

use super::Consumer;
use super::group::Group;
use keld_transport::timer;
use std::sync::Arc;

impl Consumer {
    /// Keeps the consumer in its group without fetching, and returns when the group needs a
    /// [`poll`](Self::poll), for example to rebalance. The time does not count against
    /// `max.poll.interval.ms`.
    ///
    /// It returns at once unless the consumer is a member of a classic group. It is cancel safe.
    pub async fn idle(&mut self) {
        self.fetches.cancel();
        let Some(Group::Classic(member)) = &self.group else { return };

        let clock = Arc::clone(&self.client.env().clock);
        while self.next_assignment.is_none() && member.is_settled() {
            let now = clock.monotonic();
            member.polled(now);
            let renewal = now.saturating_add(self.config.poll_interval_max / 2);
            timer::until(&*clock, renewal, member.changed()).await.ok();
        }
    }
}
