//! The partitions of which the share coordinator keeps state for a group.

use keld_types::{PartitionIndex, TopicId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// Partitions of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Partitions {
    pub(crate) name: TopicName,
    pub(crate) partitions: BTreeSet<PartitionIndex>,
}

/// Partitions by topic; no topic without one.
pub(crate) type ByTopic = BTreeMap<TopicId, Partitions>;

/// ```text
/// (nothing) → initializing → initialized → deleting → (nothing)
/// ```
///
/// A partition that is initialized can be initializing as well: the group is set to other offsets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StatePartitions {
    /// The share coordinator was asked to begin.
    pub(crate) initializing: ByTopic,
    /// It has begun: these can be read.
    pub(crate) initialized: ByTopic,
    /// It was asked to forget them.
    pub(crate) deleting: BTreeMap<TopicId, TopicName>,
}

impl StatePartitions {
    pub(super) fn begin(&mut self, news: &ByTopic) {
        add(&mut self.initializing, news);
        self.deleting.retain(|topic, _| !news.contains_key(topic));
    }

    /// These have begun.
    pub(super) fn finish(&mut self, done: &ByTopic) {
        self.abandon(done);
        add(&mut self.initialized, done);
    }

    /// These could not begin.
    pub(super) fn abandon(&mut self, failed: &ByTopic) {
        for (topic, failed) in failed {
            if let Some(known) = self.initializing.get_mut(topic) {
                known.partitions.retain(|partition| !failed.partitions.contains(partition));
            }
        }
        self.initializing.retain(|_, known| !known.partitions.is_empty());
    }

    /// Forgets topics that are gone.
    pub(super) fn without(&self, topics: &BTreeSet<TopicId>) -> Self {
        let mut rest = self.clone();
        rest.initializing.retain(|topic, _| !topics.contains(topic));
        rest.initialized.retain(|topic, _| !topics.contains(topic));
        rest.deleting.retain(|topic, _| !topics.contains(topic));
        rest
    }
}

/// Adds partitions.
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
