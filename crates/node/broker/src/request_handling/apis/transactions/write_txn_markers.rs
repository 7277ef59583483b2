//! WriteTxnMarkers: writes commit or abort markers to partitions led by this broker, for a
//! transaction coordinator or an administrator.

use super::TransactionsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use futures_util::future::join_all;
use keld_replication::TransactionMarker;
use keld_types::{PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition};
use keld_wire::messages::write_txn_markers_request::WritableTxnMarker;
use keld_wire::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use keld_wire::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use std::sync::Arc;

/// The transaction protocol version in which a marker has a newer producer epoch than the
/// transaction's records (KIP-890).
const OWN_EPOCH: i8 = 2;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    _context: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> Reply {
    let api = Arc::clone(api);
    Reply::later(async move {
        let markers = request.markers.into_iter().map(|marker| write(&api, marker));
        WriteTxnMarkersResponse {
            markers: join_all(markers).await,
            ..WriteTxnMarkersResponse::default()
        }
    })
}

async fn write(api: &TransactionsApi, asked: WritableTxnMarker) -> WritableTxnMarkerResult {
    let marker = TransactionMarker {
        producer_id: ProducerId::new(asked.producer_id),
        producer_epoch: ProducerEpoch::new(asked.producer_epoch),
        committed: asked.transaction_result,
        coordinator_epoch: asked.coordinator_epoch,
        has_own_epoch: asked.transaction_version >= OWN_EPOCH,
    };
    let partitions = asked.topics.iter().flat_map(|topic| {
        let name = TopicName::new(&*topic.name);
        let partitions = topic.partition_indexes.iter();
        partitions.map(move |index| TopicPartition::new(name.clone(), PartitionIndex::new(*index)))
    });
    // The results are in request order.
    let written = api.markers.write_here(marker, partitions.collect()).await;
    let mut written = written.into_iter();
    let topics = asked.topics.into_iter().map(|topic| {
        let partitions = written.by_ref().take(topic.partition_indexes.len());
        let partitions = partitions.map(|(partition, error_code, offset)| {
            let partition_index = partition.partition.get();
            let mut result = WritableTxnMarkerPartitionResult {
                partition_index,
                error_code,
                ..WritableTxnMarkerPartitionResult::default()
            };
            if let Some(offset) = offset {
                result.set_marker_offset(offset);
            }
            result
        });
        WritableTxnMarkerTopicResult {
            name: topic.name,
            partitions: partitions.collect(),
            ..WritableTxnMarkerTopicResult::default()
        }
    });
    WritableTxnMarkerResult {
        producer_id: asked.producer_id,
        topics: topics.collect(),
        ..WritableTxnMarkerResult::default()
    }
}
