//! Lets a read wait for the disk sync of records that were already acknowledged with `acks=1`, so
//! that a client reads its own writes.

use futures_util::future::join_all;
use keld_env::Clock;
use keld_replication::Committed;
use std::time::Duration;

/// The longest time that a read waits for the fsync of records that were already acknowledged. It
/// is limited so that a stalled disk does not make the request time out.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until the pending fsyncs `syncs` finish or `SYNC_TIMEOUT` passes. Errors are ignored here,
/// because the read that follows reports them. That read returns only committed records in either
/// case.
pub(super) async fn await_syncs(clock: &dyn Clock, syncs: Vec<Committed>) {
    tokio::select! {
        biased;
        _ = join_all(syncs) => {}
        () = clock.sleep_until(clock.monotonic() + SYNC_TIMEOUT) => {}
    }
}
