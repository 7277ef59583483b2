//! One broker's status report on a cluster link.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The state of a cluster link on one broker. The variants are ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// The link's source cluster responds to requests.
    Active,
    /// An operator paused the link.
    Paused,
    /// The link's source cluster has not responded yet.
    Connecting,
    /// The cluster link's source cluster does not answer, or is not the cluster that the link was
    /// created for.
    Failed,
}

impl fmt::Display for LinkState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Paused => "paused",
            Self::Connecting => "connecting",
            Self::Failed => "failed",
        })
    }
}

/// The state of one mirror partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionReport {
    /// The mirror topic.
    pub topic: String,
    /// The partition index.
    pub index: i32,
    /// The mirrored partition's end offset in the source cluster, as that cluster last reported it.
    pub source_end: Option<i64>,
    /// The mirror's high watermark.
    pub end: Option<i64>,
    /// The mirror's lag in time: every record that the source acknowledged longer ago than this is
    /// committed in the mirror.
    pub lag: Option<Duration>,
    /// How long ago the source cluster confirmed the mirrored partition's end offset. `None` if
    /// there is no current confirmation.
    pub confirmation_age: Option<Duration>,
    /// The first offset of the oldest transaction that is open in the mirror.
    pub open_transaction: Option<i64>,
    /// The bytes fetched from the source cluster since this broker became the mirror partition's
    /// leader.
    pub bytes: i64,
    /// A description of the mirror partition's problem, or empty if there is none. It may say why
    /// the partition is not mirrored, why the source's end offset is not confirmed, or which
    /// records were truncated.
    pub problem: String,
}

impl PartitionReport {
    /// Creates the report for a mirror partition whose state is unknown. `problem` says why.
    pub fn unknown(topic: &str, index: i32, problem: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            index,
            source_end: None,
            end: None,
            lag: None,
            confirmation_age: None,
            open_transaction: None,
            bytes: 0,
            problem: problem.to_owned(),
        }
    }

    /// A lower bound on the number of source records that the mirror partition lacks.
    pub fn missing_min(&self) -> i64 {
        self.source_end.zip(self.end).map_or(0, |(source, own)| source.saturating_sub(own).max(0))
    }
}

/// Why a link does not mirror a topic, or not completely.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TopicProblem {
    /// The category of the topic's mirroring problem, which decides whether the problem blocks
    /// `keld link promote`.
    pub kind: ProblemKind,
    /// A message for the operator, with the cause of the problem and the next step.
    pub message: String,
}

/// The kind of a [`TopicProblem`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// The topic was promoted or failed over, so it is no longer mirrored. A failback can turn it
    /// into a mirror again.
    Taken,
    /// A writable local topic that was not promoted from this source has the mirror's name, so the
    /// source's records are missing here. A failback can turn a related topic into a mirror.
    Conflict,
    /// The cluster link deliberately does not mirror the topic.
    Skipped,
    /// The cluster link should mirror the topic but cannot. This problem blocks
    /// `keld link promote`.
    Failed,
}

impl ProblemKind {
    /// Whether the link should mirror the topic but does not.
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Conflict | Self::Failed)
    }
}

/// The reason why a group's committed offsets in this cluster differ from those in the link's
/// source cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupProblem {
    /// A message for the operator, with the cause of the problem and the next step.
    pub message: String,
    /// The mirror topics for which the group's committed offsets could not be synced. Empty if any
    /// mirror topic may be affected.
    pub topics: BTreeSet<String>,
    /// Whether waiting does not help, so that the problem is reported as a [`Loss`].
    #[serde(skip)]
    pub is_loss: bool,
}

impl From<String> for GroupProblem {
    fn from(message: String) -> Self {
        Self { message, topics: BTreeSet::new(), is_loss: false }
    }
}

impl fmt::Display for GroupProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Records or group offsets that this cluster lacks, or may lack, and that the link will not bring.
/// `keld link promote` fails unless the user accepts it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Loss {
    /// The affected topics. Empty if any mirror may be affected.
    pub topics: BTreeSet<String>,
    /// A message for the operator, with the cause and any way to avoid the loss.
    pub message: String,
}

impl Loss {
    /// Whether the loss affects a topic for which `is_selected` holds.
    pub fn affects(&self, is_selected: impl Fn(&str) -> bool) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|topic| is_selected(topic))
    }
}

/// The cut of a link with `pipes=true`: the moment of its source at which a failover continues.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CutStatus {
    /// How long ago that moment was. `None` if there is no cut.
    pub age: Option<Duration>,
    /// Why there is no newer cut. May be empty.
    pub problem: String,
}

impl fmt::Display for CutStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.age {
            Some(age) => write!(f, "{:.1} s old", age.as_secs_f64())?,
            None => f.write_str("none")?,
        }
        if self.problem.is_empty() { Ok(()) } else { write!(f, ", because {}", self.problem) }
    }
}

/// One entry of a broker's status report on a cluster link.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Report {
    /// The status of the cluster link as a whole, on the reporting broker.
    Link {
        /// The cluster link's state on the reporting broker.
        state: LinkState,
        /// The source's cluster id; empty if unknown.
        cluster_id: String,
        /// How long ago this broker began its last complete sync of group offsets.
        groups_age: Option<Duration>,
        /// How long ago this broker began its last complete sync of topics and their settings. Only
        /// the broker that manages the link's topics reports it.
        topics_age: Option<Duration>,
        /// The reason why the cluster link does not work. May be empty.
        problem: String,
    },
    /// The link's cut. Only the broker that manages the link's topics reports it.
    Cut(CutStatus),
    /// One of the cluster link's mirror topics, according to the reporting broker's metadata.
    Mirror {
        /// The name of the mirror topic.
        topic: String,
        /// The mirror topic's partition count.
        partitions: i32,
    },
    /// A source topic that the cluster link does not mirror, or mirrors only in part.
    Topic {
        /// The topic's name in this cluster.
        name: String,
        /// The reason why the topic is not mirrored, or not completely.
        problem: TopicProblem,
    },
    /// A consumer group whose offsets the cluster link has failed to sync from the source cluster.
    Group {
        /// The group id.
        name: String,
        /// The reason why the group's offsets are not synced from the source cluster.
        problem: GroupProblem,
    },
    /// A loss that blocks a promotion.
    Loss(Loss),
    /// The state and lag of one partition that the cluster link mirrors.
    Partition(PartitionReport),
    /// A former mirror topic that became writable, by promotion or failover, while the reporting
    /// broker led one of its partitions.
    Failover {
        /// The name of the topic that was promoted or failed over.
        topic: String,
        /// How long ago the former mirror topic became writable.
        age: Duration,
        /// The time from the source cluster's last response until the mirror topic became writable.
        downtime: Duration,
    },
}

/// Replaces control characters with spaces. Names and errors come from another cluster, and commands
/// print them on a terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
