//! Diagnostics beyond Kafka's protocol (`docs/design/diagnostics.md`): topic sizes, 24 hours of
//! metric history, wait profiles and the slowest requests.
//!
//! They add no cost to requests. Existing state is sampled once a minute (`minutes`) or on demand
//! (`watch`).

mod minutes;
mod watch;

use crate::answered::Answered;
use crate::brokers::Brokers;
use crate::coordination::Groups;
use crate::facts::Facts;
use crate::listeners::Listeners;
use crate::quotas::Quotas;
use crate::replicas::partitions::{PartitionTable, TopicEntry};
use keld_diagnostics::{Day, Days, MINUTE_MS, Question};
use keld_env::Monotonic;
use keld_replication::Committers;
use keld_types::{Offset, TopicId};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Semaphore;

/// Maximum topics, groups and clients with a history. Uses at most 3 MB.
const DAYS_MAX: usize = 2_000;

/// Maximum concurrent profiles. Each takes seconds.
const WATCHES_MAX: usize = 4;

/// The components that diagnostics read from.
#[derive(Debug)]
pub(crate) struct FigureParts {
    pub(crate) facts: Arc<Facts>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) committers: Arc<Committers>,
    pub(crate) answered: Arc<Answered>,
}

/// Serves diagnostics queries.
#[derive(Debug)]
pub(crate) struct Figures {
    parts: FigureParts,
    brokers: Brokers,
    days: Mutex<Days>,
    /// The counters at the last sample.
    seen: Mutex<Seen>,
    watches: Semaphore,
}

/// Cumulative counters from the previous sample.
#[derive(Debug, Default)]
struct Seen {
    at: Option<Monotonic>,
    /// Records written per topic since this node became leader.
    written: BTreeMap<TopicId, i64>,
    received: u64,
    sent: u64,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Figures {
    pub(crate) fn new(parts: FigureParts) -> Self {
        Self {
            brokers: Brokers::new(Arc::clone(&parts.facts), "figures", 1),
            parts,
            days: Mutex::new(Days::new(DAYS_MAX)),
            seen: Mutex::default(),
            watches: Semaphore::new(WATCHES_MAX),
        }
    }

    /// Returns one JSON object per line.
    pub(crate) async fn answer(self: Arc<Self>, question: Question) -> Vec<String> {
        match question {
            Question::Sizes => {
                let (this, env) = (Arc::clone(&self), self.parts.facts.env.clone());
                env.block("sizes of topics", move || this.sizes()).await.unwrap_or_default()
            }
            Question::Slow => self.parts.answered.slowest(),
            Question::Day(about) => {
                self.look().await;
                let days = locked(&self.days).of(&about, self.minute());
                days.iter().map(told).collect()
            }
            Question::Watch { subject, ms } => {
                // The semaphore is never closed.
                let _turn = self.watches.acquire().await.ok();
                self.watch(subject, ms).await
            }
        }
    }

    /// Minutes since 1970.
    fn minute(&self) -> i64 {
        self.parts.facts.env.clock.wall_ms() / MINUTE_MS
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

fn told(day: &Day) -> String {
    let Day { figure, first, values } = day;
    json!({ "figure": figure, "first": first, "values": values }).to_string()
}

/// The offset, unless it is unknown.
fn known(offset: Offset) -> Option<i64> {
    (offset.get() >= 0).then(|| offset.get())
}
