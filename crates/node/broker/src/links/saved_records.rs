//! Copies the records that a mirror's leader is about to remove into a file in its partition directory.
//!
//! Unlike a follower's copy, this one has no size limit, includes remote records, and is written
//! without the partition lock.

use super::broker_handles::Shared;
use super::local_replica_reads;
use bytes::Bytes;
use keld_env::{Disk, OpenMode};
use keld_log::{PartitionLog, TruncatedRecords, TruncationCause};
use keld_record::stored_batches;
use keld_replication::{MirrorPosition, Partition, PartitionError, Truncated};
use keld_types::Offset;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The bytes that are read and written at a time.
const STEP_BYTES: usize = 1 << 20;

/// Copies the records from `from` to the end of the log at `position`, and returns the file's path.
/// Returns `None` if there are none. A failure leaves no file.
pub(super) async fn save(
    shared: &Shared,
    partition: &Arc<Partition>,
    (from, position): (Offset, &MirrorPosition),
    cause: TruncationCause,
) -> Result<Option<PathBuf>, String> {
    let offsets = from.max(position.log_start)..position.fetch_offset;
    if offsets.is_empty() {
        return Ok(None);
    }
    let found = partition.with_log(|log| (log.dir().to_owned(), log.config().free_bytes_min));
    let (dir, free_bytes_min) = found.ok_or("the log directory is offline")?;
    let now_ms = shared.node_context.env.clock.wall_ms();
    let [partial, complete] = TruncatedRecords::paths(&dir, now_ms, &offsets, cause);

    let copied = async {
        copy(shared, partition, &offsets, (&partial, free_bytes_min)).await?;
        let (partial, complete) = (partial.clone(), complete.clone());
        on_disk(shared, move |disk| {
            disk.open(&partial, OpenMode::Create)?.sync_data()?;
            disk.rename(&partial, &complete)?;
            disk.sync_dir(&dir)
        })
        .await
    };
    if let Err(reason) = copied.await {
        on_disk(shared, move |disk| disk.remove_file(&partial)).await.ok();
        return Err(format!("cannot save the records from offset {}: {reason}", offsets.start));
    }
    Ok(Some(complete))
}

/// Runs `work`, which removes the records that are `saved`. If it changes nothing, the file is
/// deleted, because the next attempt writes another.
pub(super) async fn remove_from_log(
    shared: &Shared,
    partition: &Partition,
    saved: Option<PathBuf>,
    work: impl FnOnce() -> Result<Option<Truncated>, PartitionError> + Send + 'static,
) -> Result<Option<Truncated>, String> {
    let end = || partition.offsets().map(|it| it.log_end);
    let before = end();
    let result = shared.node_context.env.block("truncate a mirror", work).await;
    let result = result.ok_or("the broker is stopping")?;

    let is_unchanged = match &result {
        Ok(truncated) => truncated.is_none(),
        Err(_) => before.is_some() && before == end(),
    };
    match saved {
        Some(path) if is_unchanged => {
            on_disk(shared, move |disk| disk.remove_file(&path)).await.ok();
        }
        Some(path) => tracing::warn!(
            partition = %partition.topic_partition(), path = %path.display(),
            "saved the records that were removed from the mirror"
        ),
        None => {}
    }
    result.map_err(|error| error.to_string())
}

async fn copy(
    shared: &Shared,
    partition: &Arc<Partition>,
    offsets: &Range<Offset>,
    (path, free_bytes_min): (&Path, u64),
) -> Result<(), String> {
    let mut next = offsets.start;
    let mut position = 0;
    while next < offsets.end {
        let end = PartitionLog::log_end_offset;
        let read = local_replica_reads::read(shared, partition, next, STEP_BYTES, end).await?;
        let mut length = 0;
        for batch in stored_batches(read.bytes.clone()).map_while(Result::ok) {
            length += batch.header().size();
            next = batch.header().next_offset();
        }
        if length == 0 {
            return Err(format!("offset {next} cannot be read"));
        }

        let (path, bytes): (PathBuf, Bytes) = (path.to_owned(), read.bytes.slice(..length));
        on_disk(shared, move |disk| {
            let needed = free_bytes_min.saturating_add(bytes.len() as u64);
            if !disk.space(path.parent().unwrap_or(&path))?.fits(needed) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            disk.open(&path, OpenMode::Create)?.write_all_at(&mut [IoSlice::new(&bytes)], position)
        })
        .await?;
        position += length as u64;
    }
    Ok(())
}

async fn on_disk(
    shared: &Shared,
    work: impl FnOnce(&dyn Disk) -> io::Result<()> + Send + 'static,
) -> Result<(), String> {
    let env = &shared.node_context.env;
    let disk = Arc::clone(&env.disk);
    let result = env.block("save a mirror's records", move || work(&*disk)).await;
    result.ok_or("the broker is stopping")?.map_err(|error| error.to_string())
}
