//! Fetches from any other replica of a partition, and asks which offsets it has.
//!
//! The request is a Fetch with Kafka's debugging replica ID, which followers serve too, up to their
//! log end. It has a tagged field that asks for the replica's extent in a tagged field of the
//! response. Apache Kafka and earlier versions of Keld ignore that.
//!
//! ```text
//! extent   log start i64, log end i64, compacted end i64, then any number of unusable ranges
//! range    first offset i64, end offset i64
//! ```

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use bytes::{Buf as _, BufMut as _, Bytes};
use keld_log::{DamagedRange, ReplicaExtent};
use keld_replication::Partition;
use keld_types::{BrokerId, ErrorCode, Offset};
use keld_wire::messages::FetchRequest;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use keld_wire::messages::fetch_response::PartitionData;
use std::sync::Arc;
use std::time::Duration;

/// The number of both tagged fields. It is far above Kafka's own tags, which count up from 0.
const TAG: u32 = 10_000;
const DEBUGGING_REPLICA: i32 = -2;
/// The first Fetch version that has the replica ID in `replica_state`.
const REPLICA_STATE_SINCE: i16 = 15;
/// How long a replica that does not respond delays the next one.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A client for the other replicas of this broker's partitions.
#[derive(Debug)]
pub(super) struct PeerFetcher {
    node_context: Arc<NodeContext>,
    client: BrokerClient,
}

/// Another replica's response.
#[derive(Debug)]
pub(super) struct PeerResponse {
    pub(super) error_code: ErrorCode,
    pub(super) records: Bytes,
    pub(super) high_watermark: Offset,
    /// `None` if the broker does not report one, denies the request or has no usable log.
    pub(super) extent: Option<ReplicaExtent>,
}

impl PeerFetcher {
    /// `purpose` becomes part of the client ID.
    pub(super) fn new(node_context: &Arc<NodeContext>, purpose: &'static str) -> Self {
        let client = BrokerClient::new(Arc::clone(node_context), purpose, 1);
        Self { node_context: Arc::clone(node_context), client }
    }

    /// The other brokers that have a replica of `partition`, those in sync first.
    pub(super) fn peers(&self, partition: &Partition) -> Vec<BrokerId> {
        let image = self.node_context.image();
        let local = self.node_context.config().node_id;
        let Some(known) = image.partition(partition.id()) else { return Vec::new() };

        let mut peers: Vec<BrokerId> =
            known.replicas.iter().copied().filter(|id| *id != local).collect();
        peers.sort_by_key(|id| !known.isr.contains(id));
        peers
    }

    /// Fetches about `bytes_max` bytes from the offset `from` on, and at least one batch. Returns
    /// `None` if `peer` is fenced or does not respond.
    pub(super) async fn fetch(
        &self,
        peer: BrokerId,
        partition: &Partition,
        from: Offset,
        bytes_max: i32,
    ) -> Option<PeerResponse> {
        if self.node_context.image().broker(peer).is_none_or(|broker| broker.fenced) {
            return None;
        }

        let wanted = FetchPartition {
            partition: partition.topic_partition().partition.get(),
            fetch_offset: from.get(),
            partition_max_bytes: bytes_max,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic_id: partition.topic_id().uuid(),
            partitions: vec![wanted],
            ..FetchTopic::default()
        };
        let mut request =
            FetchRequest { max_bytes: bytes_max, topics: vec![topic], ..FetchRequest::default() };
        request.unknown_tagged_fields.insert(TAG, Bytes::from_static(&[1]));
        let build = move |version: i16| match version >= REPLICA_STATE_SINCE {
            true => {
                let replica_state =
                    ReplicaState { replica_id: DEBUGGING_REPLICA, ..ReplicaState::default() };
                FetchRequest { replica_state, ..request }
            }
            false => FetchRequest { replica_id: DEBUGGING_REPLICA, ..request },
        };
        let connection = self.client.peer(peer)?;
        let call = connection.call_with(TIMEOUT, build);
        let response = self.node_context.stop_token().run_until_cancelled(call).await?.ok()?;

        let data = response.responses.into_iter().next()?.partitions.into_iter().next()?;
        Some(PeerResponse {
            error_code: data.error_code,
            high_watermark: Offset::new(data.high_watermark),
            extent: data.unknown_tagged_fields.get(TAG).and_then(|bytes| decode(bytes)),
            records: data.records.and_then(|records| records.to_bytes()).unwrap_or_default(),
        })
    }
}

/// Whether a Fetch request is from [`PeerFetcher`].
pub(crate) fn asks_for_extent(request: &FetchRequest) -> bool {
    request.unknown_tagged_fields.get(TAG).is_some()
}

/// Adds the extent of this broker's replica to the response, if its log is usable.
#[cold]
pub(crate) fn add_extent(partition: &Partition, data: &mut PartitionData) {
    let extent = partition.with_log(|log| (!log.is_failed()).then(|| log.extent())).flatten();
    let Some(ReplicaExtent { log_start, log_end, compacted_end, unusable }) = extent else {
        return;
    };

    let ranges = unusable.into_iter().flat_map(|range| [range.from, range.to]);
    let mut out: Vec<u8> = Vec::new();
    for offset in [log_start, log_end, compacted_end].into_iter().chain(ranges) {
        out.put_i64(offset.get());
    }
    data.unknown_tagged_fields.insert(TAG, Bytes::from(out));
}

fn decode(mut input: &[u8]) -> Option<ReplicaExtent> {
    let mut offsets = std::iter::from_fn(|| input.try_get_i64().ok().map(Offset::new));
    let mut extent = ReplicaExtent {
        log_start: offsets.next()?,
        log_end: offsets.next()?,
        compacted_end: offsets.next()?,
        unusable: Vec::new(),
    };
    while let Some(from) = offsets.next() {
        extent.unusable.push(DamagedRange { from, to: offsets.next()? });
    }
    Some(extent)
}
