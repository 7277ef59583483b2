//! Finds the objects of deleted topics that a copy connects with a given one. They can outlast the
//! brokers' record of the deletion (`docs/design/topic-history.md`).

use super::broker_handles::CatalogParts;
use super::object_io::store_problem;
use super::stored_history::StoredHistory;
use keld_catalog::{Id, Problem, object_keys};
use keld_object_store::ObjectStore;
use keld_types::TopicId;
use std::collections::BTreeSet;

/// Answers the query of a purge of `topics`.
pub(super) async fn query(parts: &CatalogParts, topics: &[Id]) -> Result<Vec<String>, Problem> {
    let history = StoredHistory::read(parts, parts.store()).await?;
    let topics: Vec<TopicId> = topics.iter().copied().map(Id::topic_id).collect();
    locations(parts, &history, &topics).await
}

/// The directories of the deleted copies and sources of `topics`. Leaves out those that only renames,
/// undeletes and restores separate from `topics`, or that a live topic has taken over.
pub(super) async fn locations(
    parts: &CatalogParts,
    history: &StoredHistory,
    topics: &[TopicId],
) -> Result<Vec<String>, Problem> {
    let mut families = BTreeSet::new();
    let mut own_ids = BTreeSet::new();
    for topic in topics {
        families.extend(history.topics.families(*topic));
        for id in history.topics.ancestors(*topic).iter().map(|it| it.id).chain([*topic]) {
            own_ids.insert(id);
            own_ids.extend(history.descendants(id).iter().map(|it| it.id));
        }
    }

    let image = parts.node_context.image();
    let mut directories = Vec::new();
    directories.extend(history.tiered.iter().map(|(id, name)| (*id, format!("{name}-{id}"))));
    directories
        .extend(history.copied.iter().map(|id| (*id, format!("{}/{id}", object_keys::COPIES))));
    directories.retain(|(id, _)| {
        let mut users = history.descendants(*id).iter().map(|it| it.id).chain([*id]);
        !own_ids.contains(id)
            && users.all(|user| image.topic_by_id(user).is_none())
            && !history.topics.families(*id).is_disjoint(&families)
    });

    let mut locations = Vec::new();
    for (_, directory) in directories {
        if has_objects(parts.store(), &directory).await? {
            locations.push(parts.store().location(&directory));
        }
    }
    Ok(locations)
}

async fn has_objects(store: &dyn ObjectStore, topic_directory: &str) -> Result<bool, Problem> {
    for partition in store.list_directories(topic_directory).await.map_err(store_problem)? {
        let directory = format!("{topic_directory}/{partition}");
        if !store.list(&directory, "").await.map_err(store_problem)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
