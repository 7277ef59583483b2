//! A broker's status of topics with `keld.durability=object` (`docs/design/object-topics.md`).

use serde::{Deserialize, Serialize};

/// One broker's rounds, with counts since it started.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RoundsStatus {
    /// The number of stored rounds.
    pub rounds: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Since when the oldest unfinished round has waited, in Unix milliseconds, if object topics
    /// refuse writes because of it.
    pub stalled_since_ms: Option<i64>,
    /// The last error of that round, if it has had one.
    pub stall_cause: Option<String>,
    /// The number of rounds that this broker could not download as a follower, so that it fetched
    /// the records from their leader.
    pub failed_downloads: u64,
    /// Why old rounds cannot be deleted, if that has lasted longer than it should. Only the broker
    /// that writes the catalog reports it.
    pub sweep_obstacle: Option<String>,
    /// The object topics that recently shared a transaction with another kind of topic, as far as
    /// this broker coordinated it. A restore can lack their newest transactions.
    pub mixed_topics: Vec<String>,
}

/// The partitions of one object topic that a broker leads.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ObjectTopicStatus {
    /// The topic name.
    pub topic: String,
    /// The number of partitions that the broker leads.
    pub led_partitions: u32,
    /// How many of them are covered: a restore would have all their acknowledged records.
    pub covered_partitions: u32,
    /// Since when the partition that has waited longest is not covered, in Unix milliseconds.
    pub uncovered_since_ms: Option<i64>,
    /// The reason why that partition is not covered.
    pub obstacle: Option<String>,
}
