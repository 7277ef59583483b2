//! The IDs under which a topic's records can be stored (`docs/design/topic-history.md`).
//!
//! A rename, an undelete and a restore each give a topic a new ID. Erasure, purge and restore all
//! find the other IDs here.

use crate::remote_segment_origins::{Origin, Origins};
use crate::topic_lineage::{Lineage, TopicFamily};
use keld_types::{Offset, PartitionIndex, TopicId, Uuid};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The most renames in a row that are followed if none of the IDs in between is known.
const RENAMES_MAX: usize = 32;

/// The known topic IDs, and which of them got its records from which.
#[derive(Clone, Debug, Default)]
pub struct TopicHistory {
    origins: BTreeMap<TopicId, Origins>,
    /// The known IDs, by the first half of each ID that renames or an undelete derive from them,
    /// and then in the order in which they were added.
    predecessors: BTreeMap<(u64, usize), TopicId>,
}

/// A topic that has some of another topic's records, at the same offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelatedTopic {
    /// The topic's ID.
    pub id: TopicId,
    /// The end of the common offsets, by partition index. `None` if no restore separates the two.
    ends: Option<Vec<Offset>>,
}

impl RelatedTopic {
    /// Whether only renames and undeletes separate the two topics, so that they are one topic.
    pub fn is_same_topic(&self) -> bool {
        self.ends.is_none()
    }

    /// The offset below which both topics have the same records in `partition`.
    pub fn common_end(&self, partition: PartitionIndex) -> Offset {
        let Some(ends) = &self.ends else { return Offset::new(i64::MAX) };
        let index = usize::try_from(partition.get()).ok();
        index.and_then(|index| ends.get(index)).copied().unwrap_or(Offset::ZERO)
    }

    /// Goes one step further back, to `origin`.
    fn through(&self, origin: &Origin) -> Self {
        let ends = origin.ranges.as_ref().map(|ranges| {
            let partitions = (0..).map(PartitionIndex::new).zip(ranges);
            partitions.map(|(index, range)| range.end.min(self.common_end(index))).collect()
        });
        Self { id: origin.id, ends: ends.or_else(|| self.ends.clone()) }
    }
}

impl TopicHistory {
    /// Adds an ID whose origins are unknown, such as one in the name of a directory.
    pub fn add_id(&mut self, id: TopicId) {
        if self.origins.contains_key(&id) {
            return;
        }
        self.origins.insert(id, Origins::default());

        let renamed = std::iter::successors(Some(id), |id| Some(id.after_rename()));
        for later in renamed.take(RENAMES_MAX) {
            let half = later.continuation(Uuid::ZERO).uuid().most_significant();
            self.predecessors.insert((half, self.origins.len()), id);
        }
    }

    /// Adds a topic with the value of its `keld.remote.origin`.
    pub fn add_topic(&mut self, id: TopicId, origins: Origins) {
        self.add_id(id);
        for origin in &origins.0 {
            self.add_id(origin.id);
        }
        if !origins.0.is_empty() {
            self.origins.insert(id, origins);
        }
    }

    /// The topics from which `id` got records, directly or not.
    pub fn ancestors(&self, id: TopicId) -> Vec<RelatedTopic> {
        let mut ancestors = Vec::new();
        let mut visited = BTreeSet::new();
        let mut queue = VecDeque::from([RelatedTopic { id, ends: None }]);
        while let Some(topic) = queue.pop_front() {
            if !visited.insert(topic.id) {
                continue;
            }

            let half = topic.id.uuid().most_significant();
            for (_, earlier) in self.predecessors.range((half, 0)..=(half, usize::MAX)) {
                queue.push_front(RelatedTopic { id: *earlier, ..topic.clone() });
            }
            let mut earlier = topic.clone();
            for origin in self.origins.get(&topic.id).into_iter().flat_map(|it| &it.0).rev() {
                earlier = earlier.through(origin);
                queue.push_back(earlier.clone());
            }
            ancestors.extend((topic.id != id).then_some(topic));
        }
        ancestors
    }

    /// The IDs that the topic `id` had before it was renamed or undeleted.
    pub fn earlier_ids(&self, id: TopicId) -> Vec<TopicId> {
        self.ancestors(id).into_iter().filter(RelatedTopic::is_same_topic).map(|it| it.id).collect()
    }

    /// The families of `id` and of its ancestors. Two topics that share one can have the same records.
    pub fn families(&self, id: TopicId) -> BTreeSet<TopicFamily> {
        self.ancestors(id).iter().map(|it| it.id).chain([id]).map(TopicFamily::of).collect()
    }

    /// Whether a rename by copying of `source` created the topic that now has the ID `id`.
    pub fn succeeds(&self, id: TopicId, source: TopicId) -> bool {
        let mut ids = self.earlier_ids(id).into_iter().chain([id]);
        ids.any(|id| Lineage::of(id) == Lineage::of_successor(source))
    }

    /// For each ID, the topics that got records from it.
    pub fn descendants(&self) -> BTreeMap<TopicId, Vec<RelatedTopic>> {
        let mut descendants: BTreeMap<TopicId, Vec<RelatedTopic>> = BTreeMap::new();
        for id in self.origins.keys().copied() {
            for ancestor in self.ancestors(id) {
                descendants.entry(ancestor.id).or_default().push(RelatedTopic { id, ..ancestor });
            }
        }
        descendants
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> TopicId {
        TopicId::new(Uuid::from_parts(number * 1_000_003, number * 7919))
    }

    fn origins(text: &str) -> Origins {
        Origins::parse(text).expect("valid")
    }

    #[test]
    fn renames_and_undeletes_are_followed_without_any_origin() {
        let undeleted = id(1).after_rename().after_rename().continuation(id(9).uuid());
        let mut history = TopicHistory::default();
        for known in [id(1), id(2), undeleted] {
            history.add_id(known);
        }

        assert_eq!(history.earlier_ids(undeleted.after_rename()), [undeleted, id(1)]);
        assert_eq!(history.earlier_ids(id(2)), []);
    }

    #[test]
    fn each_restore_limits_the_common_offsets() {
        let mut history = TopicHistory::default();
        history.add_id(id(1));
        history.add_topic(id(2), origins(&format!("a:{}:0-5,0-9", id(1).after_rename())));
        history.add_topic(id(3), origins(&format!("a:{}:0-8,0-7,0-3", id(2))));

        let ends = |topics: &[RelatedTopic], id| {
            let topic = topics.iter().find(|it| it.id == id).expect("related");
            [0, 1, 2].map(|index| topic.common_end(PartitionIndex::new(index)).get())
        };
        assert_eq!(ends(&history.ancestors(id(3)), id(1)), [5, 7, 0]);
        assert_eq!(ends(&history.descendants()[&id(1)], id(3)), [5, 7, 0]);
        assert_eq!(history.earlier_ids(id(3)), []);
    }

    #[test]
    fn a_cycle_of_origins_ends() {
        let mut history = TopicHistory::default();
        history.add_topic(id(1), origins(&format!("a:{}", id(2))));
        history.add_topic(id(2), origins(&format!("a:{}", id(1))));
        assert_eq!(history.earlier_ids(id(1)), [id(2)]);
    }
}
