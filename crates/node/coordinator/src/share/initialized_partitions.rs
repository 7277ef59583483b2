//! Tracks which of a share group's partitions have state in the share coordinator.

use keld_types::{PartitionIndex, TopicId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// A topic name with a set of its partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Partitions {
    pub(crate) name: TopicName,
    pub(crate) partitions: BTreeSet<PartitionIndex>,
}

/// Sets of partitions, keyed by topic ID. No topic has an empty set.
pub(crate) type ByTopic = BTreeMap<TopicId, Partitions>;

/// The lifecycle of a share group's partitions in the share coordinator.
///
/// ```text
/// (nothing) → initializing → initialized → deleting → (nothing)
/// ```
///
/// An initialized partition is also initializing while its offset is being reset.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StatePartitions {
    /// The partitions whose state the share coordinator has been asked to initialize.
    pub(crate) initializing: ByTopic,
    /// The partitions whose state is initialized in the share coordinator, so that they can be
    /// assigned to members.
    pub(crate) initialized: ByTopic,
    /// The topics whose state the share coordinator has been asked to delete.
    pub(crate) deleting: BTreeMap<TopicId, TopicName>,
}

impl StatePartitions {
    pub(super) fn begin(&mut self, news: &ByTopic) {
        add(&mut self.initializing, news);
        self.deleting.retain(|topic, _| !news.contains_key(topic));
    }

    /// Records that the share coordinator has initialized the state of the partitions in `done`.
    pub(super) fn finish(&mut self, done: &ByTopic) {
        self.abandon(done);
        add(&mut self.initialized, done);
    }

    /// Stops tracking the partitions in `failed` as initializing, because the share coordinator
    /// could not initialize their state.
    pub(super) fn abandon(&mut self, failed: &ByTopic) {
        for (topic, failed) in failed {
            if let Some(known) = self.initializing.get_mut(topic) {
                known.partitions.retain(|partition| !failed.partitions.contains(partition));
            }
        }
        self.initializing.retain(|_, known| !known.partitions.is_empty());
    }

    /// Returns a copy of the share group's partition sets that omits `topics`.
    pub(super) fn without(&self, topics: &BTreeSet<TopicId>) -> Self {
        let mut rest = self.clone();
        rest.initializing.retain(|topic, _| !topics.contains(topic));
        rest.initialized.retain(|topic, _| !topics.contains(topic));
        rest.deleting.retain(|topic, _| !topics.contains(topic));
        rest
    }
}

/// Adds the partitions in `news` to those in `to`.
pub(super) fn add(to: &mut ByTopic, news: &ByTopic) {
    for (topic, Partitions { name, partitions }) in news {
        if partitions.is_empty() {
            continue;
        }
        let known = to
            .entry(*topic)
            .or_insert_with(|| Partitions { name: name.clone(), partitions: BTreeSet::new() });
        known.partitions.extend(partitions);
    }
}
