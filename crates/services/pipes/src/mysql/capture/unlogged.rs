//! Notes the tables that may have changed without row events: by a statement, or by a foreign key.

use std::collections::BTreeSet;

use super::{BinlogCapture, OpenTransaction};
use crate::mysql::definitions::TableDefinition;
use crate::mysql::events::RowOperation;
use crate::mysql::foreign_keys::{RowEffect, TableName, table_name};
use crate::mysql::progress::Cascade;
use crate::mysql::rows::RowDecoder;
use crate::mysql::tokens::{Token, has};
use crate::mysql::{statements, table_map};

const BY_STATEMENT: &str = "a statement changed it without row events";

impl BinlogCapture {
    /// Notes that the statement `text` may have changed the catalog.
    pub(super) fn note_definition_change(&mut self, open: &OpenTransaction, text: &str) {
        let text = text.to_ascii_uppercase();
        // The only DDL within a transaction is `CREATE TABLE … SELECT`.
        let creates = text.trim_start().starts_with("CREATE");
        if creates || !open.has_begun {
            self.is_catalog_stale = true;
            self.unconfirmed_ddl.get_or_insert_default().add(&open.identity.gtid);
        }

        // A new table gets its snapshot after the next read of the catalog.
        let changes_keys = ["REFERENCES", "RENAME", "CHANGE"].iter().any(|it| text.contains(it));
        self.are_dependencies_stale |= !open.has_begun && !creates && changes_keys;
    }

    pub(super) fn alter(&mut self, table: &str, clauses: &[Token]) {
        let name = table_name(&self.envelope.database, table);
        if self.foreign_keys.as_ref().is_some_and(|keys| keys.lacks_dropped(&name, clauses)) {
            self.mark_cascade(&name, table, false);
            self.cascade(name, RowEffect::Unknown);
        }

        let Some(table) = self.captured(table) else { return };
        let keeps_rows = match self.definitions.get_mut(&table) {
            Some(definition) => definition.alter(clauses),
            None => TableDefinition::default().alter(clauses),
        };
        // A snapshot in parts relies on the order of the keys.
        let may_reorder =
            self.tables.cursors.contains_key(&table) && has(clauses, "MODIFY CHANGE CONVERT");
        if !keeps_rows || may_reorder {
            self.tables.request_snapshot(&table, BY_STATEMENT);
        }
        self.batch.altered.insert(table);
    }

    /// Requests a snapshot of `tables`.
    pub(super) fn change_without_rows(&mut self, tables: &BTreeSet<String>) {
        for table in tables {
            if let Some(table) = self.captured(table) {
                self.tables.request_snapshot(&table, BY_STATEMENT);
            }
        }
    }

    /// Requests a snapshot of all tables if the statement `text` was logged instead of its rows, and
    /// can have reached the database directly or by a cascade.
    pub(super) fn follow_logged_statement(&mut self, text: &str, default: &str, has_begun: bool) {
        let parents = self.foreign_keys.iter().flat_map(|keys| keys.parents());
        let databases: BTreeSet<&String> =
            parents.map(|(database, _)| database).chain([&self.envelope.database]).collect();
        if databases.iter().any(|it| statements::may_write(text, default, it, has_begun)) {
            self.tables.request_all("a session with statement logging may have changed it");
        }
    }

    /// Requests a snapshot of each table that a statement could name with characters that were not
    /// decoded with certainty.
    pub(super) fn change_by_unreadable_statement(&mut self) {
        let is_ascii = |table: &&String| table.is_ascii() && self.envelope.database.is_ascii();
        let tables = self.tables.topics.keys().filter(|table| !is_ascii(table)).cloned().collect();
        self.change_without_rows(&tables);
    }

    /// Processes the table map of any table, because a parent need not be captured.
    pub(super) fn map_parent(
        &self,
        open: &mut OpenTransaction,
        id: u64,
        table: TableName,
        event: &[u8],
    ) {
        open.parents.remove(&id);
        let Some(keys) = self.foreign_keys.as_ref().filter(|keys| keys.is_parent(&table)) else {
            return;
        };
        let parse = || table_map::columns(event, self.envelope.flavor, &self.charsets);
        let columns = keys.cascades_updates(&table).then(parse).flatten();
        open.parents.insert(id, (table, columns));
    }

    /// Marks the tables that a row event can have cascaded to.
    pub(super) fn follow_parent(
        &mut self,
        open: &OpenTransaction,
        (id, operation): (u64, RowOperation),
        rows: &[u8],
    ) {
        let Some((keys, (table, columns))) = self.foreign_keys.as_ref().zip(open.parents.get(&id))
        else {
            return;
        };
        let effect = match operation {
            RowOperation::Insert => return,
            RowOperation::Delete => RowEffect::Delete,
            _ if !keys.cascades_updates(table) => return,
            RowOperation::PartialUpdate => RowEffect::Unknown,
            RowOperation::Update => {
                let updated =
                    columns.as_ref().and_then(|it| RowDecoder::new(it, rows).updated_columns());
                updated.map_or(RowEffect::Unknown, RowEffect::Update)
            }
        };
        self.cascade(table.clone(), effect);
    }

    pub(super) fn count_rows(
        &mut self,
        table: &str,
        operation: RowOperation,
        rows: usize,
        is_xa: bool,
    ) {
        // An XA transaction may still be rolled back.
        if is_xa {
            self.row_counts.remove(table);
        }
        match (self.row_counts.get_mut(table), operation) {
            (Some(count), RowOperation::Insert) => *count += rows,
            (Some(count), RowOperation::Delete) => *count = count.saturating_sub(rows),
            _ => {}
        }
    }

    fn cascade(&mut self, parent: TableName, effect: RowEffect) {
        let Some(keys) = &self.foreign_keys else { return };
        let own = self.envelope.database.to_lowercase();
        let is_empty = |(database, table): &TableName| {
            *database == own
                && self.row_counts.get(table) == Some(&0)
                && !self.tables.needs_snapshot(table)
        };

        let cause = parent.1.clone();
        for (table, effect) in keys.reach(parent, effect, is_empty) {
            if table.0 == own {
                self.mark_cascade(&table, &cause, effect == RowEffect::Delete);
            }
        }
    }

    fn mark_cascade(&mut self, (_, name): &TableName, cause: &str, only_deletes: bool) {
        let is_named =
            |table: &&String| table.chars().flat_map(char::to_lowercase).eq(name.chars());
        for table in self.tables.topics.keys().filter(is_named) {
            let first = || Cascade { cause: cause.to_owned(), only_deletes };
            self.tables.cascades.entry(table.clone()).or_insert_with(first).only_deletes &=
                only_deletes;
        }
    }
}
