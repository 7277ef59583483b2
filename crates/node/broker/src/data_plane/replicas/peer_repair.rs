//! Repairs corrupt records in place from any other replica, whatever this replica's role.
//!
//! A follower's fetcher repairs it only from the leader. This task also serves a damaged leader, a
//! leader that is corrupt at the same place, and the findings of a scrub. It fetches as a consumer,
//! because only consumers can read from followers.
//!
//! A damaged replica that this cannot repair steps aside if another one is in sync: it is assigned
//! to the lost directory, which removes it from the ISR, the ELR and the leadership. `Assignments`
//! reports its real directory again at once, but it rejoins only after its fetcher has repaired it.
//!
//! A replica that lacks a segment file in the middle of its log goes the same way, once an in-sync
//! replica is known to have those records. Until then it keeps accepting writes.

use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::directory_assignments::Assignments;
use crate::data_plane::replicas::peer_damage;
use bytes::Bytes;
use keld_controller::controllers_support_reports;
use keld_env::Address;
use keld_log::{PartitionLog, Patch};
use keld_record::BatchHeader;
use keld_replication::Partition;
use keld_transport::Peer;
use keld_types::{BrokerId, DirectoryId, Offset};
use keld_wire::messages::FetchRequest;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use std::sync::Arc;
use std::time::Duration;

/// The interval between searches for corrupt replicas, and between attempts to repair one.
const TICK: Duration = Duration::from_secs(2);
/// The backoff after a search for the records of a removed segment that found no intact replica.
const SEARCH_BACKOFF: Duration = Duration::from_secs(60);
/// How long a replica that does not respond delays the next one.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The bytes to fetch at a time. A larger batch is still returned whole.
const FETCH_BYTES: i32 = 256 << 10;

/// Repairs the node's corrupt replicas until it stops.
pub(crate) async fn run(assignments: Arc<Assignments>) {
    let node_context = &assignments.node_context;
    let clock = &node_context.env.clock;
    let mut next_search = clock.monotonic();
    while node_context.sleep_unless_stopped(TICK).await {
        let may_search = clock.monotonic() >= next_search;
        for partition in assignments.partitions.partitions() {
            if may_search && let Some(from) = partition.removed_segment() {
                match has_intact_peer(node_context, &partition, from).await {
                    true => mark_damaged(node_context, &partition).await,
                    false => next_search = clock.monotonic() + SEARCH_BACKOFF,
                }
            }

            while !node_context.is_stopping() && repair_some(node_context, &partition).await {}
            if must_step_aside(&assignments, &partition) {
                let name = partition.topic_partition();
                tracing::warn!(partition = %name, "the damaged replica leaves the ISR");
                assignments.try_assign(&[(partition.id(), DirectoryId::LOST)]).await;
            }
        }
    }
}

/// Whether the replica is damaged or did not open, and could be elected although another one is in
/// sync. Older controllers would let the last two replicas step aside at once.
fn must_step_aside(assignments: &Assignments, partition: &Partition) -> bool {
    if !partition.is_damaged() && !assignments.logs.is_unopened(partition.id()) {
        return false;
    }
    let node_context = &assignments.node_context;
    let local = node_context.config().node_id;
    let image = node_context.image();
    if !controllers_support_reports(&image) {
        return false;
    }
    image.partition(partition.id()).is_some_and(|known| {
        let is_electable = known.isr.contains(&local) || known.elr.contains(&local);
        is_electable && known.isr.iter().any(|id| *id != local)
    })
}

/// Whether this replica can step aside for an in-sync one that serves the offset `from` and reports
/// no damage.
async fn has_intact_peer(
    node_context: &Arc<NodeContext>,
    partition: &Partition,
    from: Offset,
) -> bool {
    let image = node_context.image();
    let known = image.partition(partition.id()).filter(|_| controllers_support_reports(&image));
    let mut peers = sources(node_context, partition);
    peers.retain(|id| known.is_some_and(|known| known.isr.contains(id)));
    drop(image);

    for peer in peers {
        let records = fetch(node_context, peer, partition, from).await.unwrap_or_default();
        let has_offset = BatchHeader::parse_stored(&records).is_ok_and(|it| it.base_offset == from);
        if has_offset && peer_damage::is_intact(node_context, partition, peer).await {
            return true;
        }
    }
    false
}

async fn mark_damaged(node_context: &NodeContext, partition: &Arc<Partition>) {
    let held = Arc::clone(partition);
    let mark = move || held.with_log(PartitionLog::mark_removed_segment_damaged);
    if let Some(Some(Err(error))) = node_context.env.block("repair", mark).await {
        let partition = partition.topic_partition();
        tracing::error!(%partition, %error, "cannot repair the log");
    }
}

/// Returns whether any of the partition's records were repaired.
async fn repair_some(node_context: &NodeContext, partition: &Arc<Partition>) -> bool {
    for from in partition.patchable_offsets() {
        for source in sources(node_context, partition) {
            let Some(records) = fetch(node_context, source, partition, from).await else {
                continue;
            };

            let held = Arc::clone(partition);
            match node_context.env.block("repair", move || held.patch(from, &records)).await {
                Some(Ok(Patch::Applied)) => return true,
                Some(Ok(Patch::Nothing | Patch::Mismatch)) | None => {}
                Some(Err(error)) => {
                    let partition = partition.topic_partition();
                    tracing::error!(%partition, %error, "cannot repair the log");
                    return false;
                }
            }
        }
    }
    false
}

/// The other brokers that have a replica of `partition` and are not fenced.
fn sources(node_context: &NodeContext, partition: &Partition) -> Vec<BrokerId> {
    let image = node_context.image();
    let local = node_context.config().node_id;
    let Some(registration) = image.partition(partition.id()) else { return Vec::new() };
    let is_source = |id: &BrokerId| *id != local && image.broker(*id).is_some_and(|it| !it.fenced);
    registration.replicas.iter().copied().filter(is_source).collect()
}

/// Fetches the batches from the offset `from` on from the broker `source`.
async fn fetch(
    node_context: &NodeContext,
    source: BrokerId,
    partition: &Partition,
    from: Offset,
) -> Option<Bytes> {
    let config = node_context.config();
    let image = node_context.image();
    let endpoint = image.broker(source)?.endpoint(config.inter_broker_listener_name.as_str())?;
    let address = Address { host: endpoint.host.clone(), port: endpoint.port };
    let client = format!("broker-{}-repair", config.node_id);
    let peer = Peer::new(&node_context.to_brokers, &client, address);

    let name = partition.topic_partition();
    let wanted = FetchPartition {
        partition: name.partition.get(),
        fetch_offset: from.get(),
        partition_max_bytes: FETCH_BYTES,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic_id: partition.topic_id().uuid(),
        partitions: vec![wanted],
        ..FetchTopic::default()
    };
    let request =
        FetchRequest { max_bytes: FETCH_BYTES, topics: vec![topic], ..FetchRequest::default() };
    let response = peer.call(request, FETCH_TIMEOUT).await.ok()?;

    let data = response.responses.into_iter().next()?.partitions.into_iter().next()?;
    if !data.error_code.is_none() {
        let code = data.error_code;
        tracing::warn!(partition = %name, %source, ?code, "cannot fetch records for a repair");
    }
    data.records?.to_bytes()
}
