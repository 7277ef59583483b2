//! Finds remote segments whose objects are missing or cut short, before a consumer or a restore needs them.
//!
//! A partition's leader lists its directories in the store. `record_audit` then reads some records.

use super::fault_status::{FaultSlot, PartitionWork};
use super::record_audit::{RecordAudit, StoredPartition};
use super::shared_handles::RemoteStorage;
use super::task_error::TaskError;
use crate::data_plane::replicas::partitions::PartitionTable;
use keld_diagnostics::FaultKind;
use keld_object_store::{ObjectStore, StoreError};
use keld_replication::{Partition, Role};
use keld_tiering::{Manifest, ObjectKind, RemotePartition, RemoteSegment, SegmentState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The time between two audits while nothing is missing. Each costs one listing per partition.
const INTERVAL: Duration = Duration::from_secs(3600);
/// The time before the first audit, and after one that failed or found something missing.
const SHORT_INTERVAL: Duration = Duration::from_secs(600);

/// The maximum number of manifests that one partition's audit reads. Only a segment whose object
/// has another size needs one, but so does every segment that Aiven's plugin compressed.
const MANIFEST_READS_MAX: u32 = 16;

/// A live segment with the first of its objects that is missing or has the wrong size.
#[derive(Debug)]
pub(super) struct BrokenSegment {
    pub(super) segment: RemoteSegment,
    kind: FaultKind,
    key: String,
}

/// Audits the tiered partitions that this broker leads. Never returns.
pub(super) async fn run(remote: &Arc<RemoteStorage>, partitions: &PartitionTable) {
    let clock = &remote.node_context.env.clock;
    let mut records = RecordAudit::new(remote);
    let mut interval = SHORT_INTERVAL;
    loop {
        clock.sleep_until(clock.monotonic() + interval).await;
        interval = INTERVAL;
        let mut listed = Vec::new();
        for replica in partitions.partitions().iter().filter(|replica| replica.is_tiered()) {
            let slot = FaultSlot::Partition(replica.id(), PartitionWork::Audit);
            let stored = stored_partition(remote, replica);
            records.recheck(&stored).await;
            if !matches!(replica.role(), Role::Leader(_)) {
                remote.faults.clear(slot);
                continue;
            }

            match broken_segments(remote, &stored).await {
                Ok(broken) if broken.is_empty() => {
                    remote.faults.clear(slot);
                    listed.push(stored);
                }
                Ok(broken) => {
                    report(remote, replica, broken.first());
                    // The replica's task uploads again what is still on disk.
                    remote.listings.request(replica.id());
                    interval = SHORT_INTERVAL;
                }
                // The store reports its own faults.
                Err(_) => interval = SHORT_INTERVAL,
            }
        }

        records.advance(listed).await;
        if remote.has_read_faults() {
            interval = SHORT_INTERVAL;
        }
    }
}

/// The live segments of `replica`. There are none to audit while the store is the wrong one.
pub(super) fn stored_partition(remote: &RemoteStorage, replica: &Partition) -> StoredPartition {
    let partition =
        RemotePartition { topic: replica.topic_partition().topic.clone(), id: replica.id() };
    let mut segments = Vec::new();
    if let Some(offsets) = replica.offsets().filter(|_| !remote.store.is_wrong_store()) {
        let live = remote.metadata.with_index(partition.id, |index| {
            let live = index.finished().filter(|it| it.end_offset >= offsets.log_start);
            live.cloned().collect::<Vec<_>>()
        });
        segments = live.unwrap_or_default();
    }
    StoredPartition { partition, segments }
}

/// Reports the first broken segment of `replica`, or with `None` that it has none.
pub(super) fn report(remote: &RemoteStorage, replica: &Partition, first: Option<&BrokenSegment>) {
    let slot = FaultSlot::Partition(replica.id(), PartitionWork::Audit);
    let Some(BrokenSegment { segment, kind, key }) = first else {
        return remote.faults.clear(slot);
    };

    let problem =
        if *kind == FaultKind::ObjectMissing { "is missing" } else { "has the wrong size" };
    let message = format!(
        "{}: {} {problem} (offsets {} to {})",
        replica.topic_partition(),
        remote.store.location(key),
        segment.start_offset,
        segment.end_offset
    );
    remote.faults.report(slot, *kind, message);
}

/// Lists the objects of a replica's live segments, and returns the broken ones in offset order.
pub(super) async fn broken_segments(
    remote: &RemoteStorage,
    stored: &StoredPartition,
) -> Result<Vec<BrokenSegment>, TaskError> {
    let StoredPartition { partition, segments } = stored;
    let mut listed = BTreeSet::new();
    let mut sizes = BTreeMap::new();
    let mut manifest_reads = 0;
    let mut broken = Vec::new();
    for segment in segments {
        for kind in [ObjectKind::Log, ObjectKind::Indexes, ObjectKind::Manifest] {
            let key = segment.key(partition, kind);
            let directory = key.rsplit_once('/').map_or("", |(directory, _)| directory);
            if listed.insert(directory.to_owned()) {
                let objects = remote.store.list(directory, "").await?;
                sizes.extend(
                    objects.iter().map(|it| (format!("{directory}/{}", it.name), it.bytes)),
                );
            }

            let fault = match sizes.get(&key).copied() {
                None => FaultKind::ObjectMissing,
                Some(bytes)
                    if kind == ObjectKind::Log
                        && bytes != u64::from(segment.size_bytes)
                        && manifest_reads < MANIFEST_READS_MAX =>
                {
                    manifest_reads += 1;
                    let manifest_key = segment.key(partition, ObjectKind::Manifest);
                    let expected = stored_size(remote, &manifest_key).await?;
                    if expected.is_none_or(|expected| expected == bytes) {
                        continue;
                    }
                    FaultKind::ObjectDamaged
                }
                Some(_) => continue,
            };

            broken.push(BrokenSegment { segment: segment.clone(), kind: fault, key });
            break;
        }
    }
    if broken.is_empty() {
        return Ok(broken);
    }

    // A share may have been unmounted, or retention may have deleted the segments meanwhile.
    remote.store.verify().await?;
    remote.metadata.catch_up(partition.id).await?;
    broken.retain(|BrokenSegment { segment, .. }| {
        let state =
            remote.metadata.with_index(partition.id, |it| Some(it.get_same(segment)?.state));
        state == Ok(Some(SegmentState::CopyFinished))
    });
    Ok(broken)
}

/// The size of a segment's `.log` object according to the manifest `key`, if that is readable.
async fn stored_size(remote: &RemoteStorage, key: &str) -> Result<Option<u64>, StoreError> {
    let content = remote.store.get(key, None).await?;
    let manifest = content.and_then(|bytes| Manifest::parse(&bytes).ok());
    Ok(manifest.and_then(|it| Some(it.chunk_at(it.size_bytes().saturating_sub(1))?.stored.end)))
}
