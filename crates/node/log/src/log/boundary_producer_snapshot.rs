//! Obtains the producer snapshot at a segment boundary without the partition lock.
//!
//! A roll normally writes that snapshot. It is missing after a recovery or a full disk, and is then
//! rebuilt from the newest earlier snapshot and the batch headers after it.

use super::PartitionLog;
use crate::directory_state::DirectoryState;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::producers::{self, MARKER_BYTES_MAX, ProducerReplay};
use crate::segment_scan::{HeaderScan, ScanError, scan_window};
use bytes::Bytes;
use keld_env::OpenMode;
use keld_types::{Offset, TopicPartition};
use std::path::Path;
use std::sync::Arc;

/// The files from which the producer snapshot at one offset can be read or rebuilt.
#[derive(Debug)]
pub(super) struct SnapshotSource {
    pub(super) shared: Arc<DirectoryState>,
    pub(super) dir: Arc<Path>,
    partition: TopicPartition,
    pub(super) offset: Offset,
    /// The offsets of the producer snapshot files from which the requested snapshot can be read or
    /// rebuilt, newest first. None is above the requested offset.
    snapshots: Vec<Offset>,
    /// The base offset, end offset and size in bytes of each segment before the producer snapshot's
    /// offset. The snapshot can be rebuilt from their batches.
    segments: Vec<(Offset, Offset, u64)>,
}

/// The content of a producer snapshot.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) bytes: Bytes,
    /// Whether the producer snapshot had to be rebuilt from batches because no valid `.snapshot`
    /// file holds it.
    pub(super) is_rebuilt: bool,
}

impl PartitionLog {
    /// Collects the files from which the producer snapshot at `offset` can be read or rebuilt.
    /// `offset` must be a segment's base offset.
    pub(super) fn snapshot_source(&self, offset: Offset) -> SnapshotSource {
        let first = self.segments.first_key_value().map_or(offset, |(base, _)| offset.min(*base));
        let ends = self.segments.keys().skip(1);
        let segments = self.segments.range(..offset).zip(ends);
        SnapshotSource {
            shared: Arc::clone(&self.shared),
            dir: Arc::clone(&self.dir),
            partition: self.partition.clone(),
            offset,
            snapshots: self.snapshots.range(first..=offset).rev().copied().collect(),
            segments: segments.map(|((base, segment), end)| (*base, *end, segment.size)).collect(),
        }
    }
}

impl SnapshotSource {
    /// Reads the producer snapshot from its file, or rebuilds it from an earlier snapshot and the
    /// batches after that. Blocks on I/O.
    pub(super) fn load(&self) -> Result<Snapshot, LogError> {
        for &offset in &self.snapshots {
            let path = SegmentFile::Snapshot.path(&self.dir, offset);
            let bytes = self.shared.read_small(&path, producers::BYTES_MAX)?.unwrap_or_default();
            // A power loss can leave an empty file.
            let replay = ProducerReplay::new(self.partition.clone(), &bytes).ok();
            let Some(replay) = replay.filter(|_| !bytes.is_empty()) else { continue };
            if offset == self.offset {
                return Ok(Snapshot { bytes: bytes.into(), is_rebuilt: false });
            }
            return self.rebuild(replay, offset);
        }
        self.rebuild(ProducerReplay::empty(self.partition.clone()), Offset::ZERO)
    }

    fn rebuild(&self, mut replay: ProducerReplay, from: Offset) -> Result<Snapshot, LogError> {
        for &(base, _, size) in self.segments.iter().filter(|(_, end, _)| *end > from) {
            let path = SegmentFile::Log.path(&self.dir, base);
            let file = self.shared.open(&path, OpenMode::Read)?;
            let mut window = scan_window(size);
            let mut scan = HeaderScan::new(file.as_ref(), 0, size, &mut window);
            loop {
                let position = scan.position();
                let failure = |error| self.scan_failure(base, position, error);
                let Some((_, header)) = scan.next().map_err(failure)? else { break };
                if header.base_offset < from {
                    continue;
                }
                let mut marker = Vec::new();
                if header.is_control() && header.size() <= MARKER_BYTES_MAX {
                    marker.resize(header.size(), 0);
                    file.read_at(&mut marker, position).map_err(ScanError::Io).map_err(failure)?;
                }
                replay.apply(&header, &marker.into());
            }
        }
        Ok(Snapshot { bytes: replay.snapshot(), is_rebuilt: true })
    }

    /// Converts an error from scanning the segment at `base` to a `LogError`. An invalid batch is
    /// reported as corruption at the file position `position`.
    pub(super) fn scan_failure(&self, base: Offset, position: u64, error: ScanError) -> LogError {
        let path = SegmentFile::Log.path(&self.dir, base);
        match error {
            ScanError::Io(error) => self.shared.failure("read", &path, error),
            ScanError::Batch(error) => {
                LogError::Corrupt { path, position, reason: error.to_string() }
            }
        }
    }
}
