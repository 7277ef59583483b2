//! The state of a table that copies a table of another database.
//!
//! It is the row of `keld_offsets` with the partition −1, so it needs no further privilege, and is
//! restored together with the table. Its row lock orders the writers of one copy, and the deletes
//! of a parent table against the writes of its children.
//!
//! Its column `topic_id` holds the table's name with the schema, because `pg_restore` changes OIDs.

use std::collections::BTreeSet;

use keld_pipes::Item;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::{Column, literal, quoted};
use keld_pipes::postgres_upsert::{Referrer, TargetTable, Truncation, source_key};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::source_offsets::to_value;

/// The SQL that sets [`CopyState::is_recreated`], without its condition.
const MARK_RECREATED: &str = "UPDATE keld_offsets \
    SET refused = (refused::jsonb || jsonb_build_object('is_recreated', true))::text";

/// The content of the column `refused` in the row with the partition −1.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CopyState {
    /// The OID of the target table.
    pub(super) table: u32,
    /// The key columns of the source table. Without any, its deletes may not be captured.
    key: Vec<String>,
    /// The ID of the newest repeated snapshot, or 0.
    pub(super) snapshot: i64,
    /// Whether a partition has delivered the end of this snapshot, or `is_blocked` is set.
    pub(super) is_complete: bool,
    /// Whether a row of this snapshot collided with a stale row. Stale rows are then deleted without
    /// waiting for the other partitions.
    pub(super) is_blocked: bool,
    /// Whether the copy has ever used `keld_stale_rows`.
    pub(super) has_marks: bool,
    /// Whether the table has rows that this snapshot lacks, and that the sink may not delete.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_extra_rows: bool,
    /// Whether release 0.5 has sent a change to the dead-letter topic since this snapshot began.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_rejected: bool,
    /// Whether the sink has created the table or a column again since then, without its values.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_recreated: bool,
    /// The columns that the table has had at any write since then.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    columns: BTreeSet<String>,
    /// The reasons for which release 0.5 has stored changes inexactly since then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    defects: Vec<Value>,
    /// The newest `TRUNCATE` in a topic of several partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) truncation: Option<Truncation>,
    /// Whether the source is known to have had no key, so that the table's rows have none either.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    was_keyless: bool,
}

impl CopyState {
    /// The state of the new or altered table `oid`, whose records after `snapshot` have `key`.
    pub(super) fn rebuilt(oid: u32, key: Vec<String>, snapshot: i64) -> Self {
        Self { table: oid, was_keyless: key.is_empty(), key, snapshot, ..Self::default() }
    }

    /// Why `table`, which receives `topic`, differs from its source until that is read again.
    pub(super) fn damage(&self, table: &str, topic: &str) -> Option<String> {
        let cause = match self {
            Self { is_recreated: true, .. } => {
                "or one of its columns was created again, and lacks its earlier values"
            }
            Self { has_rejected: true, .. } => "lacks changes that were rejected",
            _ if !self.defects.is_empty() => "has stored changes inexactly",
            _ => return None,
        };
        Some(format!("table {table} {cause}: run `keld pipe resync {topic}`"))
    }

    /// The end of `items` that the newest snapshot does not replace.
    pub(super) fn current<'a>(&self, items: &'a [Item]) -> &'a [Item] {
        let is_replaced = |item: &Item| {
            SnapshotMark::of(&item.headers).is_replaced_by(self.snapshot, item.timestamp_ms)
        };
        &items[items.partition_point(is_replaced)..]
    }

    /// Whether `target` drops the source's key, and so is a log of its changes.
    pub(super) fn is_change_log(&self, target: &TargetTable) -> bool {
        target.keys.is_empty() && self.has_source_key() == Some(true)
    }

    /// Whether the copied rows had a key in the source, or `None` if no record has shown that.
    pub(super) fn has_source_key(&self) -> Option<bool> {
        if self.was_keyless { Some(false) } else { (!self.key.is_empty()).then_some(true) }
    }

    /// Notes whether the source of `items` has a key. Fails if it has gained or lost the key of `target`.
    fn follow_key(&mut self, target: &TargetTable, items: &[Item]) -> Result<(), PipeError> {
        let items = self.current(items);
        let Some(key) = first_key(items) else { return Ok(()) };
        match (key.is_empty(), target.keys.is_empty()) {
            (true, true) => self.was_keyless = true,
            (true, false) if !self.key.is_empty() && items.iter().all(|it| it.key.is_none()) => {
                return Err(PipeError::config(format!(
                    "the source of table {} has lost its key: drop the primary key, or set \
                     sink.auto.alter=true",
                    target.name
                )));
            }
            (false, true) if self.was_keyless => return Err(new_key(&target.name, &key)),
            (false, false) => self.was_keyless = false,
            _ => {}
        }
        Ok(())
    }
}

fn new_key(table: &str, key: &[String]) -> PipeError {
    PipeError::config(format!(
        "the source of table {table} has the new key ({}): make that its primary key, or set \
         sink.auto.alter=true",
        key.join(", ")
    ))
}

/// A [`CopyState`] that the open transaction has locked.
pub(super) struct LockedCopy {
    pub(super) state: CopyState,
    stored: CopyState,
    /// The SQL condition that selects the state's row.
    row: String,
    pub(super) referrers: Vec<Referrer>,
}

/// Whether `items` are change events, judged by the first that has a value.
pub(super) fn are_changes(items: &[Item]) -> bool {
    items.iter().any(|item| SnapshotMark::of(&item.headers).id > 0)
        || first_key(items).is_some()
        || Truncation::last_in(items.get(..1).unwrap_or_default(), None).is_some()
}

/// The SQL expression for the schema and name of the table whose OID is the SQL expression `oid`.
pub(super) fn qualified_name(oid: &str) -> String {
    format!(
        "(SELECT format('%s.%I', named.relnamespace::regnamespace, named.relname) \
         FROM pg_class named WHERE named.oid = {oid})"
    )
}

/// The SQL that sets [`CopyState::is_recreated`] if `table` is missing although `pipe` has written
/// records of `topic`.
pub(super) fn mark_recreated((pipe, topic): (&str, &str), table: &str) -> String {
    let rows = format!("pipe = {} AND topic = {}", literal(pipe), literal(topic));
    format!(
        "{MARK_RECREATED} WHERE {rows} AND part = -1 AND to_regclass({}) IS NULL \
         AND EXISTS (SELECT FROM keld_offsets WHERE {rows} AND next > 0)",
        literal(&quoted(table))
    )
}

/// The SQL that sets [`CopyState::is_recreated`] if `table` has rows, and has lost a column of
/// `source` that it had at an earlier write. It must run before the sink adds columns.
pub(super) fn mark_lost_columns(
    (pipe, topic): (&str, &str),
    table: &str,
    source: &[Column],
) -> String {
    let names: Vec<String> = source.iter().map(|column| literal(&column.name)).collect();
    let table = quoted(table);
    format!(
        "{MARK_RECREATED} WHERE pipe = {} AND topic = {} AND part = -1 \
         AND CASE part WHEN -1 THEN refused::jsonb -> 'columns' END ?| ARRAY(\
             SELECT unnest(ARRAY[{}]::text[]) \
             EXCEPT SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass({})) \
         AND EXISTS (SELECT FROM {table})",
        literal(pipe),
        literal(topic),
        names.join(", "),
        literal(&table)
    )
}

fn first_key(items: &[Item]) -> Option<Vec<String>> {
    // A batch may start with a tombstone and a `TRUNCATE`.
    items.iter().take(3).find_map(source_key)
}

impl LockedCopy {
    /// Locks the state of the copy of `topic` in the table `oid`, and those of the copies that refer
    /// to it. Creates the state if `items` are change events, and otherwise may return `None`.
    pub(super) async fn lock(
        connection: &mut PgConnection,
        (pipe, topic): (&str, &str),
        oid: u32,
        items: &[Item],
    ) -> Result<Option<Self>, PipeError> {
        let (pipe, topic) = (literal(pipe), literal(topic));
        let row = format!("pipe = {pipe} AND topic = {topic} AND part = -1");
        if connection.rows(&format!("SELECT 1 FROM keld_offsets WHERE {row}")).await?.is_empty() {
            if !are_changes(items) {
                return Ok(None);
            }
            let key = first_key(items).unwrap_or_default();
            let state = to_value(&CopyState { table: oid, key, ..CopyState::default() });
            let insert = format!(
                "INSERT INTO keld_offsets VALUES ({pipe}, {topic}, -1, '', 0, {}) ON CONFLICT DO NOTHING",
                literal(&state.to_string())
            );
            connection.rows(&insert).await?;
        }

        let name = format!("coalesce({}, topic_id)", qualified_name(&oid.to_string()));
        // All writers lock in the same order, so they cannot deadlock.
        let lock = format!(
            "SELECT {row}, topic_id = {name}, refused FROM keld_offsets WHERE part = -1 AND ({row} \
             OR (refused::json ->> 'table')::oid IN (\
                 SELECT conrelid FROM pg_constraint WHERE contype = 'f' AND confrelid = {oid})) \
             ORDER BY pipe, topic FOR UPDATE"
        );
        let mut stored = CopyState::default();
        let mut copies = Vec::new();
        for [is_own, has_name, text] in connection.texts(&lock).await? {
            let state: CopyState = serde_json::from_str(&text).unwrap_or_default();
            copies.extend((!state.key.is_empty()).then_some(state.table));
            if is_own == "t" {
                stored = state;
                if has_name != "t" {
                    let update = format!("UPDATE keld_offsets SET topic_id = {name} WHERE {row}");
                    connection.rows(&update).await?;
                }
            }
        }

        let mut state = CopyState { table: oid, ..stored.clone() };
        if state.key.is_empty() && !state.was_keyless {
            state.key = first_key(items).unwrap_or_default();
        }
        let referrers = referrers(connection, oid, &copies).await?;
        Ok(Some(Self { state, stored, row, referrers }))
    }

    /// Notes the progress of a repeated snapshot in `items`. Returns the SQL to run first if they
    /// start one. Fails if the table cannot follow it.
    pub(super) async fn follow_snapshot(
        &mut self,
        connection: &mut PgConnection,
        target: &TargetTable,
        items: &[Item],
        deletes_stale_rows: bool,
    ) -> Result<Option<String>, PipeError> {
        let marks: Vec<_> = items.iter().map(|item| SnapshotMark::of(&item.headers)).collect();
        let newest = marks.iter().map(|mark| mark.id).max().unwrap_or(0);
        let is_new = newest > self.state.snapshot;
        if is_new {
            (self.state.snapshot, self.state.is_complete) = (newest, false);
            self.state.is_blocked = false;
            self.state.has_extra_rows = false;
            self.state.has_rejected = false;
            self.state.is_recreated = false;
            self.state.columns.clear();
            self.state.defects.clear();
        }
        self.state.columns.extend(target.columns.iter().map(|column| column.name.clone()));
        self.state.follow_key(target, items)?;
        let id = self.state.snapshot;
        self.state.is_complete |= id > 0 && marks.iter().any(|it| it.id == id && it.is_complete);
        if !is_new {
            return Ok(None);
        }

        let name = &target.name;
        let start = marks.partition_point(|mark| mark.id < newest);
        if let Some(key) = first_key(&items[start..]) {
            // Rows that differ only in a new key column would overwrite each other.
            let is_covered = key.iter().all(|column| target.keys.contains(column));
            if key != self.state.key && !is_covered && !target.keys.is_empty() {
                return Err(new_key(name, &key));
            }
            if !key.is_empty() || target.keys.is_empty() {
                self.state.key = key;
            }
        }

        if !target.keys.is_empty() {
            self.state.has_marks = true;
            return Ok(Some(target.mark_all()));
        }
        // A table that drops the source's key is a log of its changes.
        if !self.state.key.is_empty() {
            return Ok(None);
        }
        if deletes_stale_rows {
            return Ok(Some(target.delete_all()));
        }
        if connection.rows(&format!("SELECT 1 FROM {} LIMIT 1", quoted(name))).await?.is_empty() {
            return Ok(None);
        }
        Err(PipeError::config(format!(
            "the source of table {name} was read again, and without a primary key its rows would \
             be doubled: empty the table, or set sink.snapshot.delete=true"
        )))
    }

    /// Stores the state if it has changed.
    pub(super) async fn save(&self, connection: &mut PgConnection) -> Result<(), PipeError> {
        if self.state == self.stored {
            return Ok(());
        }
        let state = literal(&to_value(&self.state).to_string());
        let update = format!("UPDATE keld_offsets SET refused = {state} WHERE {}", self.row);
        connection.rows(&update).await.map(drop)
    }
}

/// The foreign keys that a delete in the table `oid` waits for: those of the tables `copies`, and
/// those that would reject it. Returns none if no copy refers to the table.
async fn referrers(
    connection: &mut PgConnection,
    oid: u32,
    copies: &[u32],
) -> Result<Vec<Referrer>, PipeError> {
    let copies: Vec<String> = copies.iter().map(u32::to_string).collect();
    let is_copy = format!("k.conrelid = ANY ('{{{}}}'::oid[])", copies.join(","));
    let condition = format!(
        "({is_copy} OR k.confdeltype IN ('a', 'r')) AND has_table_privilege(k.conrelid, 'SELECT') \
         AND EXISTS (SELECT FROM pg_constraint k WHERE k.contype = 'f' AND k.confrelid = {oid} \
             AND {is_copy} AND has_table_privilege(k.conrelid, 'SELECT'))"
    );
    foreign_keys(connection, oid, &condition).await
}

/// The foreign keys `k` that refer to the table `oid` and meet the SQL `condition`.
pub(super) async fn foreign_keys(
    connection: &mut PgConnection,
    oid: u32,
    condition: &str,
) -> Result<Vec<Referrer>, PipeError> {
    let query = format!(
        "SELECT k.conrelid::regclass, (\
             SELECT string_agg(format('c.%I = t.%I', c.attname, t.attname), ' AND ') \
             FROM unnest(k.conkey, k.confkey) u (child, parent) \
             JOIN pg_attribute c ON c.attrelid = k.conrelid AND c.attnum = u.child \
             JOIN pg_attribute t ON t.attrelid = k.confrelid AND t.attnum = u.parent) \
         FROM pg_constraint k WHERE k.contype = 'f' AND k.confrelid = {oid} AND {condition}"
    );
    let keys = connection.texts::<2>(&query).await?;
    Ok(keys.into_iter().map(|[table, condition]| Referrer { table, condition }).collect())
}
