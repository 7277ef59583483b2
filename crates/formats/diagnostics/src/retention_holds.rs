//! The pipes and SQL views for which retention waits (`docs/design/retention-holds.md`).

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A declared pipe or SQL view.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReaderName {
    /// The pipe with this name.
    Pipe(String),
    /// The stream or materialized view with this name.
    View(String),
}

/// The topics that a declared pipe or view consumes, and its progress in them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeclaredReader {
    /// The pipe or view.
    pub name: ReaderName,
    /// Its committed offsets, by topic and partition index. A partition without one is unread.
    pub topics: BTreeMap<String, BTreeMap<i32, i64>>,
    /// Whether all of the offsets could be read.
    pub is_progress_known: bool,
}

/// Expired records of one partition that a broker keeps because they are unread.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RetentionWait {
    /// The partition, as `topic-0`.
    pub partition: String,
    /// The slowest reader. `None` if the broker cannot read the definitions.
    pub reader: Option<ReaderName>,
    /// The size of the kept segments. It is 0 if only tombstones wait.
    pub bytes: u64,
}

impl fmt::Display for ReaderName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pipe(name) => write!(f, "pipe {name}"),
            Self::View(name) => write!(f, "view {name}"),
        }
    }
}
