//! Finds out why a reader makes no progress on records that are only in the object store.
//!
//! A fetch reports no more than a retriable error. The cause is in the leader's tiering status.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Admin, ClientError, OffsetSpec};
use keld_diagnostics::TieringStatus;
use keld_env::Monotonic;
use keld_transport::timer;
use keld_types::{ErrorCode, IsolationLevel, TopicPartition};

use crate::tiering_status::query;

/// The time between two checks, and the longest that one may keep the reader waiting.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The next offset that a reader needs from each partition.
pub type Positions = BTreeMap<TopicPartition, i64>;

/// Watches a reader's positions. It sends no request while they advance.
#[derive(Debug)]
pub struct RemoteWaits {
    admin: Admin,
    due: Monotonic,
    previous: Positions,
    /// The positions that need no further request: they are on the leader's disk, or their cause
    /// has been reported.
    settled: Positions,
}

impl RemoteWaits {
    /// Starts to watch a reader of the cluster of `admin`.
    pub fn new(admin: &Admin) -> Self {
        let due = admin.client().env().clock.monotonic();
        Self { admin: admin.clone(), due, previous: Positions::new(), settled: Positions::new() }
    }

    /// Whether it is time for the next [`check`](Self::check).
    pub fn is_due(&self) -> bool {
        self.admin.client().env().clock.monotonic() >= self.due
    }

    /// Returns a warning for each position that has not moved since the last check because of the
    /// object store. A position is reported once.
    pub async fn check(&mut self, positions: Positions) -> Vec<String> {
        let mut stalled = positions.clone();
        stalled.retain(|partition, offset| {
            let offset = Some(&*offset);
            self.previous.get(partition) == offset && self.settled.get(partition) != offset
        });
        self.previous = positions;

        let clock = self.admin.client().env().clock.clone();
        let mut warnings = Vec::new();
        if !stalled.is_empty() {
            // The reader itself reports a cluster that fails, and the next check asks again.
            let deadline = clock.monotonic() + CHECK_INTERVAL;
            timer::until(&*clock, deadline, self.explain(stalled, &mut warnings)).await.ok();
        }
        self.due = clock.monotonic() + CHECK_INTERVAL;
        warnings
    }

    async fn explain(
        &mut self,
        mut stalled: Positions,
        warnings: &mut Vec<String>,
    ) -> Result<(), ClientError> {
        // This needs no permission beyond those of a consumer, and rules out an idle topic.
        let wanted = stalled.keys().map(|it| (it.clone(), OffsetSpec::EarliestLocal)).collect();
        let starts = self.admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await;
        let starts = starts.unwrap_or_default();
        stalled.retain(|partition, offset| {
            let start = starts.get(partition).and_then(|listed| listed.as_ref().ok());
            let is_remote = start.is_some_and(|start| *offset < start.offset.get());
            if !is_remote {
                self.settled.insert(partition.clone(), *offset);
            }
            is_remote
        });

        let names: BTreeSet<_> = stalled.keys().map(|it| it.topic.clone()).collect();
        let topics = self.admin.describe_topics(&Vec::from_iter(names)).await?;
        let leader = |partition: &TopicPartition| {
            let topic = topics.get(&partition.topic)?.as_ref().ok()?;
            topic.partitions.iter().find(|it| it.index == partition.partition)?.leader
        };
        let leaders: BTreeSet<_> = stalled.keys().filter_map(leader).collect();
        let statuses = query(&self.admin, &Vec::from_iter(leaders)).await;

        for (partition, offset) in stalled {
            let status = leader(&partition).and_then(|id| statuses.get(&id));
            let Some(cause) = status.and_then(|status| cause(&partition, status)) else { continue };
            warnings.push(format!(
                "warning: waiting for offset {offset} of {partition}, which is in the object \
                 store: {cause}"
            ));
            self.settled.insert(partition, offset);
        }
        Ok(())
    }
}

/// The cause in the leader's response. `None` if it knows of no fault, as during a slow download.
fn cause(
    partition: &TopicPartition,
    status: &Result<Option<TieringStatus>, ClientError>,
) -> Option<String> {
    let status = match status {
        Ok(status) => status.as_ref()?,
        Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
            return Some("an operator can see the cause with `keld cluster health`".to_owned());
        }
        Err(_) => return None,
    };

    let replica = status.partitions.iter().find(|it| {
        it.topic == partition.topic.as_str() && it.partition == partition.partition.get()
    });
    let of_store = status.store.as_ref().and_then(|store| store.fault.as_ref());
    let fault = replica.and_then(|it| it.fault.as_ref()).or(of_store)?;
    Some(format!("{}; see `keld cluster health`", fault.message))
}
