//! Decides which copies of deleted compacted topics a purge covers, and which must outlast their
//! grace period (`docs/design/topic-history.md`).

use super::broker_handles::{CatalogParts, overrides};
use super::cluster_description::{is_restoring, storage_of};
use super::copy_objects;
use super::inherited_objects::InheritedObjects;
use super::object_io::store_problem;
use super::stored_history::StoredHistory;
use crate::tiering::erasure_requests::RemoteOutcome;
use keld_catalog::{DeletedTopic, Id, Mark, Problem, Storage, TopicEntry};
use keld_links::{Origins, TopicHistory};
use keld_metadata::{ClusterImage, TopicImage};
use keld_tiering::StoreRole;
use keld_types::{ErasedOffsets, Offset, PartitionIndex, TopicId, TopicIdPartition};
use std::collections::BTreeSet;

pub(super) struct DeletedCopies<'a> {
    parts: &'a CatalogParts,
    /// The deleted topics of this cluster's catalog, each of which has its own deadline.
    listed: BTreeSet<TopicId>,
    purged: BTreeSet<TopicId>,
    needed: BTreeSet<TopicId>,
}

impl<'a> DeletedCopies<'a> {
    /// `mark` is the newest one in the store.
    pub(super) fn new(
        parts: &'a CatalogParts,
        image: &ClusterImage,
        mark: Option<&Mark>,
        deleted: &[DeletedTopic],
    ) -> Self {
        let node = parts.node_context.config();
        let listed: BTreeSet<TopicId> = deleted.iter().map(|it| it.id.topic_id()).collect();
        let mut history = TopicHistory::default();
        for id in &listed {
            history.add_id(*id);
        }

        let mut purged = BTreeSet::new();
        for id in node.topics.purged_ids.iter().filter_map(|id| id.parse().ok()).map(TopicId::new) {
            purged.insert(id);
            purged.extend(history.earlier_ids(id));
        }

        let mut needed = BTreeSet::new();
        for topic in image.topics.values().filter(|_| !listed.is_empty()) {
            let is_copied = storage_of(&node, image, &topic.name) == Some(Storage::Copied);
            if is_restoring(image, &topic.name) || (is_copied && !has_own_copy(topic, mark)) {
                history.add_topic(topic.id, Origins::of(overrides(image, &topic.name)));
                needed.extend(history.ancestors(topic.id).iter().map(|it| it.id));
            }
        }
        Self { parts, listed, purged, needed }
    }

    /// Whether the topic `id` was purged, under this ID or a later one.
    pub(super) fn is_purged(&self, id: Id) -> bool {
        self.purged.contains(&id.topic_id())
    }

    /// Whether a topic that got its records from `id` has no copy of its own yet.
    pub(super) fn is_needed(&self, id: Id) -> bool {
        self.needed.contains(&id.topic_id())
    }

    pub(super) async fn delete(&self, topic: &DeletedTopic) -> Result<(), Problem> {
        if self.is_purged(topic.id) && !topic.origins.is_empty() && !topic.keeps_source {
            self.purge_sources(topic).await?;
        }
        copy_objects::delete_topic(self.parts.store(), topic).await
    }

    /// Deletes the lost cluster's objects from which `topic` was restored, unless they have further
    /// records or a live topic comes from them too.
    async fn purge_sources(&self, topic: &DeletedTopic) -> Result<(), Problem> {
        if self.parts.remote.store.current_role().await.map_err(store_problem)? != StoreRole::Owner
        {
            return Ok(());
        }
        let store = self.parts.store();
        let history = StoredHistory::read(self.parts, store).await?;
        let image = self.parts.node_context.image();

        let erased = &ErasedOffsets::default().with_floor(Offset::new(i64::MAX));
        for source in history.topics.ancestors(topic.id.topic_id()) {
            let is_live = |id| image.topic_by_id(id).is_some();
            let has_user = is_live(source.id)
                || history.descendants(source.id).iter().any(|it| is_live(it.id));
            if has_user || self.listed.contains(&source.id) {
                continue;
            }

            for index in 0..topic.partitions {
                let partition = TopicIdPartition {
                    topic_id: topic.id.topic_id(),
                    partition: PartitionIndex::new(index),
                };
                let objects =
                    InheritedObjects { parts: self.parts, history: &history, partition, erased };
                objects.erase_ancestor(&source, &mut RemoteOutcome::default()).await?;
            }
        }
        Ok(())
    }
}

pub(super) fn is_restored(topic: &TopicEntry) -> bool {
    Origins::of(Some(&topic.configs)).0.iter().any(|origin| origin.ranges.is_some())
}

fn has_own_copy(topic: &TopicImage, mark: Option<&Mark>) -> bool {
    topic.partitions.keys().all(|index| {
        let marked = mark.and_then(|mark| mark.partition((topic.id.into(), index.get())));
        marked.is_some_and(|it| it.stored > 0 || it.start == it.end)
    })
}
