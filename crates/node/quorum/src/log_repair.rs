//! Removes damage from the metadata log at startup, where a snapshot or another node has the
//! records (`docs/design/quorum.md`).

use crate::error::QuorumError;
use crate::recovery_point::RecoveryPoint;
use crate::snapshot_files::SnapshotFiles;
use keld_env::{Disk, OpenMode};
use keld_log::PartitionLog;
use keld_metadata::snapshot::SnapshotId;
use keld_raft::OffsetAndEpoch;
use keld_types::Offset;
use std::io::{self, IoSlice};
use std::path::Path;

/// The bytes of a segment that are copied at a time.
const COPY_BYTES: usize = 1 << 20;

/// Starts the log at the end of `snapshot` if that covers all of its damage.
pub(crate) fn skip_covered_damage(
    log: &mut PartitionLog,
    files: &SnapshotFiles,
    snapshot: SnapshotId,
) -> Result<(), QuorumError> {
    let start = snapshot.end_offset.min(log.log_end_offset());
    if log.damaged().last().is_none_or(|range| range.to > start) {
        return Ok(());
    }
    tracing::warn!(%snapshot, "skipping corrupt metadata records that a snapshot covers");

    for older in files.list()?.into_iter().filter(|id| *id < snapshot) {
        files.remove(older)?;
    }
    log.set_high_watermark(start);
    log.increment_log_start_offset(start)?;
    Ok(())
}

/// Truncates the log at its first damaged offset `from`, so that the node fetches the rest from the
/// leader. The affected segments are kept as `.damaged` copies, in case no other node has them.
pub(crate) fn cut_damage(
    disk: &dyn Disk,
    log: &mut PartitionLog,
    recovery_point: &mut RecoveryPoint,
    from: Offset,
    now_ms: i64,
) -> Result<(), QuorumError> {
    let lost_end = OffsetAndEpoch { offset: log.log_end_offset(), epoch: log.latest_epoch() };
    tracing::warn!(
        dir = %log.dir().display(), %from, to = %lost_end.offset,
        "fetching the corrupt part of the metadata log from the leader"
    );

    keep_copies(disk, log, from)?;

    // The node must not forget what it acknowledged, even if it crashes during the truncation.
    recovery_point.lower(from, Some(lost_end))?;
    log.truncate_to(from, now_ms)?;
    Ok(())
}

/// Copies the segments with the offsets from `from` on to `.damaged` files.
pub(crate) fn keep_copies(
    disk: &dyn Disk,
    log: &PartitionLog,
    from: Offset,
) -> Result<(), QuorumError> {
    let first = log.segment_base_offsets().take_while(|base| *base <= from).last();
    for base in log.segment_base_offsets().filter(|base| Some(*base) >= first) {
        let path = log.dir().join(format!("{:020}.log", base.get()));
        keep_copy(disk, &path).map_err(QuorumError::file("copy", &path))?;
    }
    Ok(())
}

fn keep_copy(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let source = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        source => source?,
    };
    let copy = disk.open(&path.with_added_extension("damaged"), OpenMode::Truncate)?;

    let mut buffer = vec![0; COPY_BYTES];
    let mut position = 0;
    loop {
        let read = source.read_at(&mut buffer, position)?;
        if read == 0 {
            return copy.sync_data();
        }
        copy.write_all_at(&mut [IoSlice::new(&buffer[..read])], position)?;
        position += read as u64;
    }
}
