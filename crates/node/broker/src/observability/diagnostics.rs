//! Diagnostics beyond Kafka's protocol (`docs/design/diagnostics.md`): topic sizes, 24 hours of
//! metric history, wait profiles and the slowest requests.
//!
//! They add no cost to requests. Existing state is sampled once a minute (`history`) or on demand
//! (`profiler`).

mod history;
mod profiler;

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use crate::coordinators::coordination::Groups;
use crate::data_plane::replicas::partitions::{PartitionTable, TopicEntry};
use crate::network::listeners::Listeners;
use crate::network::quotas::Quotas;
use crate::network::request_metrics::RequestMetrics;
use keld_diagnostics::{DiagnosticsQuery, MINUTE_MS, MetricHistory, MetricSeries};
use keld_env::Monotonic;
use keld_replication::GroupCommitters;
use keld_types::{Offset, TopicId};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Semaphore;

/// Maximum topics, groups and clients with a history. Uses at most 3 MB.
const HISTORIES_MAX: usize = 2_000;

/// Maximum concurrent profiles. Each takes seconds.
const PROFILES_MAX: usize = 4;

/// The components that diagnostics read from.
#[derive(Debug)]
pub(crate) struct DiagnosticsParts {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) committers: Arc<GroupCommitters>,
    pub(crate) request_metrics: Arc<RequestMetrics>,
}

/// Serves diagnostics queries.
#[derive(Debug)]
pub(crate) struct Diagnostics {
    parts: DiagnosticsParts,
    brokers: BrokerClient,
    days: Mutex<MetricHistory>,
    /// The counters at the last sample.
    seen: Mutex<PreviousSample>,
    watches: Semaphore,
}

/// Cumulative counters from the previous sample.
#[derive(Debug, Default)]
struct PreviousSample {
    at: Option<Monotonic>,
    /// Records written per topic since this node became leader.
    written: BTreeMap<TopicId, i64>,
    received: u64,
    sent: u64,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Diagnostics {
    pub(crate) fn new(parts: DiagnosticsParts) -> Self {
        Self {
            brokers: BrokerClient::new(Arc::clone(&parts.node_context), "figures", 1),
            parts,
            days: Mutex::new(MetricHistory::new(HISTORIES_MAX)),
            seen: Mutex::default(),
            watches: Semaphore::new(PROFILES_MAX),
        }
    }

    /// Returns one JSON object per line.
    pub(crate) async fn answer(self: Arc<Self>, question: DiagnosticsQuery) -> Vec<String> {
        match question {
            DiagnosticsQuery::Sizes => {
                let (this, env) = (Arc::clone(&self), self.parts.node_context.env.clone());
                env.block("sizes of topics", move || this.sizes()).await.unwrap_or_default()
            }
            DiagnosticsQuery::Slow => self.parts.request_metrics.slowest(),
            DiagnosticsQuery::MetricSeries(about) => {
                self.sample().await;
                let days = locked(&self.days).of(&about, self.minute());
                days.iter().map(to_json).collect()
            }
            DiagnosticsQuery::Watch { subject, ms } => {
                // The semaphore is never closed.
                let _turn = self.watches.acquire().await.ok();
                self.watch(subject, ms).await
            }
        }
    }

    /// Minutes since 1970.
    fn minute(&self) -> i64 {
        self.parts.node_context.env.clock.wall_ms() / MINUTE_MS
    }

    /// The number of topics with local replicas, then one line per topic. Offsets cover the
    /// partitions led here, and bytes cover all local replicas.
    fn sizes(&self) -> Vec<String> {
        let topics = self.parts.partitions.topics();
        let line = |topic: &Arc<TopicEntry>| {
            let (mut led, mut records, mut written, mut bytes) = (0, 0, 0, 0);
            for partition in topic.partitions.values() {
                match partition.glance() {
                    Some(glance) => {
                        led += 1;
                        records += glance.high_watermark - glance.log_start;
                        written += glance.high_watermark.get();
                        bytes += glance.bytes;
                    }
                    None => bytes += partition.size_bytes(),
                }
            }
            json!({
                "topic": topic.name.as_str(), "led": led, "records": records.max(0),
                "written": written.max(0), "bytes": bytes,
            })
            .to_string()
        };
        let count = json!({ "topics": topics.len() }).to_string();
        std::iter::once(count).chain(topics.iter().map(line)).collect()
    }
}

fn to_json(day: &MetricSeries) -> String {
    let MetricSeries { figure, first, values } = day;
    json!({ "figure": figure, "first": first, "values": values }).to_string()
}

/// The offset, unless it is unknown.
fn known(offset: Offset) -> Option<i64> {
    (offset.get() >= 0).then(|| offset.get())
}
