//! Deletes remote segments (invariants T5 and T8 in `docs/design/tiered-storage.md`).
//!
//! The order is: `DELETE_SEGMENT_STARTED`, the manifest, the other objects, then
//! `DELETE_SEGMENT_FINISHED`. Only objects that this cluster's metadata names are ever deleted.

use super::background_work_limits::ConcurrencyLimit;
use super::shared_handles::RemoteStorage;
use super::task_error::TaskError;
use futures_util::future::try_join_all;
use keld_object_store::{ObjectStore, StoreError};
use keld_tiering::{
    MetadataRecord, ObjectKind, RemotePartition, RemoteSegment, SegmentState, StoreRole,
};
use std::sync::Arc;

/// The maximum number of remote segments that one round of tiering work deletes.
pub(super) const ROUND_SEGMENTS_MAX: usize = 100;

/// The number of segments of one partition whose objects are deleted concurrently.
const CONCURRENT_SEGMENTS: usize = 8;

#[derive(Debug)]
pub(super) struct Deleter {
    remote: Arc<RemoteStorage>,
    concurrency: ConcurrencyLimit,
}

impl Deleter {
    pub(super) fn new(remote: Arc<RemoteStorage>) -> Self {
        Self { remote, concurrency: ConcurrencyLimit::default() }
    }

    /// Whether the objects of a segment in the state `DELETE_SEGMENT_STARTED` may be deleted now.
    /// An upload request that timed out can still take effect, so deletion waits for one more
    /// request timeout.
    pub(super) fn is_settled(&self, segment: &RemoteSegment) -> bool {
        let timeout_ms = self.remote.option(|it| it.store.timeout.as_millis());
        let now_ms = self.remote.node_context.expiry().now_ms();
        let age_ms = u128::try_from(now_ms.saturating_sub(segment.event_timestamp_ms));
        segment.state == SegmentState::DeleteStarted && age_ms.is_ok_and(|age| age >= timeout_ms)
    }

    /// Like [`Self::delete`], but keeps the objects of fully uploaded segments for
    /// `keld.remote.delete.delay.ms`. The record of their deletion carries the end of that time.
    pub(super) async fn delete_later(
        &self,
        partition: &RemotePartition,
        segments: Vec<RemoteSegment>,
    ) -> Result<(), TaskError> {
        let delay_ms = self.remote.deletion_delay_ms(0);
        let (delayed, due): (Vec<_>, Vec<_>) = segments
            .into_iter()
            .partition(|segment| delay_ms > 0 && segment.state == SegmentState::CopyFinished);
        let records =
            self.updates(partition, delayed.iter(), SegmentState::DeleteStarted, delay_ms);
        self.remote.metadata.write(&records).await?;
        self.delete(partition, due).await
    }

    /// Deletes the remote `segments` that were fully uploaded, and those whose deletion began at
    /// least a request timeout ago. Unfinished uploads are only marked for deletion, because their
    /// writes may still take effect.
    pub(super) async fn delete(
        &self,
        partition: &RemotePartition,
        mut segments: Vec<RemoteSegment>,
    ) -> Result<(), TaskError> {
        let RemoteStorage { store, metadata, .. } = &*self.remote;
        let live = segments.iter().filter(|segment| segment.state < SegmentState::DeleteStarted);
        metadata.write(&self.updates(partition, live, SegmentState::DeleteStarted, 0)).await?;
        segments.retain(|segment| segment.state != SegmentState::CopyStarted);
        if segments.is_empty() {
            return Ok(());
        }
        let _permit = self.concurrency.enter(self.remote.option(|it| it.deletions_max)).await;
        // The objects under another cluster's prefix are that cluster's to delete.
        let role = store.deletion_role().await?;
        if role != StoreRole::Reader {
            // Of two partitions that release shared objects at once, at least one sees the other's
            // record.
            metadata.catch_up_all().await?;
            // Deleting a restored topic must not destroy what it was restored from.
            let (node_context, topic_id) = (&self.remote.node_context, partition.id.topic_id);
            let is_restorable = node_context.image().topic_by_id(topic_id).is_none()
                && !node_context.config().topics.purged_ids.contains(&topic_id.to_string());
            let keeps_borrowed = is_restorable || role != StoreRole::Owner;
            let unshared: Vec<_> = metadata.with_state(|state| {
                let own = segments.iter().filter(|it| !(keeps_borrowed && it.is_borrowed()));
                own.filter(|segment| !state.is_shared(partition.id, segment)).collect()
            });
            for some in unshared.chunks(CONCURRENT_SEGMENTS) {
                try_join_all(some.iter().map(|one| self.delete_objects(partition, one))).await?;
            }
        }
        let finished = self.updates(partition, segments.iter(), SegmentState::DeleteFinished, 0);
        Ok(metadata.write(&finished).await?)
    }

    async fn delete_objects(
        &self,
        partition: &RemotePartition,
        segment: &RemoteSegment,
    ) -> Result<(), StoreError> {
        let store = &self.remote.store;
        if segment.state != SegmentState::CopyFinished {
            store.abort_uploads(&segment.key(partition, ObjectKind::Log)).await?;
        }
        for kind in [ObjectKind::Manifest, ObjectKind::Indexes, ObjectKind::Log] {
            store.delete(&segment.key(partition, kind)).await?;
        }
        Ok(())
    }

    fn updates<'a>(
        &self,
        partition: &RemotePartition,
        segments: impl Iterator<Item = &'a RemoteSegment>,
        state: SegmentState,
        delay_ms: i64,
    ) -> Vec<MetadataRecord> {
        let node_context = &self.remote.node_context;
        let broker = node_context.config().node_id;
        let time_ms = node_context.stamp_ms().saturating_add(delay_ms);
        segments.map(|one| MetadataRecord::update(partition, one, state, broker, time_ms)).collect()
    }
}
