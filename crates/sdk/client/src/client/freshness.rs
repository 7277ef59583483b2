//! Tracks when each topic in the metadata cache was fetched.
//!
//! Several readers can share one cache, and each refreshes only its own topics. So a refresh must
//! not make the other topics count as fresh.

use std::collections::{BTreeMap, BTreeSet};

use keld_env::Monotonic;
use keld_types::TopicName;

use crate::config::ClientConfig;

/// The topics that a Metadata request asks for.
#[derive(Clone, Debug)]
pub(crate) enum Topics {
    None,
    All,
    These(BTreeSet<TopicName>),
}

/// A part of the metadata cache.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CachePart<'a> {
    /// The broker list, which every response has.
    Brokers,
    /// The list of all topics.
    TopicList,
    Topic(&'a TopicName),
}

#[derive(Debug)]
pub(super) struct Freshness {
    /// How often the cache was marked stale.
    invalidations: u64,
    brokers: Refresh,
    topic_list: Refresh,
    /// The topics that were fetched after `topic_list`.
    topics: BTreeMap<TopicName, Refresh>,
}

#[derive(Clone, Copy, Debug)]
struct Refresh {
    at: Monotonic,
    invalidations: u64,
}

impl Freshness {
    pub(super) fn new(now: Monotonic) -> Self {
        let refresh = Refresh { at: now, invalidations: 0 };
        Self { invalidations: 0, brokers: refresh, topic_list: refresh, topics: BTreeMap::new() }
    }

    pub(super) fn invalidate(&mut self) {
        self.invalidations += 1;
    }

    pub(super) fn note_refresh(&mut self, topics: Topics, now: Monotonic) {
        let refresh = Refresh { at: now, invalidations: self.invalidations };
        self.brokers = refresh;
        match topics {
            Topics::None => {}
            Topics::All => {
                self.topic_list = refresh;
                self.topics.clear();
            }
            Topics::These(names) => self.topics.extend(names.into_iter().map(|it| (it, refresh))),
        }
    }

    pub(super) fn is_stale(
        &self,
        part: CachePart<'_>,
        now: Monotonic,
        config: &ClientConfig,
    ) -> bool {
        let refresh = match part {
            CachePart::Brokers => &self.brokers,
            CachePart::TopicList => &self.topic_list,
            CachePart::Topic(name) => self.topics.get(name).unwrap_or(&self.topic_list),
        };
        let age = now.saturating_sub(refresh.at);
        let is_invalid = refresh.invalidations != self.invalidations;

        // The backoff prevents a tight refresh loop while a partition has no leader.
        is_invalid && age >= config.retry_backoff || age > config.metadata_max_age
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refresh_leaves_other_topics_stale() {
        let config = ClientConfig::new(Vec::new());
        let [first, second] = ["first", "second"].map(TopicName::new);
        let parts = [
            CachePart::Brokers,
            CachePart::Topic(&first),
            CachePart::Topic(&second),
            CachePart::TopicList,
        ];

        for (is_marked, now) in [(true, config.retry_backoff), (false, 2 * config.metadata_max_age)]
        {
            let mut freshness = Freshness::new(Monotonic::ZERO);
            if is_marked {
                freshness.invalidate();
            }
            let later = now + config.retry_backoff;

            freshness.note_refresh(Topics::These([first.clone()].into()), now);
            let stale = parts.map(|part| freshness.is_stale(part, later, &config));
            assert_eq!(stale, [false, false, true, true]);

            freshness.note_refresh(Topics::All, now);
            assert_eq!(parts.map(|part| freshness.is_stale(part, later, &config)), [false; 4]);
        }
    }
}
