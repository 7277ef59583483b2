//! Finds remote segments whose records are damaged or archived, which a listing does not show.
//!
//! Each audit verifies the next `keld.remote.audit.bytes` of the segments that this broker leads.
//! The position is not stored, so a broker begins at a random segment after each start.

use super::reader::{SegmentVerifier, Verification};
use super::shared_handles::RemoteStorage;
use keld_tiering::{ObjectKind, RemotePartition, RemoteSegment};
use keld_types::{Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// By default, S3's lifecycle rules do not archive smaller objects.
const ARCHIVED_BYTES_MIN: u32 = 128 << 10;

/// A partition with its readable remote segments, in offset order.
#[derive(Debug)]
pub(super) struct StoredPartition {
    pub(super) partition: RemotePartition,
    pub(super) segments: Vec<RemoteSegment>,
}

/// A chunk of the remote segment that starts at `offset`.
#[derive(Clone, Copy, Debug)]
struct ChunkPosition {
    partition: TopicIdPartition,
    offset: Offset,
    chunk: usize,
}

#[derive(Debug)]
pub(super) struct RecordAudit {
    remote: Arc<RemoteStorage>,
    verifier: SegmentVerifier,
    next: Option<ChunkPosition>,
    /// For each partition with a read fault, the object and the first chunk that is not verified.
    failed: BTreeMap<TopicIdPartition, (String, usize)>,
}

impl RecordAudit {
    pub(super) fn new(remote: &Arc<RemoteStorage>) -> Self {
        let verifier = SegmentVerifier::new(remote);
        Self { remote: Arc::clone(remote), verifier, next: None, failed: BTreeMap::new() }
    }

    /// Ends the partition's read fault, if it has one and the object has been put back.
    pub(super) async fn recheck(&mut self, stored: &StoredPartition) {
        let StoredPartition { partition, segments } = stored;
        let failed = self.failed.remove(&partition.id);
        let Some(key) = self.remote.unreadable_key(partition.id) else { return };
        let kinds = [ObjectKind::Log, ObjectKind::Indexes, ObjectKind::Manifest];
        let has_key = |segment: &&RemoteSegment| {
            kinds.iter().any(|kind| segment.key(partition, *kind) == key)
        };
        let Some(segment) = segments.iter().find(has_key) else { return };

        let first_chunk = failed.filter(|(known, _)| *known == key).map_or(0, |(_, chunk)| chunk);
        let mut unlimited = u64::MAX;
        match self.verifier.verify(partition, segment, first_chunk, &mut unlimited).await {
            Verification::Complete => self.remote.clear_read_fault(partition.id, &key),
            Verification::Paused { chunk } | Verification::Failed { chunk } => {
                self.failed.insert(partition.id, (key, chunk));
            }
        }
    }

    /// Probes each partition's oldest segment, which a lifecycle rule archives first, and then
    /// verifies the next segments. Leaves out the partitions that already have a read fault.
    pub(super) async fn advance(&mut self, mut partitions: Vec<StoredPartition>) {
        for StoredPartition { partition, segments } in &partitions {
            let large = segments.iter().find(|segment| segment.size_bytes >= ARCHIVED_BYTES_MIN);
            if let Some(oldest) = large.or(segments.first())
                && self.remote.unreadable_key(partition.id).is_none()
            {
                self.verifier.probe(partition, oldest).await;
            }
        }

        partitions.retain(|stored| self.remote.unreadable_key(stored.partition.id).is_none());
        partitions.sort_by_key(|stored| stored.partition.id);
        let mut queue: Vec<(&RemotePartition, &RemoteSegment)> = Vec::new();
        for StoredPartition { partition, segments } in &partitions {
            queue.extend(segments.iter().map(|segment| (partition, segment)));
        }
        let mut budget_bytes = self.remote.option(|it| it.audit_bytes);
        if queue.is_empty() || budget_bytes == 0 {
            return;
        }

        let first = match self.next {
            Some(next) => queue.partition_point(|(partition, segment)| {
                (partition.id, segment.start_offset) < (next.partition, next.offset)
            }),
            None => (self.remote.node_context.env.random.next_u64() % queue.len() as u64) as usize,
        };
        queue.rotate_left(first);
        for (partition, segment) in queue {
            let start =
                ChunkPosition { partition: partition.id, offset: segment.start_offset, chunk: 0 };
            let is_same = |next: &ChunkPosition| {
                (next.partition, next.offset) == (partition.id, start.offset)
            };
            let first_chunk = self.next.filter(is_same).map_or(0, |next| next.chunk);

            self.next = Some(ChunkPosition { offset: start.offset.next(), ..start });
            match self.verifier.verify(partition, segment, first_chunk, &mut budget_bytes).await {
                Verification::Complete => {}
                Verification::Paused { chunk } => {
                    self.next = Some(ChunkPosition { chunk, ..start });
                    return;
                }
                // The store may be down, and then every further request would wait for its timeout.
                Verification::Failed { .. } => return,
            }
        }
    }
}
