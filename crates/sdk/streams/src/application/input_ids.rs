//! Detects that an input topic has been recreated since the application started.
//!
//! The consumer detects that only for a partition that stays assigned. A deletion can also cause a
//! rebalance, after which the new topic has no committed offset and is read from its start.

use super::ApplicationError;
use super::topic_layout::Layout;
use keld_client::ClusterMetadata;
use keld_types::{TopicId, TopicName};
use std::collections::BTreeMap;

/// The IDs that the input topics had at the start.
#[derive(Debug)]
pub(super) struct InputIds {
    cluster_id: Option<String>,
    ids: BTreeMap<TopicName, TopicId>,
}

impl InputIds {
    pub(super) fn of(layout: &Layout, metadata: &ClusterMetadata) -> Self {
        let mut ids = BTreeMap::new();
        for (_, name, _) in layout.subtopologies.iter().flat_map(|place| &place.topics) {
            let id = metadata.topics.get(name).map(|topic| topic.id);
            ids.extend(id.filter(|id| *id != TopicId::ZERO).map(|id| (name.clone(), id)));
        }
        Self { cluster_id: metadata.cluster_id.clone(), ids }
    }

    /// Whether the topic `name` has been deleted and undeleted since the start.
    pub(super) fn is_undeleted(&self, cached: &ClusterMetadata, name: &TopicName) -> bool {
        let ids = cached.topics.get(name).zip(self.ids.get(name));
        ids.is_some_and(|(now, before)| now.id != *before && now.id.continues(*before))
    }

    /// A consumer fetches by the ID in its cache, so `cached` has the ID of every record's topic.
    pub(super) fn check(&self, cached: &ClusterMetadata) -> Result<(), ApplicationError> {
        // After a failover to a mirror, the same records have other topic IDs.
        if cached.cluster_id != self.cluster_id {
            return Ok(());
        }

        for (name, before) in &self.ids {
            let now = cached.topics.get(name).map_or(*before, |topic| topic.id);
            if now != *before && now != TopicId::ZERO && !now.continues(*before) {
                return Err(ApplicationError::Topics(format!(
                    "topic {name} was deleted or recreated, so its records may be lost: restart \
                     the application to read the new topic"
                )));
            }
        }
        Ok(())
    }
}
