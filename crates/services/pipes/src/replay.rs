//! The stored plan of `keld replay`, and the tasks that it gives to pipes
//! (`docs/design/replay.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::pipe_record::Item;

/// The header with the replay's ID, in each record that a replay has a pipe write to a topic.
pub const HEADER: &str = "keld.replay";

/// A range of offsets for each partition of a topic.
pub type PartitionRanges = BTreeMap<i32, Range<i64>>;

/// The record timestamps that a replay covers, in milliseconds since the epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TimeRange {
    /// The first timestamp.
    pub since_ms: i64,
    /// The first timestamp after the range, unless it includes all later records.
    pub until_ms: Option<i64>,
}

/// The records that a replay reads again or replaces.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReplayScope {
    /// The replay's ID.
    pub id: String,
    /// The timestamps of those records.
    pub range: TimeRange,
    /// Their offsets, by topic. The ends are the *cut*, and the corrected records lie behind it.
    pub offsets: BTreeMap<String, PartitionRanges>,
}

/// The way in which a destination identifies a record's row, and so how the sink deletes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RowIdentity {
    /// A row or document that names the record's partition and offset.
    Position,
    /// The row of the record's key. A record without a key is found by its position.
    Key,
    /// The row with the record's values of these primary key columns.
    Columns(Vec<String>),
    /// Output that the sink cannot find again, or cannot delete.
    Unremovable,
}

/// The work of one pipe in a replay. It travels in a [`RedriveRequest`](crate::RedriveRequest).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplayTask {
    /// Report the [`RowIdentity`] of each of these input topics, and write nothing.
    Inspect(Vec<String>),
    /// Process these input records again. A sink also takes back their earlier output.
    Rewrite(ReplayScope),
    /// Take back the output of these input records, which corrected ones replace.
    Retract(ReplayScope),
}

/// A pipe or a SQL view that takes part in a replay.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplayStage {
    /// The name of the pipe or the view.
    pub name: String,
    /// The role of the stage in the replay.
    pub role: StageRole,
    /// Its consumer group.
    pub group: String,
    /// Those of its input topics that the replay reads or changes.
    pub inputs: Vec<String>,
    /// The topics in which its output is replaced.
    pub outputs: BTreeSet<String>,
    /// The topic in which its dead letters are replaced.
    pub dead_letters: Option<String>,
    /// For a sink, the identity of each input's rows.
    pub identities: BTreeMap<String, RowIdentity>,
}

/// The kinds of stages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StageRole {
    /// A topic-to-topic pipe.
    Copier,
    /// A SQL stream without state.
    Stream,
    /// A sink that can take its output back.
    Sink,
    /// A materialized view.
    View,
}

/// A replay that has begun and not ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplayPlan {
    /// `--since` and `--until` as they were typed, because a time such as `2d` moves.
    pub arguments: (String, Option<String>),
    /// The IDs of the risks that the user has accepted.
    pub accepted: BTreeSet<String>,
    /// The records.
    pub scope: ReplayScope,
    /// The ID of each topic in the scope, because a recreated one has other records at its offsets.
    pub topic_ids: BTreeMap<String, String>,
    /// The corrected pipe or stream, and then every stage after those that feed it.
    pub stages: Vec<ReplayStage>,
    /// A hash of the corrected definition, as it was at the cut.
    pub definition: u64,
    /// The number of finished steps.
    pub steps_done: usize,
    /// One more with each write, so that only one of two concurrent commands continues.
    pub revision: u64,
}

impl TimeRange {
    /// Whether it has `timestamp_ms`.
    pub fn contains(self, timestamp_ms: i64) -> bool {
        timestamp_ms >= self.since_ms && self.until_ms.is_none_or(|until| timestamp_ms < until)
    }
}

impl ReplayScope {
    /// Whether it has the record of `topic` at this partition and offset.
    pub fn covers(&self, topic: &str, (partition, offset): (i32, i64), timestamp_ms: i64) -> bool {
        let offsets = self.offsets.get(topic).and_then(|it| it.get(&partition));
        self.range.contains(timestamp_ms) && offsets.is_some_and(|it| it.contains(&offset))
    }

    /// Like [`Self::covers`], for a consumed record that no transform has changed.
    pub fn covers_item(&self, item: &Item) -> bool {
        self.covers(&item.topic, (item.partition, item.offset), item.timestamp_ms)
    }
}

impl ReplayTask {
    /// The records of a task that writes. The pipe does nothing else until it has finished.
    pub fn scope(&self) -> Option<&ReplayScope> {
        match self {
            Self::Inspect(_) => None,
            Self::Rewrite(scope) | Self::Retract(scope) => Some(scope),
        }
    }
}

impl ReplayStage {
    /// Whether it is a pipe, and not a SQL view.
    pub fn is_pipe(&self) -> bool {
        matches!(self.role, StageRole::Copier | StageRole::Sink)
    }

    /// Its kind and name, such as `pipe pricing`.
    pub fn label(&self) -> String {
        let kind = match self.role {
            StageRole::Copier | StageRole::Sink => "pipe",
            StageRole::Stream => "stream",
            StageRole::View => "view",
        };
        format!("{kind} {}", self.name)
    }
}
