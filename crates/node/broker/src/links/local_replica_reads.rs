//! Reads a local replica into memory for a link's checks, from disk or from remote storage.

use super::broker_handles::Shared;
use bytes::Bytes;
use keld_log::{LogError, PartitionLog, ReadBounds};
use keld_replication::{Partition, ReadFrom, ReadRequest, ServedBy};
use keld_types::Offset;
use std::sync::Arc;
use std::time::Duration;

/// How long a read waits for remote storage.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// The record batches returned by one read of a local replica.
#[derive(Default)]
pub(super) struct Batches {
    /// The raw bytes of the record batches that were read. The last batch may be incomplete.
    pub(super) bytes: Bytes,
    pub(super) has_more: bool,
}

/// Reads at least one batch of a local replica, starting at `offset` or at the log start offset if
/// that is higher. The callback `end` returns the offset at which a read from the local disk must
/// stop.
pub(super) async fn read(
    shared: &Shared,
    partition: &Arc<Partition>,
    offset: Offset,
    bytes_max: usize,
    end: impl FnOnce(&PartitionLog) -> Offset + Send + 'static,
) -> Result<Batches, String> {
    const STOPPING: &str = "the broker is stopping";
    let (env, held) = (&shared.node_context.env, Arc::clone(partition));
    let locate = move |log: &mut PartitionLog| {
        let bounds = ReadBounds {
            offset_max: end(log),
            bytes_max,
            min_one_batch: true,
            with_aborted: false,
        };
        log.read(offset.max(log.log_start_offset()), &bounds)
    };
    let found = env.block("read a replica", move || held.with_log(locate)).await.ok_or(STOPPING)?;
    let data = match (found.ok_or("the log directory is offline")?, &shared.remote) {
        (Err(LogError::Remote { offset, .. }), Some(reader)) => {
            let request = ReadRequest {
                offset,
                bytes_max,
                min_one_batch: true,
                from: ReadFrom::Replica,
                current_leader_epoch: None,
                last_fetched_epoch: None,
            };
            let read =
                reader.read_waiting(partition, &request, ServedBy::AnyReplica, REMOTE_TIMEOUT);
            read.await.map_err(|error| error.to_string())?.data
        }
        (found, _) => Some(found.map_err(|error| error.to_string())?),
    };
    let Some(data) = data else { return Ok(Batches::default()) };
    let has_more = data.has_more;
    let bytes = env.block("read a replica", move || data.read_all()).await.ok_or(STOPPING)?;
    Ok(Batches { bytes: bytes.map_err(|error| error.to_string())?, has_more })
}
