//! The state of each table that a pipe captures or copies.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The size of the tables in one status, which must fit in a record.
const STATUS_BYTES_MAX: usize = 384 << 10;

/// The estimated size of a table's JSON without its texts.
const ENTRY_BYTES: usize = 64;

/// The maximum length of a reason. A database's error may quote a large value.
const REASON_CHARS_MAX: usize = 1000;

/// The state of a table, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TableState {
    /// No change is known to be missing.
    #[default]
    Current,
    /// Changes have yet to arrive.
    Behind,
    /// A snapshot is requested or running.
    Copying,
    /// The user must act.
    Failed,
}

/// The state of a table, with its cause.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TableStatus {
    /// The source table as `SCHEMA.TABLE`, or empty if it is unknown.
    pub table: String,
    /// For a copy, the pipe that captures the table.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// The state.
    pub state: TableState,
    /// The cause of the state.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// The status of each table, by its topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableStatuses(pub BTreeMap<String, TableStatus>);

impl TableStatuses {
    /// Whether there is no table.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives the table of `topic` a state, unless it has a worse one, or the same with a reason.
    pub fn raise(&mut self, topic: &str, state: TableState, reason: &str) -> &mut TableStatus {
        let status = self.0.entry(topic.to_owned()).or_default();
        if state > status.state || state == status.state && status.reason.is_empty() {
            status.state = state;
            status.reason = reason.chars().take(REASON_CHARS_MAX).collect();
        }
        status
    }

    /// Adds the tables of `other`. The worse state of a table counts.
    pub fn merge(&mut self, other: &Self) {
        for (topic, added) in &other.0 {
            let status = self.raise(topic, added.state, &added.reason);
            if status.table.is_empty() {
                status.table.clone_from(&added.table);
                status.source.clone_from(&added.source);
            }
        }
    }

    /// Omits the tables in the best state until the others fit in a status.
    #[must_use]
    pub fn bounded(self) -> Self {
        let mut tables: Vec<_> = self.0.into_iter().collect();
        tables.sort_by_key(|(_, status)| std::cmp::Reverse(status.state));

        let mut bytes = 0;
        let fitting = tables.into_iter().take_while(|(topic, it)| {
            bytes += ENTRY_BYTES + topic.len() + it.table.len() + it.source.len() + it.reason.len();
            bytes <= STATUS_BYTES_MAX
        });
        Self(fitting.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_state_counts_and_survives_the_size_limit() {
        let mut tables = TableStatuses::default();
        tables.raise("t9999", TableState::Failed, "cause");
        for number in 0..10_000 {
            tables.raise(&format!("t{number}"), TableState::Behind, "lag");
        }

        let tables = tables.bounded();
        assert_eq!(tables.0["t9999"].reason, "cause");
        assert!(serde_json::to_vec(&tables).expect("JSON").len() <= STATUS_BYTES_MAX);
    }
}
