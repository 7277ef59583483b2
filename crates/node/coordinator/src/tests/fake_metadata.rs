//! Fake cluster metadata for tests.

use crate::{Cluster, GroupSettings, StreamsSettings, Topic, topic_hash};
use keld_types::{TopicId, TopicName, Uuid};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    topics: BTreeMap<TopicName, Topic>,
    version: i64,
    pub(super) settings: GroupSettings,
    pub(super) streams: StreamsSettings,
}

impl Topics {
    /// Sets a topic's partition count. 0 deletes it, and a recreated topic gets a new ID.
    pub(super) fn set(&mut self, name: &str, partitions: i32) {
        self.version += 1;
        let made = Uuid::from_parts(0, u64::try_from(self.version).unwrap_or(0));
        let name = TopicName::new(name);
        if partitions == 0 {
            self.topics.remove(&name);
            return;
        }
        let topic = self.topics.entry(name.clone());
        topic.or_insert(Topic { id: TopicId::new(made), name, partitions }).partitions = partitions;
    }

    /// The ID and name of every topic.
    pub(super) fn names(&self) -> Vec<(TopicId, String)> {
        self.topics.values().map(|topic| (topic.id, topic.name.to_string())).collect()
    }
}

impl Cluster for Topics {
    fn topics_version(&self) -> i64 {
        self.version
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        self.topics.get(name).cloned()
    }

    fn topic_by_id(&self, id: TopicId) -> Option<Topic> {
        self.topics.values().find(|topic| topic.id == id).cloned()
    }

    fn topic_hash(&self, name: &str) -> Option<i64> {
        self.topics.get(name).map(|topic| topic_hash(topic, |_| Vec::new()))
    }

    fn see_topics(&self, see: &mut dyn FnMut(&TopicName)) {
        self.topics.keys().for_each(see);
    }

    fn settings(&self, _group: &str) -> GroupSettings {
        self.settings
    }

    fn share_settings(&self, _group: &str) -> GroupSettings {
        self.settings
    }

    fn streams_settings(&self, _group: &str) -> StreamsSettings {
        self.streams.clone()
    }
}
