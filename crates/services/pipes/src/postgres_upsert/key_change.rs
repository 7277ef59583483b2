//! Applies a change of a row's primary key, which arrives as a delete event and an insert event.
//!
//! The insert lacks the row's unchanged TOAST values, so they must come from the old row. In a topic
//! with one partition, the delete updates the row's key. With several partitions, the two events
//! arrive in either order, and each is ordered only among the events of its own key. The delete
//! therefore parks the old row in the table `keld_moved_rows`, and the insert waits until it finds
//! the row there. The source wrote the delete first, so the waits cannot form a cycle.

use serde_json::Value;

use super::envelope::{self, Fields};
use super::{TargetColumn, TargetTable, Writable, assignments, require_row};
use crate::change_event::source_lsn;
use crate::pipe_record::Item;
use crate::postgres::{HAS_UNCHANGED, NEW_KEY, OLD_KEY, identifier, literal, quoted};

/// The SQL that creates `keld_moved_rows`, the table in which the delete event of a primary key
/// change saves the old row for the insert event. Its column `content` maps the row's column names
/// to their values as text.
pub const CREATE_MOVED_ROWS: &str =
    "CREATE TABLE IF NOT EXISTS keld_moved_rows (change bytea PRIMARY KEY, content json)";

/// How the sink applies one of the two events of a key change.
pub(super) enum KeyChange {
    /// Run this SQL statement first, and then apply the change event as an ordinary upsert or
    /// delete.
    Prepare(String),
    /// Complete the insert event with the TOAST values of the old row, which the delete event saved
    /// in `keld_moved_rows`. Holds the SQL expression that identifies the saved row.
    Unpark(String),
}

impl TargetTable {
    /// Whether applying the records `items` needs the helper table that [`CREATE_MOVED_ROWS`]
    /// creates. That table holds the old row during a primary key change.
    pub fn needs_moved_rows(&self, items: &[Item]) -> bool {
        !self.can_update_key() && items.iter().any(has_unchanged)
    }

    fn has_writable_key(&self) -> bool {
        self.keys.iter().all(|name| self.writable(name) == Writable::Always)
    }

    fn can_update_key(&self) -> bool {
        self.is_ordered && self.has_writable_key()
    }

    /// Decides how to apply `item`, whose primary key is `key`, if it is the delete or the insert
    /// event of a primary key change. Returns `None` for any other record, and if a plain delete or
    /// upsert is enough.
    pub(super) fn key_change(&self, item: &Item, key: &Fields) -> Option<KeyChange> {
        if !self.can_update_key() && !has_unchanged(item) {
            return None;
        }
        let other = |name: &str| {
            self.key(item, Some(item.header(name.as_bytes())?), &Fields::new(), &item.types, true)
                .ok()
        };
        let (is_delete, old, new) = match other(NEW_KEY) {
            Some(new) => (true, key.clone(), new),
            None => (false, other(OLD_KEY)?, key.clone()),
        };
        if old == new {
            return None;
        }
        let table = quoted(&self.name);
        let old_row = self.rows(&self.keys, vec![old.clone().into()]);
        if self.can_update_key() {
            return Some(KeyChange::Prepare(format!(
                "UPDATE {table} AS t SET {} FROM {old_row} AS o, {} AS n WHERE {} \
                 AND NOT EXISTS (SELECT FROM {table} AS t WHERE {})",
                assignments(self.keys.iter(), "n"),
                self.rows(&self.keys, vec![new.into()]),
                self.same_key("o"),
                self.same_key("n"),
            )));
        }
        // A row can make the same move twice, but not at the same LSN.
        let lsn = envelope::event(item).ok().and_then(|event| source_lsn(&event.source));
        let parts = vec![(&*self.owner).into(), lsn.into(), old.into(), new.into()];
        let id =
            format!("sha256(convert_to({}, 'UTF8'))", literal(&Value::Array(parts).to_string()));
        if !is_delete {
            return Some(KeyChange::Unpark(id));
        }
        let list = |part: fn(&TargetColumn) -> String| {
            self.columns.iter().map(part).collect::<Vec<_>>().join(", ")
        };
        // If the old row is missing, `content` is null, and the insert does not wait in vain.
        Some(KeyChange::Prepare(format!(
            "INSERT INTO keld_moved_rows VALUES ({id}, (SELECT json_object(ARRAY[{}], ARRAY[{}]) \
             FROM {table} AS t, {old_row} AS o WHERE {})) \
             ON CONFLICT (change) DO UPDATE SET content = excluded.content",
            list(|column| literal(&column.name)),
            list(|column| format!("t.{}::text", identifier(&column.name))),
            self.same_key("o"),
        )))
    }

    /// Appends the SQL that completes a primary key change by upserting the new `row`. The
    /// `unchanged` TOAST columns, which `row` lacks, are copied from the old row, which is saved
    /// under `id` in the table `keld_moved_rows`.
    pub(super) fn unpark(
        &self,
        id: &str,
        row: Fields,
        unchanged: &[&TargetColumn],
        statements: &mut Vec<String>,
    ) {
        // The sink defers a record that raises this error, as it does one whose parent is missing.
        let wait = format!(
            "BEGIN IF NOT EXISTS (SELECT FROM keld_moved_rows WHERE change = {id}) THEN \
             RAISE foreign_key_violation USING MESSAGE = 'the key of this row changed, and the delete \
             event of its old key, which supplies its TOAST values, has not arrived'; END IF; END"
        );
        statements.push(format!("DO {}", literal(&wait)));
        statements.push(require_row(&format!(
            "SELECT FROM keld_moved_rows WHERE change = {id} AND content IS NULL"
        )));
        let mut names = self.writable_names(&row);
        let unmark = self.unmark(std::iter::once(&row));
        let sent = self.rows(&names, vec![row.into()]);
        let mut parked = String::new();
        for column in unchanged.iter().filter(|column| column.writable != Writable::Never) {
            let TargetColumn { name, sql_type, .. } = column;
            let value = format!("(m.content ->> {})::{sql_type}", literal(name));
            parked.push_str(&format!(", {value} AS {}", identifier(name)));
            names.push(name.clone());
        }
        let rows = format!(
            "(SELECT s.*{parked} FROM {sent} AS s, keld_moved_rows AS m WHERE m.change = {id})"
        );
        self.upsert(&names, &[], &rows, statements);
        statements.extend(unmark);
        statements.push(format!("DELETE FROM keld_moved_rows WHERE change = {id}"));
    }
}

fn has_unchanged(item: &Item) -> bool {
    item.header(HAS_UNCHANGED.as_bytes()).is_some()
}
