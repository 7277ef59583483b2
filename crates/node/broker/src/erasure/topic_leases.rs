//! The leases with which renames, cutovers and erasures exclude each other
//! (`docs/design/topic-history.md`). They are kept only in memory.

use keld_diagnostics::LeaseQuery;
use keld_env::Monotonic;
use keld_types::TopicId;
use std::collections::BTreeMap;

/// The holder of each topic's lease, and the time at which it expires.
#[derive(Debug, Default)]
pub(super) struct TopicLeases(BTreeMap<TopicId, (String, Monotonic)>);

impl TopicLeases {
    /// The holder of the topic's lease, unless that is `own`.
    pub(super) fn rival(&mut self, topic: TopicId, own: &str, now: Monotonic) -> Option<String> {
        self.0.retain(|_, (_, expiry)| now < *expiry);
        self.0.get(&topic).map(|(holder, _)| holder.clone()).filter(|holder| holder != own)
    }

    /// Applies `query`, or returns the other holder.
    pub(super) fn apply(
        &mut self,
        topic: TopicId,
        query: LeaseQuery<'_>,
        now: Monotonic,
    ) -> Option<String> {
        let (LeaseQuery::Acquire(holder) | LeaseQuery::Release(holder)) = query;
        if let Some(rival) = self.rival(topic, holder, now) {
            return Some(rival);
        }

        match query {
            LeaseQuery::Acquire(_) => {
                self.0.insert(topic, (holder.to_owned(), now + LeaseQuery::DURATION))
            }
            LeaseQuery::Release(_) => self.0.remove(&topic),
        };
        None
    }
}
