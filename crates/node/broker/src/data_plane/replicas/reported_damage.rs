//! Verifies the places at which readers have met damage, without waiting for the next scrub.
//! `peer_repair` then repairs the findings.

use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::data_plane::replicas::scrubber;
use keld_env::Monotonic;
use keld_log::{PartitionLog, Suspicion};
use keld_replication::Partition;
use keld_types::{Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_secs(1);
/// The least time between two verifications of one place, because readers retry without end.
const BACKOFF: Duration = Duration::from_secs(30);
/// The most verifications per tick. Healthy consumers also read an offset repeatedly.
const VERIFICATIONS_MAX: usize = 2;

/// Verifies reported damage until the node stops.
pub(crate) async fn run(node_context: Arc<NodeContext>, partitions: Arc<PartitionTable>) {
    let env = &node_context.env;
    let mut verified = BTreeMap::<(TopicIdPartition, Suspicion), Monotonic>::new();
    while node_context.sleep_unless_stopped(TICK).await {
        let now = env.clock.monotonic();
        verified.retain(|_, at| now < *at + BACKOFF);

        let mut due = Vec::new();
        for partition in partitions.partitions() {
            for suspicion in partition.suspicions() {
                if !verified.contains_key(&(partition.id(), place_of(suspicion))) {
                    due.push((Arc::clone(&partition), suspicion));
                }
            }
        }
        // A random order among equals keeps busy partitions from starving the others.
        due.sort_by_cached_key(|(_, suspicion)| (place_of(*suspicion), env.random.next_u64()));
        due.truncate(VERIFICATIONS_MAX);

        for (partition, suspicion) in due {
            let place = (partition.id(), place_of(suspicion));
            env.block("scrub", move || verify(&partition, suspicion)).await;
            verified.insert(place, env.clock.monotonic());
        }
    }
}

/// All repeated reads of a partition share one backoff.
fn place_of(suspicion: Suspicion) -> Suspicion {
    match suspicion {
        Suspicion::Reread(_) => Suspicion::Reread(Offset::ZERO),
        Suspicion::TxnIndex | Suspicion::Segment(_) => suspicion,
    }
}

/// Blocks on I/O.
fn verify(partition: &Partition, suspicion: Suspicion) {
    partition.with_log(|log| log.dismiss(suspicion));
    match suspicion {
        Suspicion::Segment(base) => scrubber::verify_segment(partition, base),
        Suspicion::Reread(offset) => scrubber::verify_at(partition, offset),
        Suspicion::TxnIndex => {
            if let Some(Err(error)) = partition.with_log(PartitionLog::restore_txn_indexes) {
                let partition = partition.topic_partition();
                tracing::error!(%partition, %error, "cannot rebuild a transaction index");
            }
        }
    }
}
