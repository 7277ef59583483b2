//! The one task that wakes at the earliest deadline of all shards of a coordinator.

use super::shards::Shards;
use keld_coordinator::CoordinatorMachine;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Fires the timers of a coordinator's shards until the node stops, then fails all waiting
/// requests.
pub(crate) async fn run<M: CoordinatorMachine>(
    shards: Arc<Shards<M>>,
    stopping: CancellationToken,
) {
    let clock = Arc::clone(&shards.common.env.clock);
    loop {
        shards.common.timer.arm(None);
        let deadlines = shards.all().into_iter().filter_map(|shard| shard.fire_due(&shards.common));
        let earliest = deadlines.min();
        shards.common.timer.arm(earliest);
        let wait = async {
            match earliest {
                Some(deadline) => clock.sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = stopping.cancelled() => break,
            () = shards.common.timer.changed.notified() => {}
            () = wait => {}
        }
    }
    shards.unload_all();
}
