//! Uploads one closed segment to remote storage (invariants T2 and T3 in
//! `docs/design/tiered-storage.md`).
//!
//! The order is: `COPY_SEGMENT_STARTED`, the `.log`, `.indexes` and manifest objects, then
//! `COPY_SEGMENT_FINISHED`. An upload holds one part in memory, and reads it on a blocking thread.

use super::background_work_limits::{ConcurrencyLimit, RateLimit};
use super::fault_status::StoreWork;
use super::shared_handles::RemoteStorage;
use super::task_error::TaskError;
use bytes::Bytes;
use keld_log::ExportedSegment;
use keld_object_store::ObjectStore;
use keld_replication::Partition;
use keld_tiering::{
    Manifest, MetadataRecord, ObjectKind, RemotePartition, RemoteSegment, SegmentIndexes,
    SegmentState,
};
use keld_types::{InjectedBug, LeaderEpoch, Offset, Uuid};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The longest time that an upload waits for its rate limit before it checks the leadership and the
/// rate limit again.
const QUOTA_RECHECK: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Uploader {
    remote: Arc<RemoteStorage>,
    concurrency: ConcurrencyLimit,
    quota: RateLimit,
}

/// One attempt to upload a segment.
struct Attempt<'a> {
    replica: &'a Partition,
    leader_epoch: LeaderEpoch,
    partition: &'a RemotePartition,
    segment: RemoteSegment,
    local: ExportedSegment,
}

impl Uploader {
    pub(super) fn new(remote: Arc<RemoteStorage>) -> Self {
        Self { remote, concurrency: ConcurrencyLimit::default(), quota: RateLimit::default() }
    }

    /// Uploads the local segment that starts at `base_offset` to remote storage. This broker must
    /// be the partition's leader in `leader_epoch`.
    pub(super) async fn upload(
        &self,
        replica: &Arc<Partition>,
        partition: &RemotePartition,
        leader_epoch: LeaderEpoch,
        base_offset: Offset,
    ) -> Result<(), TaskError> {
        let RemoteStorage { store, node_context, .. } = &*self.remote;
        let _permit = self.concurrency.enter(self.remote.option(|it| it.uploads_max)).await;
        store.may_upload().await?;
        let exporter = Arc::clone(replica);
        let export = move || exporter.export_segment(base_offset);
        let exported = node_context.env.block("export a segment", export).await;
        let local = exported.transpose()?.flatten().ok_or(TaskError::Interrupted)?;
        self.upload_exported(replica, partition, leader_epoch, local).await.map(drop)
    }

    /// Uploads `local` as a new segment of the partition, and returns its ID.
    pub(super) async fn upload_exported(
        &self,
        replica: &Arc<Partition>,
        partition: &RemotePartition,
        leader_epoch: LeaderEpoch,
        local: ExportedSegment,
    ) -> Result<Uuid, TaskError> {
        let metadata = &self.remote.metadata;
        let base_offset = local.base_offset;
        let segment = self.describe(&local)?;
        let attempt = Attempt { replica, leader_epoch, partition, segment, local };
        if !attempt.is_leader() {
            return Err(TaskError::Interrupted);
        }
        metadata.write(&[attempt.started()]).await?;
        if let Err(error) = self.put_objects(&attempt).await
            && !InjectedBug::FinishedBeforeStored.is_injected()
        {
            self.abandon(&attempt).await;
            return Err(error);
        }
        // After an error the record may still be committed, so the objects must stay.
        metadata.write(&[self.update(&attempt, SegmentState::CopyFinished)]).await?;
        if self.state_of(&attempt) != Some(SegmentState::CopyFinished) {
            self.abandon(&attempt).await;
            return Err(TaskError::Interrupted);
        }
        let (partition, bytes) = (replica.topic_partition(), attempt.local.size);
        tracing::debug!(%partition, %base_offset, bytes, "segment uploaded");
        Ok(attempt.segment.id)
    }

    fn describe(&self, local: &ExportedSegment) -> Result<RemoteSegment, TaskError> {
        let node_context = &self.remote.node_context;
        let now_ms = node_context.env.clock.wall_ms();
        let size = i32::try_from(local.size).map_err(|_| io::Error::other("it exceeds 2 GiB"))?;
        Ok(RemoteSegment {
            id: node_context.env.random.uuid(),
            start_offset: local.base_offset,
            end_offset: Offset::new(local.next_offset.get() - 1),
            // Retention needs a time even if the records have none.
            max_timestamp_ms: if local.max_timestamp < 0 { now_ms } else { local.max_timestamp },
            event_timestamp_ms: now_ms,
            broker: node_context.config().node_id,
            size_bytes: size.unsigned_abs(),
            // Kafka requires an epoch. Records from before leader epochs match any older one.
            epochs: match local.segment_epochs.as_slice() {
                [] => [(LeaderEpoch::new(0), local.base_offset)].into(),
                epochs => epochs.into(),
            },
            custom_metadata: None,
            state: SegmentState::CopyStarted,
            txn_index_empty: local.transaction_index.is_none(),
        })
    }

    async fn put_objects(&self, attempt: &Attempt<'_>) -> Result<(), TaskError> {
        let (store, local) = (&self.remote.store, &attempt.local);
        self.put_log(attempt).await?;
        let indexes = SegmentIndexes {
            offset: local.offset_index.clone(),
            time: local.time_index.clone(),
            producer_snapshot: local.producer_snapshot.clone(),
            leader_epochs: local.leader_epochs.clone(),
            transactions: local.transaction_index.clone().unwrap_or_default(),
        };
        let chunk_bytes = u32::try_from(self.remote.option(|it| it.chunk_bytes)).unwrap_or(1 << 30);
        let (manifest, indexes) =
            Manifest::build(attempt.partition, &attempt.segment, &indexes, chunk_bytes);
        store.put(&attempt.key(ObjectKind::Indexes), indexes).await?;
        store.put(&attempt.key(ObjectKind::Manifest), manifest.encode().into()).await?;
        // A share can be unmounted at any time, and replicas trim once the upload is recorded.
        store.confirm_identity().await.map(drop)
    }

    async fn put_log(&self, attempt: &Attempt<'_>) -> Result<(), TaskError> {
        let (store, size) = (&self.remote.store, attempt.local.size);
        let (key, part_bytes) =
            (attempt.key(ObjectKind::Log), self.remote.option(|it| it.part_bytes));
        if size <= part_bytes {
            return Ok(store.put(&key, self.read_part(attempt, 0..size).await?).await?);
        }
        // The sweep aborts the multipart upload of a failed attempt.
        let mut upload = store.start_upload(&key).await?;
        for number in 0..size.div_ceil(part_bytes) {
            let range = number * part_bytes..size.min((number + 1) * part_bytes);
            upload =
                store.client.put_part(&key, upload, self.read_part(attempt, range).await?).await?;
        }
        Ok(store.client.track(StoreWork::Write, &key, upload.complete()).await?)
    }

    /// Waits until the upload rate limit allows it, then reads the bytes `range` of the local
    /// segment being uploaded.
    async fn read_part(
        &self,
        attempt: &Attempt<'_>,
        range: Range<u64>,
    ) -> Result<Bytes, TaskError> {
        let length = range.end - range.start;
        let env = &self.remote.node_context.env;
        loop {
            if !attempt.is_leader() || self.state_of(attempt) != Some(SegmentState::CopyStarted) {
                return Err(TaskError::Interrupted);
            }
            let (quota, now) = (self.remote.option(|it| it.copy_quota), env.clock.monotonic());
            let Err(wait) = self.quota.try_take(length, quota, now) else { break };
            env.clock.sleep_until(now + wait.min(QUOTA_RECHECK)).await;
        }
        let file = Arc::clone(&attempt.local.file);
        let read = move || {
            let mut part = vec![0; usize::try_from(length).map_err(io::Error::other)?];
            if file.read_at(&mut part, range.start)? < part.len() {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            Ok(part.into())
        };
        env.block("read a segment", read).await.ok_or(TaskError::Interrupted)?
    }

    /// Marks an upload attempt that will never finish as `DELETE_SEGMENT_STARTED`, so that its
    /// objects are deleted later (invariant T8 in `docs/design/tiered-storage.md`).
    async fn abandon(&self, attempt: &Attempt<'_>) {
        // If a new leader has swept the attempt already, the first record makes it known again.
        let is_known = self.state_of(attempt).is_some();
        let started = (!is_known).then(|| attempt.started());
        let deleting = self.update(attempt, SegmentState::DeleteStarted);
        let records: Vec<_> = started.into_iter().chain([deleting]).collect();
        if let Err(error) = self.remote.metadata.write(&records).await {
            tracing::debug!(%error, "the attempt is swept once another covers its offsets");
        }
    }

    fn state_of(&self, attempt: &Attempt<'_>) -> Option<SegmentState> {
        self.remote.metadata.with_state(|state| {
            Some(state.get(attempt.partition.id)?.segments.get_same(&attempt.segment)?.state)
        })
    }

    fn update(&self, attempt: &Attempt<'_>, state: SegmentState) -> MetadataRecord {
        let now_ms = self.remote.node_context.env.clock.wall_ms();
        let segment = &attempt.segment;
        MetadataRecord::update(attempt.partition, segment, state, segment.broker, now_ms)
    }
}

impl Attempt<'_> {
    fn key(&self, kind: ObjectKind) -> String {
        self.segment.key(self.partition, kind)
    }

    fn started(&self) -> MetadataRecord {
        MetadataRecord::Segment { partition: self.partition.clone(), segment: self.segment.clone() }
    }

    fn is_leader(&self) -> bool {
        self.replica.leader_and_epoch() == (self.segment.broker, self.leader_epoch)
            && self.replica.is_online()
            && self.replica.is_tiered()
    }
}
