//! Lists and deletes the objects of compacted partitions' copies.

use super::object_io::store_problem;
use keld_catalog::{Chunk, DeletedTopic, PartitionKey, Problem, generations, object_keys};
use keld_object_store::ObjectStore;

/// Lists the chunk objects in which a compacted partition has been copied to the object store.
pub(super) async fn list(
    store: &dyn ObjectStore,
    key: PartitionKey,
) -> Result<Vec<Chunk>, Problem> {
    let objects = store.list(&object_keys::copies(key), "").await.map_err(store_problem)?;
    Ok(objects.iter().filter_map(|object| Chunk::parse(&object.name, object.bytes)).collect())
}

/// Deletes the old generations (full copies) of a compacted partition from the object store. Keeps
/// the newest complete one that began by `before_ms`, and all later ones.
pub(super) async fn prune(
    store: &dyn ObjectStore,
    key: PartitionKey,
    before_ms: i64,
) -> Result<(), Problem> {
    let mut chunks = list(store, key).await?;
    let all = generations(chunks.clone());
    let oldest = all.iter().rfind(|it| it.is_complete() && it.started_ms <= before_ms);
    chunks.retain(|chunk| oldest.is_some_and(|oldest| chunk.generation_ms < oldest.started_ms));
    delete(store, key, chunks).await
}

/// Deletes the object store copies of all partitions of a compacted topic.
pub(super) async fn delete_topic(
    store: &dyn ObjectStore,
    topic: &DeletedTopic,
) -> Result<(), Problem> {
    for index in 0..topic.partitions {
        let key = (topic.id, index);
        delete(store, key, list(store, key).await?).await?;
    }
    Ok(())
}

pub(super) async fn delete(
    store: &dyn ObjectStore,
    key: PartitionKey,
    chunks: Vec<Chunk>,
) -> Result<(), Problem> {
    for chunk in chunks {
        store
            .delete(&format!("{}/{}", object_keys::copies(key), chunk.name()))
            .await
            .map_err(store_problem)?;
    }
    Ok(())
}
