//! Verifies the places at which readers have met damage, without waiting for the next scrub.
//! `peer_repair` then repairs the findings.

use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::data_plane::replicas::scrubber;
use keld_env::Monotonic;
use keld_log::{PartitionLog, Suspicion};
use keld_replication::Partition;
use keld_types::TopicIdPartition;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_secs(1);
/// The least time between two verifications of one place, because readers retry without end.
const BACKOFF: Duration = Duration::from_secs(30);
/// The same for a read, which is small, and whose last verification may have followed a healthy reader.
const READ_BACKOFF: Duration = Duration::from_secs(5);
/// The bytes after which a tick starts no more verifications. Healthy readers also stop or pause.
const TICK_BYTES: u64 = 4 << 20;
/// The least bytes that a verification counts as, because it opens files and may seek.
const COST_BYTES_MIN: u64 = 128 << 10;

/// Verifies reported damage until the node stops.
pub(crate) async fn run(node_context: Arc<NodeContext>, partitions: Arc<PartitionTable>) {
    let env = &node_context.env;
    let mut verified = BTreeMap::<(TopicIdPartition, Suspicion), Monotonic>::new();
    let mut first_seen = BTreeMap::<TopicIdPartition, BTreeMap<Suspicion, Monotonic>>::new();
    while node_context.sleep_unless_stopped(TICK).await {
        let now = env.clock.monotonic();
        verified.retain(|_, until| now < *until);

        let mut earlier = std::mem::take(&mut first_seen);
        let mut due = Vec::new();
        for partition in partitions.partitions() {
            let id = partition.id();
            let known = earlier.remove(&id).unwrap_or_default();
            let Some(suspicions) = partition.poll_suspicions() else {
                first_seen.insert(id, known);
                continue;
            };
            for suspicion in suspicions.into_iter().filter(|it| !verified.contains_key(&(id, *it)))
            {
                let since = known.get(&suspicion).copied().unwrap_or(now);
                first_seen.entry(id).or_default().insert(suspicion, since);
                // A healthy reader usually continues within a tick.
                let is_read = matches!(suspicion, Suspicion::LastRead(_));
                if !is_read || since < now {
                    due.push(((is_read, since, suspicion, id), Arc::clone(&partition)));
                }
            }
        }
        // Certain damage comes first. Among the reads, a stuck one soon is the oldest.
        due.sort_unstable_by_key(|(order, _)| *order);

        let mut spent_bytes = 0;
        for ((is_read, _, suspicion, id), partition) in due {
            let cost = env.block("scrub", move || verify(&partition, suspicion)).await;
            let backoff = if is_read { READ_BACKOFF } else { BACKOFF };
            verified.insert((id, suspicion), env.clock.monotonic() + backoff);
            spent_bytes += cost.unwrap_or(0).max(COST_BYTES_MIN);
            if spent_bytes >= TICK_BYTES {
                break;
            }
        }
    }
}

/// Returns the cost in bytes. A whole segment counts as half a tick. Blocks on I/O.
fn verify(partition: &Partition, suspicion: Suspicion) -> u64 {
    match suspicion {
        Suspicion::LastRead(offset) => {
            let ranges = partition.with_log(|log| log.take_last_read(offset)).unwrap_or_default();
            return ranges.iter().map(|range| scrubber::verify_served(partition, range)).sum();
        }
        Suspicion::Segment(base) => {
            partition.with_log(|log| log.dismiss_damage(base));
            scrubber::verify_segment(partition, base);
        }
        Suspicion::TxnIndex => {
            if let Some(Err(error)) = partition.with_log(PartitionLog::restore_txn_indexes) {
                let partition = partition.topic_partition();
                tracing::error!(%partition, %error, "cannot rebuild a transaction index");
            }
        }
    }
    TICK_BYTES / 2
}
