//! Record APIs: Produce, Fetch and other requests to partitions.

pub(crate) mod delete_records;
pub(crate) mod describe_producers;
mod fetch;
mod fetch_sessions;
pub(crate) mod filtered_fetch;
pub(crate) mod leader_hint;
pub(crate) mod list_offsets;
pub(crate) mod offset_for_leader_epoch;
mod pending_syncs;
pub(crate) mod produce;

use crate::common::node_context::NodeContext;
use crate::coordinators::transactions::Transactions;
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::data_plane::replicas::throttles::Throttles;
use crate::data_plane::schema_validation_settings::SchemaRules;
use crate::tiering::reader::RemoteReader;
use fetch_sessions::FetchSessions;
use keld_env::ColdReads;
use produce::ordering_queue::OrderingQueues;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The maximum number of fetches with a server-side record filter that are running or queued.
/// Further ones are served unfiltered.
const FILTERED_FETCHES_MAX: usize = 16;

/// The state shared by the handlers of requests that read or write records, such as Produce and
/// Fetch.
#[derive(Debug)]
pub(crate) struct RecordsApi {
    node_context: Arc<NodeContext>,
    partitions: Arc<PartitionTable>,
    throttles: Arc<Throttles>,
    transactions: Arc<Transactions>,
    /// Per-connection queues that keep waiting produce requests in order.
    ordering_queues: Arc<OrderingQueues>,
    schemas: Arc<SchemaRules>,
    fetch_sessions: FetchSessions,
    cold_reads: Arc<ColdReads>,
    /// The reader of remote records. `None` if tiered storage is off.
    remote: Option<Arc<RemoteReader>>,
    /// Limits how many fetches with a server-side record filter run or are queued at once.
    filter_permits: Arc<Semaphore>,
}

impl RecordsApi {
    pub(crate) fn new(
        node_context: Arc<NodeContext>,
        partitions: Arc<PartitionTable>,
        throttles: Arc<Throttles>,
        transactions: Arc<Transactions>,
        schemas: Arc<SchemaRules>,
        remote: Option<Arc<RemoteReader>>,
    ) -> Self {
        let slots = node_context.config().limits.max_incremental_fetch_session_cache_slots;
        Self {
            fetch_sessions: FetchSessions::new(usize::try_from(slots).unwrap_or(0)),
            cold_reads: ColdReads::new(Arc::clone(&node_context.env.spawn)),
            filter_permits: Arc::new(Semaphore::new(FILTERED_FETCHES_MAX)),
            node_context,
            partitions,
            throttles,
            transactions,
            ordering_queues: Arc::default(),
            schemas,
            remote,
        }
    }
}
