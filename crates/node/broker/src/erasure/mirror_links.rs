//! The links of other clusters that mirror this cluster's topics, so that an erasure can name them.
//!
//! A source has no record of its mirrors, but a link regularly describes their configs. These
//! sightings are kept only in memory.

use keld_env::Monotonic;
use keld_links::{TopicFamily, TopicHistory};
use keld_types::TopicId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a silent link is remembered. A paused or promoted mirror still has the records.
const RETENTION: Duration = Duration::from_hours(24);

/// Clients choose their IDs, so the number and the length of the names are bounded.
const LINKS_MAX: usize = 64;
const NAME_CHARS_MAX: usize = 100;

/// The time at which each link last described each topic.
#[derive(Debug, Default)]
pub(super) struct MirrorLinks(BTreeMap<String, BTreeMap<TopicId, Monotonic>>);

impl MirrorLinks {
    pub(super) fn note(&mut self, link: &str, topics: Vec<TopicId>, now: Monotonic) {
        self.expire(now);
        let link: String =
            link.chars().filter(|it| !it.is_control()).take(NAME_CHARS_MAX).collect();
        if self.0.len() < LINKS_MAX || self.0.contains_key(&link) {
            self.0.entry(link).or_default().extend(topics.into_iter().map(|id| (id, now)));
        }
    }

    /// The links that mirror `topic`, or did under an earlier ID. Only an ID for which `is_gone`
    /// holds can be one.
    pub(super) fn of(
        &mut self,
        topic: TopicId,
        is_gone: impl Fn(TopicId) -> bool,
        now: Monotonic,
    ) -> Vec<String> {
        self.expire(now);
        let mut history = TopicHistory::default();
        let mut ids = vec![topic];
        for id in self.0.values().flat_map(BTreeMap::keys).filter(|id| is_gone(**id)) {
            history.add_id(*id);
            // A rename by copying and a cutover keep only the family.
            ids.extend((TopicFamily::of(*id) == TopicFamily::of(topic)).then_some(*id));
        }

        ids.extend(history.earlier_ids(topic));
        let links = self.0.iter().filter(|(_, seen)| ids.iter().any(|id| seen.contains_key(id)));
        links.map(|(link, _)| link.clone()).collect()
    }

    fn expire(&mut self, now: Monotonic) {
        self.0.retain(|_, topics| {
            topics.retain(|_, seen_at| now < *seen_at + RETENTION);
            !topics.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::Uuid;

    #[test]
    fn a_link_is_remembered_for_a_day_and_across_a_rename() {
        let [mirrored, other] = [7, 8].map(|it| TopicId::new(Uuid::from_parts(it, it << 48)));
        let start = Monotonic::default();
        let mut links = MirrorLinks::default();
        links.note("main", vec![mirrored], start);

        assert_eq!(links.of(mirrored.after_rename(), |_| true, start), ["main"]);
        let copied = keld_links::Lineage::of_successor(mirrored).new_id(other.uuid());
        assert_eq!(links.of(copied, |_| true, start), ["main"]);
        assert!(links.of(other, |_| true, start).is_empty());
        assert!(links.of(mirrored, |_| false, start + RETENTION).is_empty());
    }
}
