//! The durable state of a `mysql` source, which is stored together with its records.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::gtid::GtidSet;
use crate::exclusions::Exclusions;
use crate::renames::Renames;

/// How far the binlog is in topics.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BinlogPosition {
    /// The transactions before `last`.
    pub(super) executed: GtidSet,
    pub(super) last: Option<LastTransaction>,
    /// The captured tables that each prepared XA transaction changes, by its XID.
    pub(super) prepared: BTreeMap<String, BTreeSet<String>>,
}

/// The newest transaction. It is read again after connecting, which reveals a restored server that
/// has reused its GTID.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct LastTransaction {
    pub(super) gtid: GtidSet,
    /// The `server_id` of the server from which it was read. The other fields hold only there.
    pub(super) server: u64,
    /// Its time in seconds, and its position in the binlog file.
    pub(super) fingerprint: (u64, u64),
    /// How many of its events are in topics, or `None` if all are.
    pub(super) events: Option<u64>,
}

impl BinlogPosition {
    /// The position after the transactions `executed`.
    pub fn after(executed: GtidSet) -> Self {
        Self { executed, ..Self::default() }
    }

    /// Every transaction of which a change may be in topics.
    pub fn seen(&self) -> GtidSet {
        let mut seen = self.executed.clone();
        if let Some(last) = &self.last {
            seen.add(&last.gtid);
        }
        seen
    }

    /// Whether all changes of the transactions `executed` are in topics.
    pub fn covers(&self, executed: &GtidSet) -> bool {
        if self.is_partial() {
            self.executed.contains(executed)
        } else {
            self.seen().contains(executed)
        }
    }

    pub(super) fn is_partial(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.events.is_some())
    }

    /// Gives up reading the last transaction again. Returns false if there is none, or if a part
    /// of it is still needed.
    pub fn skip_last(&mut self) -> bool {
        if self.last.is_none() || self.is_partial() {
            return false;
        }
        self.executed = self.seen();
        self.last = None;
        true
    }

    pub(super) fn advance(&mut self, transaction: LastTransaction) {
        if let Some(before) = self.last.take().filter(|last| last.gtid != transaction.gtid) {
            self.executed.add(&before.gtid);
        }
        self.last = Some(transaction);
    }
}

/// The state of each table, by its name.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TableStates {
    /// The topic of each table whose first snapshot has begun. Changes of others are omitted.
    pub topics: BTreeMap<String, String>,
    /// Why a table must be read again. A dropped table stays here, in case it comes back.
    pub pending: BTreeMap<String, String>,
    /// The columns in which an invalid date was replaced since the table's last snapshot, separated
    /// by `, `.
    pub invalid_dates: BTreeMap<String, String>,
    /// The first unread key of each pending table whose snapshot is read in parts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cursors: BTreeMap<String, String>,
    /// The tables that a foreign key may have changed since their last snapshot began.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cascades: BTreeMap<String, Cascade>,
    /// The tables whose triggers may have run without release 0.5 reading their targets again.
    #[serde(default, skip_serializing)]
    pub unseen_triggers: BTreeSet<String>,
    /// The renamed columns of each table, in lower case.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renamed_columns: BTreeMap<String, Renames>,
    /// The current names of the renamed tables that have a topic.
    #[serde(default, skip_serializing_if = "Renames::is_empty")]
    pub renamed_tables: Renames,
    /// The transactions that a MariaDB server has replicated without logging them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlogged_replication: Option<String>,
    /// The exclusions with which the topics are written.
    #[serde(default, skip_serializing_if = "Exclusions::is_empty")]
    pub exclusions: Exclusions,
    /// Whether names are compared as `lower_case_table_names` requires. Release 0.4 did not do that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignores_case: bool,
}

/// The possible changes of a table by foreign keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cascade {
    /// The table whose change was the first cause.
    pub cause: String,
    /// Whether rows can only have been deleted, which their number reveals.
    pub only_deletes: bool,
}

impl TableStates {
    /// Asks for a new snapshot of `table`, unless it has yet to get its first.
    pub fn request_snapshot(&mut self, table: &str, reason: &str) {
        self.cursors.remove(table);
        if self.topics.contains_key(table) && !self.pending.contains_key(table) {
            self.pending.insert(table.to_owned(), reason.to_owned());
        }
    }

    /// Asks for a new snapshot of every table.
    pub fn request_all(&mut self, reason: &str) {
        self.cursors.clear();
        self.unseen_triggers.clear();
        self.pending = self.topics.keys().map(|table| (table.clone(), reason.to_owned())).collect();
    }

    /// Adds `columns` to those of `table` in which an invalid date was replaced.
    pub fn note_invalid_dates(&mut self, table: &str, columns: BTreeSet<String>) {
        for column in columns {
            let known =
                self.invalid_dates.entry(table.to_owned()).or_insert_with(|| column.clone());
            if !format!(", {known}, ").contains(&format!(", {column}, ")) {
                known.push_str(", ");
                known.push_str(&column);
            }
        }
    }

    /// Whether `table` needs its first or another snapshot.
    pub fn needs_snapshot(&self, table: &str) -> bool {
        !self.topics.contains_key(table) || self.pending.contains_key(table)
    }
}
