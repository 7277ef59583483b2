//! Lists, reads and deletes the objects of compacted partitions' copies.

use super::object_io::{read, store_problem};
use bytes::Bytes;
use keld_catalog::{
    Chunk, DeletedTopic, Generation, PartitionKey, Problem, generations, history_at, object_keys,
};
use keld_object_store::ObjectStore;
use keld_record::stored_batches;
use keld_types::LeaderEpoch;

/// How often a chunk is read until two reads agree on its last leader epoch.
const EPOCH_READS_MAX: usize = 4;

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

/// The complete generation that reaches furthest in the log's latest history.
pub(super) fn newest(all: &[Generation]) -> Option<&Generation> {
    history_at(all, i64::MAX).iter().filter(|it| it.is_complete()).max_by_key(|it| it.offsets.end)
}

/// Reads a chunk in `directory`. The inner error says why it is unusable.
pub(super) async fn read_chunk(
    store: &dyn ObjectStore,
    directory: &str,
    chunk: &Chunk,
) -> Result<Result<Bytes, String>, Problem> {
    let check = |bytes: Bytes| match stored_batches(bytes.clone()).last() {
        Some(Ok(last)) if last.header().next_offset().get() == chunk.end => Ok(bytes),
        _other => Err(format!("it is damaged: it does not end at offset {}", chunk.end)),
    };
    read(store, &format!("{directory}/{}", chunk.name()), check).await
}

/// The leader epoch of the last batch in the stored chunk `last`.
pub(super) async fn last_epoch(
    store: &dyn ObjectStore,
    key: PartitionKey,
    last: Option<Chunk>,
) -> Result<Option<LeaderEpoch>, Problem> {
    let Some(last) = last else { return Ok(None) };
    let name = format!("{}/{}", object_keys::copies(key), last.name());

    // No checksum covers the epoch, so damage in transit shows only in a second read.
    let mut epochs = Vec::new();
    for _ in 0..EPOCH_READS_MAX {
        let bytes = store.get(&name, None).await.map_err(store_problem)?;
        let batch = stored_batches(bytes.unwrap_or_default()).last().and_then(Result::ok);
        let batch = batch.filter(|batch| batch.header().next_offset().get() == last.end);
        let epoch = batch.and_then(|batch| known(batch.header().partition_leader_epoch));
        if epoch.is_some() && epochs.contains(&epoch) {
            return Ok(epoch);
        }
        epochs.push(epoch);
    }
    Ok(None)
}

/// Batches of the oldest formats have no leader epoch.
pub(super) fn known(epoch: LeaderEpoch) -> Option<LeaderEpoch> {
    (epoch.get() >= 0).then_some(epoch)
}
