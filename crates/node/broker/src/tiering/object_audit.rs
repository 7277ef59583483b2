//! Finds remote segments whose objects are missing, before a consumer or a restore needs them.
//!
//! A partition's leader lists its directories in the store, and downloads nothing.

use super::fault_status::{FaultSlot, PartitionWork};
use super::shared_handles::RemoteStorage;
use crate::data_plane::replicas::partitions::PartitionTable;
use keld_diagnostics::FaultKind;
use keld_object_store::{ObjectStore, StoreError};
use keld_replication::{Partition, Role};
use keld_tiering::{ObjectKind, RemotePartition, RemoteSegment, SegmentState};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time between two audits while nothing is missing. Each costs one listing per partition.
const INTERVAL: Duration = Duration::from_secs(3600);
/// The time before the first audit, and after one that failed or found something missing.
const SHORT_INTERVAL: Duration = Duration::from_secs(600);

/// Audits the tiered partitions that this broker leads. Never returns.
pub(super) async fn run(remote: &RemoteStorage, partitions: &PartitionTable) {
    let clock = &remote.node_context.env.clock;
    let mut interval = SHORT_INTERVAL;
    loop {
        clock.sleep_until(clock.monotonic() + interval).await;
        interval = INTERVAL;
        for replica in partitions.partitions().iter().filter(|replica| replica.is_tiered()) {
            let slot = FaultSlot::Partition(replica.id(), PartitionWork::Audit);
            match first_missing(remote, replica).await {
                Ok(None) => remote.faults.clear(slot),
                Ok(Some(key)) => {
                    let location = remote.store.location(&key);
                    let message = format!("{}: {location} is missing", replica.topic_partition());
                    remote.faults.report(slot, FaultKind::ObjectMissing, message);
                    interval = SHORT_INTERVAL;
                }
                // The store reports its own faults.
                Err(_) => interval = SHORT_INTERVAL,
            }
        }
    }
}

/// The key of the first object that the store lacks of a leader's live segments.
async fn first_missing(
    remote: &RemoteStorage,
    replica: &Partition,
) -> Result<Option<String>, StoreError> {
    let is_leader = matches!(replica.role(), Role::Leader(_));
    let offsets = replica.offsets().filter(|_| is_leader && !remote.store.is_wrong_store());
    let Some(offsets) = offsets else { return Ok(None) };
    let partition =
        RemotePartition { topic: replica.topic_partition().topic.clone(), id: replica.id() };
    let segments = remote.metadata.with_index(partition.id, |index| {
        index.finished().filter(|it| it.end_offset >= offsets.log_start).cloned().collect()
    });
    let segments: Vec<RemoteSegment> = segments.unwrap_or_default();

    let mut listed = BTreeSet::new();
    let mut stored = BTreeSet::new();
    for segment in &segments {
        for kind in [ObjectKind::Log, ObjectKind::Indexes, ObjectKind::Manifest] {
            let key = segment.key(&partition, kind);
            let directory = key.rsplit_once('/').map_or("", |(directory, _)| directory);
            if listed.insert(directory.to_owned()) {
                let objects = remote.store.list(directory, "").await?;
                stored.extend(objects.into_iter().map(|it| format!("{directory}/{}", it.name)));
            }
            if stored.contains(&key) {
                continue;
            }

            // Retention may have deleted the segment meanwhile.
            let state =
                remote.metadata.with_index(partition.id, |it| Some(it.get_same(segment)?.state));
            if state == Ok(Some(SegmentState::CopyFinished)) {
                return Ok(Some(key));
            }
        }
    }
    Ok(None)
}
