//! Record APIs: Produce, Fetch and other requests to partitions.

pub(crate) mod delete_records;
pub(crate) mod describe_producers;
mod fetch;
mod fetch_sessions;
pub(crate) mod leader_hint;
pub(crate) mod list_offsets;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod sifted_fetch;

use crate::facts::Facts;
use crate::replicas::partitions::PartitionTable;
use crate::replicas::throttles::Throttles;
use crate::schemas::SchemaRules;
use crate::transactions::Transactions;
use fetch_sessions::FetchSessions;
use keld_env::ColdReads;
use produce::line::Lines;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Maximum filtered fetches that are running or queued. Further ones are served unfiltered.
const SIFTED_MAX: usize = 16;

/// State shared by the record handlers.
#[derive(Debug)]
pub(crate) struct RecordsApi {
    facts: Arc<Facts>,
    partitions: Arc<PartitionTable>,
    throttles: Arc<Throttles>,
    transactions: Arc<Transactions>,
    /// Per-connection queues that keep waiting produce requests in order.
    lines: Lines,
    schemas: Arc<SchemaRules>,
    fetch_sessions: FetchSessions,
    cold_reads: Arc<ColdReads>,
    /// Permits for filtered fetches.
    sifting: Arc<Semaphore>,
}

impl RecordsApi {
    pub(crate) fn new(
        facts: Arc<Facts>,
        partitions: Arc<PartitionTable>,
        throttles: Arc<Throttles>,
        transactions: Arc<Transactions>,
        schemas: Arc<SchemaRules>,
    ) -> Self {
        let slots = facts.config().limits.max_incremental_fetch_session_cache_slots;
        Self {
            fetch_sessions: FetchSessions::new(usize::try_from(slots).unwrap_or(0)),
            cold_reads: ColdReads::new(Arc::clone(&facts.env.spawn)),
            sifting: Arc::new(Semaphore::new(SIFTED_MAX)),
            facts,
            partitions,
            throttles,
            transactions,
            lines: Lines::default(),
            schemas,
        }
    }

    /// Releases the state of a closed connection.
    pub(crate) fn closed(&self, connection_id: u64) {
        self.lines.forget(connection_id);
    }
}
