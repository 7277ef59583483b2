//! Deletes rows in two steps, so that the order in which topics and partitions are read does not
//! matter.
//!
//! A row is first *marked* in the table `keld_stale_rows`. An upsert of its key removes the mark. A
//! *sweep* deletes the marked rows that are due and that no row refers to.
//!
//! | marked | due |
//! |---|---|
//! | a deleted row of a table that other copies refer to | at once |
//! | every row, when the source table is read again | when that snapshot is complete, and no row refers to it |
//!
//! The source sends its own event for each row that a delete cascades to. A cascade in the copy
//! could also remove rows that those topics have written since.

use serde_json::Value;

use super::TargetTable;
use super::envelope::Fields;
use crate::postgres::{identifier, literal, quoted};

/// The SQL that creates `keld_stale_rows`. `key` has the row's primary key, and `id` is its hash.
pub const CREATE_STALE_ROWS: &str = "CREATE TABLE IF NOT EXISTS keld_stale_rows (owner text, \
    id bytea, key jsonb, is_due boolean, since timestamptz DEFAULT now(), \
    PRIMARY KEY (owner, id), UNIQUE (owner, is_due, id))";

/// A foreign key that refers to the target table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Referrer {
    /// The referring table, quoted for SQL.
    pub table: String,
    /// The SQL condition under which its row `c` refers to the target's row `t`.
    pub condition: String,
}

/// The SQL conditions, each with a leading `AND`, that no other row refers to the row `t`.
fn unreferenced(foreign_keys: &[Referrer]) -> String {
    let condition = |Referrer { table, condition }: &Referrer| {
        format!(
            " AND NOT EXISTS (SELECT FROM {table} AS c WHERE {condition} \
             AND (c.tableoid, c.ctid) <> (t.tableoid, t.ctid))"
        )
    };
    foreign_keys.iter().map(condition).collect()
}

impl TargetTable {
    /// The primary key of the row `t` as `jsonb`.
    fn key_json(&self) -> String {
        let field = |name: &String| format!("{}, t.{}", literal(name), identifier(name));
        format!(
            "jsonb_build_object({})",
            self.keys.iter().map(field).collect::<Vec<_>>().join(", ")
        )
    }

    fn key_hash(&self) -> String {
        format!("sha256(convert_to({}::text, 'UTF8'))", self.key_json())
    }

    /// `FROM` items for this table's marks `s` and their keys `k`, and the condition that joins
    /// them with their rows `t`.
    fn marked(&self) -> (String, String) {
        let keys = self.keys.iter().filter_map(|name| self.column(name));
        let keys: Vec<String> =
            keys.map(|it| format!("{} {}", identifier(&it.name), it.sql_type)).collect();
        (
            format!("keld_stale_rows AS s, jsonb_to_record(s.key) AS k ({})", keys.join(", ")),
            format!("s.owner = {} AND {}", literal(&self.owner), self.same_key("k")),
        )
    }

    /// Marks the rows `t` that `selection` selects, which continues a `FROM` clause.
    fn mark(&self, selection: &str, is_due: bool) -> String {
        format!(
            "INSERT INTO keld_stale_rows SELECT DISTINCT {}, {}, {}, {is_due} FROM {} AS t{selection} \
             ON CONFLICT (owner, id) DO UPDATE SET is_due = true, since = now() WHERE excluded.is_due",
            literal(&self.owner),
            self.key_hash(),
            self.key_json(),
            quoted(&self.name)
        )
    }

    pub(super) fn mark_and_sweep(&self, selection: &str) -> String {
        format!("{}; {}", self.mark(selection, true), self.sweep())
    }

    /// The SQL that applies a `TRUNCATE`. That statement itself would fail on a table that a
    /// foreign key refers to.
    pub fn delete_all(&self) -> String {
        match self.referrers.is_empty() {
            true => format!("DELETE FROM {}", quoted(&self.name)),
            false => self.mark_and_sweep(""),
        }
    }

    /// The SQL that marks all rows at the start of a repeated snapshot.
    pub fn mark_all(&self) -> String {
        self.mark("", false)
    }

    /// The SQL that makes the marks of a repeated snapshot due, and sweeps. It spares the rows that
    /// any of `foreign_keys` refers to: a lagging partition may still write them, and could not undo
    /// a cascade.
    pub fn end_snapshot(&self, foreign_keys: &[Referrer]) -> String {
        let (table, owner) = (quoted(&self.name), literal(&self.owner));
        let (marks, is_marked) = self.marked();
        format!(
            "UPDATE keld_stale_rows SET is_due = true, since = now() WHERE owner = {owner} \
             AND id IN (SELECT s.id FROM {table} AS t, {marks} WHERE NOT s.is_due AND {is_marked}{}); {}",
            unreferenced(foreign_keys),
            self.sweep()
        )
    }

    /// The SQL that removes the marks of `rows`. It must follow their upsert.
    pub(super) fn unmark<'a>(&self, rows: impl Iterator<Item = &'a Fields>) -> Option<String> {
        if !self.has_marks || self.keys.is_empty() {
            return None;
        }
        let key = |row: &Fields| -> Value {
            let cell = |name: &String| Some((name.clone(), row.get(name)?.clone()));
            self.keys.iter().filter_map(cell).collect::<Fields>().into()
        };
        let keys = Some(rows.map(key).collect::<Vec<_>>()).filter(|keys| !keys.is_empty())?;

        // The array keeps the planner from scanning all marks, whose number it does not know yet.
        Some(format!(
            "DELETE FROM keld_stale_rows WHERE owner = {} AND id = ANY (ARRAY(\
             SELECT {} FROM {} AS t, {} AS r WHERE {}))",
            literal(&self.owner),
            self.key_hash(),
            quoted(&self.name),
            self.rows(&self.keys, keys),
            self.same_key("r")
        ))
    }

    /// The SQL that deletes the rows that are due and that no row refers to, with their marks.
    pub fn sweep(&self) -> String {
        let (table, owner) = (quoted(&self.name), literal(&self.owner));
        let (marks, is_marked) = self.marked();
        let is_unreferenced = unreferenced(&self.referrers);

        // In a table that refers to itself, each pass frees the parents of the rows that it deletes.
        let block = format!(
            "#variable_conflict use_column\nBEGIN LOOP \
             DELETE FROM {table} AS t USING {marks} WHERE s.is_due AND {is_marked}{is_unreferenced}; \
             EXIT WHEN NOT FOUND; END LOOP; \
             DELETE FROM keld_stale_rows WHERE owner = {owner} AND is_due AND id NOT IN (\
             SELECT s.id FROM {table} AS t, {marks} WHERE s.is_due AND {is_marked}); END"
        );
        format!("DO {}", literal(&block))
    }

    /// A query for whether there is a marked row at all, one that has been due for `timeout_ms`,
    /// and one that is not due.
    pub fn stale_rows_query(&self, timeout_ms: u128) -> String {
        let table = quoted(&self.name);
        let (marks, is_marked) = self.marked();
        let any = |condition: &str| {
            format!("EXISTS (SELECT FROM {table} AS t, {marks} WHERE {condition} AND {is_marked})")
        };
        let is_late = format!("s.is_due AND s.since <= now() - interval '{timeout_ms} ms'");
        format!("SELECT {}, {}, {}", any("true"), any(&is_late), any("NOT s.is_due"))
    }
}
