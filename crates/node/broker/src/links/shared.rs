//! What the tasks of all links work with.

use crate::brokers::Brokers;
use crate::controller::{ControllerClient, NewTopics};
use crate::coordination::Groups;
use crate::facts::Facts;
use crate::replicas::partitions::PartitionTable;
use crate::share_state::Persister;
use keld_links::{MIRROR_LINK, Marks};
use keld_metadata::{ClusterImage, ConfigResource, ConfigResourceType};
use keld_types::TopicName;
use std::collections::BTreeMap;
use std::sync::Arc;

/// See the module.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) facts: Arc<Facts>,
    pub(super) partitions: Arc<PartitionTable>,
    pub(super) controller: Arc<ControllerClient>,
    pub(super) groups: Arc<Groups>,
    pub(super) share_states: Arc<Persister>,
    pub(super) topics: Arc<NewTopics>,
    /// For the ends of partitions that have no replica here.
    pub(super) brokers: Brokers,
}

/// What a topic of this cluster is as a mirror.
pub(super) fn marks_of(image: &ClusterImage, name: &TopicName) -> Marks {
    Marks::of(image.config(&ConfigResource::topic(name.as_str())).map(|options| &**options))
}

impl Shared {
    /// The mirrors of a link.
    pub(super) fn mirrors(&self, link: &str) -> BTreeMap<TopicName, Marks> {
        let image = self.facts.image();
        let topics = image.configs.iter().filter(|(resource, options)| {
            resource.resource_type == ConfigResourceType::Topic && options.contains_key(MIRROR_LINK)
        });
        topics
            .map(|(resource, options)| {
                (TopicName::new(resource.name.as_str()), Marks::of(Some(options)))
            })
            .filter(|(name, marks)| {
                marks.link.as_deref() == Some(link) && image.topic(name).is_some()
            })
            .collect()
    }

    /// Whether this node looks after the topics of links: the first of those that serve.
    pub(super) fn is_keeper(&self) -> bool {
        let image = self.facts.image();
        let first = image.brokers.values().find(|broker| broker.is_active());
        first.is_some_and(|broker| broker.id == self.facts.config().node_id)
    }
}
