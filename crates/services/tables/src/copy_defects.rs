//! The known reasons why an upsert table may differ from its source.
//!
//! They are a table property, so they survive restarts and every node reports them. A repeated
//! snapshot of the source ends them.

use serde::{Deserialize, Serialize};

use crate::source_snapshot::{SOURCE_SNAPSHOT, SourceSnapshot};
use crate::table::Table;

/// The defects of a copy since the newest snapshot of the source began.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyDefects {
    /// The ID of that snapshot, or 0.
    pub snapshot: i64,
    /// How many rows were written without an unchanged TOAST value, or with an uncertain one.
    pub incomplete_rows: usize,
    /// Whether a change went to the dead-letter topic.
    pub has_rejected: bool,
    /// Whether another engine has undone commits of the pipe.
    pub is_rolled_back: bool,
    /// Whether a text column has received dates or timestamps as numbers.
    pub has_numeric_times: bool,
}

impl CopyDefects {
    /// The table property that stores the defects, as JSON.
    pub const PROPERTY: &'static str = "keld.defects";

    fn stored(table: &Table) -> Self {
        let property = table.property(Self::PROPERTY);
        property.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// The defects of `table` once it has a record of the source's snapshot `snapshot`.
    pub fn of(table: &Table, snapshot: i64) -> Self {
        let mut defects = Self::stored(table);
        let source = table.property(SOURCE_SNAPSHOT).and_then(SourceSnapshot::parse);
        defects.snapshot = defects.snapshot.max(source.unwrap_or_default().id);
        defects.is_rolled_back |= table.is_rolled_back();
        if snapshot > defects.snapshot { Self { snapshot, ..Self::default() } } else { defects }
    }

    fn is_empty(self) -> bool {
        self == Self { snapshot: self.snapshot, ..Self::default() }
    }

    /// The property that the next commit of `table` must set to store these defects, if any.
    pub fn property(self, table: &Table) -> Option<(String, String)> {
        let stored = Self::stored(table);
        if self == stored || self.is_empty() && stored.is_empty() {
            return None;
        }
        Some((Self::PROPERTY.to_owned(), serde_json::to_string(&self).ok()?))
    }
}
