//! A broker's storage: its status for health checks, and the tasks that an operator starts on demand.

use serde::{Deserialize, Serialize};

/// Work that a broker does in the background, and that an operator can also start.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StorageTask {
    /// Verifies all local segments and their indexes.
    Scrub,
    /// Compacts the local replicas of the topic with this name.
    Compact(String),
    /// Lets consumers skip the lost records of the topic with this name.
    AcceptLoss(String),
}

/// The progress of one run of a [`StorageTask`] on one broker.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TaskProgress {
    /// Whether the run has not ended yet.
    pub is_running: bool,
    /// The number of replicas that the run has passed.
    pub replicas: u64,
    /// The size of the replicas when the run began.
    pub total_bytes: u64,
    /// The bytes that the run has passed.
    pub done_bytes: u64,
    /// The bytes that a compaction has removed.
    pub removed_bytes: u64,
    /// The ranges of corrupt records that a scrub has found, including those repaired since.
    pub corrupt_ranges: u64,
    /// The segments whose indexes a scrub has rebuilt.
    pub rebuilt_indexes: u64,
    /// The lost offsets that consumers skip from now on.
    #[serde(default)]
    pub accepted_offsets: u64,
    /// The first few things that the run could not do, or that need an operator.
    pub problems: Vec<String>,
    /// The number of further problems.
    pub omitted_problems: u64,
}

/// The state of a broker's storage beyond what DescribeLogDirs reports.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StorageStatus {
    /// The time since the broker started.
    pub uptime_ms: u64,
    /// The time since the last complete scrub ended. `None` if the broker knows of none.
    pub scrub_age_ms: Option<u64>,
    /// `keld.scrub.interval.ms`, or `None` if the scrub is disabled.
    pub scrub_interval_ms: Option<u64>,
    /// The newest truncations of committed records whose files are still on disk.
    pub truncations: Vec<Truncation>,
    /// The number of older ones.
    pub omitted_truncations: usize,
    /// The clients that asked for the most producer IDs in the last hour.
    pub producers: Vec<ProducerIdClient>,
    /// The partitions that this broker leads, and whose retention waits for a pipe or view.
    #[serde(default)]
    pub retention_waits: Vec<crate::RetentionWait>,
}

/// Committed records that a replica truncated.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Truncation {
    /// The partition, as `topic-0`.
    pub partition: String,
    /// The first truncated offset.
    pub from: i64,
    /// The offset after the last truncated record that was committed.
    pub to: i64,
    /// The file with a copy of the records.
    pub path: String,
    /// Whether the file has all of them.
    pub is_complete: bool,
    /// Whether a failover or failback of a cluster link truncated them, as the user asked.
    #[serde(default)]
    pub is_by_link: bool,
}

/// The producer IDs that one user asked for from one host in the last hour.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProducerIdClient {
    /// The user name.
    pub user: String,
    /// The IP address.
    pub host: String,
    /// The `client.id` of the latest request.
    pub client: String,
    /// The number of IDs issued.
    pub issued: u64,
    /// The number of requests that exceeded the limit.
    pub refused: u64,
}
