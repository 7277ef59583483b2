//! Generates the SQL that upserts records into a PostgreSQL table.
//!
//! A value is a JSON object whose fields are columns, or a Debezium envelope around one. A
//! tombstone deletes the row. Consecutive changes of a key are folded into one, because a statement
//! may affect a row only once. PostgreSQL converts the JSON values to the column types.
//!
//! A record replaces its row: a column that other records of the topic fill, and that it lacks, gets
//! its default. The table's other columns are left alone.

mod envelope;
mod key_change;
mod new_fields;
pub mod new_table;
mod row_key;
mod stale_rows;
mod target_column;
mod truncation;

use std::collections::BTreeMap;

use keld_schemas::{Node, TypeTree};
use serde_json::Value;

use self::envelope::{Fields, Operation};
pub use self::key_change::CREATE_MOVED_ROWS;
use self::key_change::KeyChange;
pub use self::row_key::row_key;
pub use self::stale_rows::{CREATE_STALE_ROWS, Referrer};
pub use self::target_column::{TargetColumn, ValueRules, Writable};
pub use self::truncation::Truncation;
use crate::change_event::{ChangeKind, ORDER, SnapshotMark, is_unchanged};
use crate::pipe_record::{Item, Payload};
use crate::postgres::{identifier, literal, quoted};

/// The SQLSTATE with which a change fails that has an unchanged TOAST value, and no row to take it from.
pub const MISSING_ROW: &str = "P0K01";

/// The target table of a `postgres` sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TargetTable {
    /// The table name, optionally with its schema.
    pub name: String,
    /// The table's columns.
    pub columns: Vec<TargetColumn>,
    /// The primary key columns.
    pub keys: Vec<String>,
    /// Whether a `TRUNCATE` change event deletes all rows of the target table. If false, such an
    /// event is rejected as an invalid record.
    pub applies_truncate: bool,
    /// Whether the topic has one partition, so that changes of different keys arrive in order.
    pub is_ordered: bool,
    /// A string that identifies this pipe and input topic among all pipes that write to the same
    /// database.
    pub owner: String,
    /// The foreign keys that a delete must wait for. If there are any, a deleted row is only marked
    /// in `keld_stale_rows` until no row refers to it.
    pub referrers: Vec<Referrer>,
    /// Whether `keld_stale_rows` may have marks for this table, which an upsert removes.
    pub has_marks: bool,
    /// The ID of the newest repeated snapshot of the source table, or 0. It replaces earlier records.
    pub snapshot: i64,
    /// The newest `TRUNCATE` that was applied across partitions. It removes earlier records.
    pub truncation: Option<Truncation>,
    /// Whether rows may have been left out, as by a filter, so that a delete need not find its row.
    pub may_lack_rows: bool,
}

/// The reason why a batch cannot be converted to SQL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UpsertError {
    /// A record can never be written to the table. Holds the record's index in the batch and the
    /// reason.
    Item(usize, String),
    /// The target table must be altered before the batch can be written. The string says why.
    Table(String),
}

/// The combined effect of a batch's records on the row with one primary key.
#[derive(Default)]
struct NetChange {
    is_deleted: bool,
    row: Option<Fields>,
    /// The columns that `row` lacks, because the source database did not send their unchanged TOAST
    /// values.
    unchanged: Vec<String>,
}

/// The combined change of each row in a batch, keyed by the JSON text of its primary key.
type Changes = BTreeMap<String, NetChange>;

/// The sorted names of the key columns of a change event, or `None` for any other record. The list
/// is empty if the source table has no key.
pub fn source_key(item: &Item) -> Option<Vec<String>> {
    let kind = envelope::event(item).ok()?.kind;
    if !matches!(kind, ChangeKind::Insert | ChangeKind::Update | ChangeKind::Delete) {
        return None;
    }
    let key = item.key.as_deref().and_then(envelope::key).unwrap_or_default();
    let mut names: Vec<String> =
        key.as_object().into_iter().flat_map(|it| it.keys()).cloned().collect();
    names.sort_unstable();
    Some(names)
}

impl NetChange {
    /// Replaces the row, apart from the `unchanged` columns, which `row` lacks.
    fn replace(&mut self, mut row: Fields, unchanged: Vec<&TargetColumn>) {
        self.unchanged.clear();
        for TargetColumn { name, .. } in
            unchanged.into_iter().filter(|it| it.writable != Writable::Never)
        {
            match self.row.as_mut().and_then(|earlier| earlier.remove(name)) {
                Some(value) => drop(row.insert(name.clone(), value)),
                None => self.unchanged.push(name.clone()),
            }
        }
        self.row = Some(row);
    }
}

impl TargetTable {
    /// The SQL statements that apply `items` to the table.
    pub fn sql(&self, items: &[Item]) -> Result<Vec<String>, UpsertError> {
        let (mut statements, mut changes) = (Vec::new(), Changes::new());
        for (index, item) in items.iter().enumerate() {
            let invalid = |reason: String| UpsertError::Item(index, reason);
            let mark = SnapshotMark::of(&item.headers);
            if mark.is_empty
                || mark.is_replaced_by(self.snapshot, item.timestamp_ms)
                || self.truncation.as_ref().is_some_and(|it| it.removes(item))
            {
                continue;
            }
            let operation =
                envelope::operation(item).map_err(|error| invalid(error.to_string()))?;
            let is_delete = matches!(operation, Operation::Delete(..));
            if let Some(statement) = self.delete_old_row(item, is_delete)? {
                self.flush(std::mem::take(&mut changes), &mut statements);
                statements.push(statement);
                if is_delete {
                    continue;
                }
            }
            let (fields, types) = match operation {
                Operation::Upsert(row, types) => {
                    if let Some((name, _)) = self.new_fields_of(item, &row, &types).next() {
                        let reason = format!("column {name} of table {} has changed", self.name);
                        return Err(UpsertError::Table(reason));
                    }
                    (row, types)
                }
                Operation::Delete(..) if self.keys.is_empty() => {
                    // The tombstone that follows a delete event of such a table names no row.
                    // A derived one is for a row that a step has kept out of this log of changes.
                    if (item.key.is_none() || item.is_derived) && item.value == Payload::Nothing {
                        continue;
                    }
                    let reason = "has no primary key, so a row cannot be deleted";
                    return Err(invalid(format!("{} {reason}", self.name)));
                }
                Operation::Delete(before, types) => (before, types),
                Operation::Truncate if self.applies_truncate => {
                    changes.clear();
                    statements.push(self.delete_all());
                    continue;
                }
                Operation::Truncate => {
                    let reason = "the source table was truncated: that is applied only with \
                                  sink.truncate=true, or by default to a table that the pipe \
                                  created, or got with a comment, and fills from one topic \
                                  (docs/pipes/sinks.md)";
                    return Err(invalid(reason.to_owned()));
                }
            };
            let key = match self.key(item, item.key.as_deref(), &fields, &types, is_delete) {
                Err(UpsertError::Item(_, reason)) => return Err(invalid(reason)),
                key => key?,
            };
            let key_change = self.key_change(item, &key);
            if key_change.is_some() {
                self.flush(std::mem::take(&mut changes), &mut statements);
            }
            match key_change {
                Some(KeyChange::Prepare(statement)) => statements.push(statement),
                Some(KeyChange::Unpark(id)) => {
                    let mut row = key;
                    let unchanged = self.merge(item, &mut row, fields, &types)?;
                    self.unpark(&id, row, &unchanged, &mut statements);
                    continue;
                }
                None => {}
            }
            // Without a primary key, every row is inserted.
            let id = match self.keys.is_empty() {
                true => format!("{index:010}"),
                false => row_id(&key),
            };
            let change = changes.entry(id).or_default();
            if is_delete {
                *change = NetChange { is_deleted: true, ..NetChange::default() };
            } else {
                let mut row = key;
                let unchanged = self.merge(item, &mut row, fields, &types)?;
                change.replace(row, unchanged);
            }
        }
        self.flush(changes, &mut statements);
        Ok(statements)
    }

    /// For an update or a delete in a table without a primary key, returns the statement that
    /// deletes one row equal to the old row, which `REPLICA IDENTITY FULL` supplies.
    fn delete_old_row(&self, item: &Item, is_delete: bool) -> Result<Option<String>, UpsertError> {
        if !self.keys.is_empty() || item.key.is_some() {
            return Ok(None);
        }
        let Some(mut old) = envelope::old_row(item) else { return Ok(None) };
        old.retain(|name, _| self.column(name).is_some());
        let mut row = Fields::new();
        self.merge(item, &mut row, old, item.types.field("before"))?;
        let names = self.writable_names(&row);
        if names.is_empty() {
            return Ok(None);
        }

        // Some types, such as `json`, have no equality operator.
        let equal = |name: &String| {
            format!("t.{0}::text IS NOT DISTINCT FROM o.{0}::text", identifier(name))
        };
        let is_same = names.iter().map(equal).collect::<Vec<_>>().join(" AND ");
        let (table, old) = (quoted(&self.name), self.rows(&names, vec![row.into()]));
        let delete = format!(
            "DELETE FROM {table} WHERE (tableoid, ctid) = \
             (SELECT t.tableoid, t.ctid FROM {table} AS t, {old} AS o WHERE {is_same} LIMIT 1)"
        );

        // Another partition may have the old row. The sink defers a record that raises this error,
        // as it does one whose parent is missing.
        let error = match self.is_ordered {
            false => "foreign_key_violation",
            true if is_delete && !self.may_lack_rows => "no_data_found",
            true => return Ok(Some(delete)),
        };
        let block = format!(
            "#variable_conflict use_column\nBEGIN {delete}; IF NOT FOUND THEN RAISE {error} \
             USING MESSAGE = 'the table has no primary key, and no row equals the old one'; \
             END IF; END"
        );
        Ok(Some(format!("DO {}", literal(&block))))
    }

    /// Copies `fields` into `row`. Returns the columns that have an unchanged TOAST value instead.
    fn merge(
        &self,
        item: &Item,
        row: &mut Fields,
        fields: Fields,
        types: &TypeTree,
    ) -> Result<Vec<&TargetColumn>, UpsertError> {
        let mut unchanged = Vec::new();
        let mut cursor = 0;
        for (name, value) in fields {
            let column = self.column_from(&mut cursor, &name);
            if column.is_none() && (value.is_null() || item.absent_fields.contains(&name)) {
                continue;
            }
            let column = column.ok_or_else(|| {
                UpsertError::Table(format!(
                    "table {} has no column {name}: add it, or drop the field with the transform \
                     `remove .{name}`",
                    self.name
                ))
            })?;
            if is_unchanged(&value) && envelope::literals(item).is_unchanged(&name, &value) {
                unchanged.push(column);
                continue;
            }

            let cell = self.cell(item, column, value, types.field(&name))?;
            row.insert(name, cell);
        }
        Ok(unchanged)
    }

    /// Converts a `value` of `item` for `column`. Fails if the column would store another value.
    fn cell(
        &self,
        item: &Item,
        column: &TargetColumn,
        value: Value,
        types: &TypeTree,
    ) -> Result<Value, UpsertError> {
        let TargetColumn { name, sql_type, .. } = column;
        let node = Node { value: &value, types };
        let count = envelope::nanosecond_count(item, name, node);
        let checked =
            column.check_nanoseconds(Node { value: count.as_ref().unwrap_or(&value), types });
        // A text column keeps the nanoseconds.
        let count = count.filter(|_| column.of.is_text());
        let value = count.and_then(|it| envelope::with_nanoseconds(&value, &it)).unwrap_or(value);

        checked.and_then(|()| column.cell(value, types)).map_err(|inexact| {
            let is_event = envelope::event(item).is_ok_and(|it| it.kind != ChangeKind::Plain);
            let reason =
                inexact.explain(&format!("{}.{name}", if is_event { ".after" } else { "" }));
            UpsertError::Table(format!(
                "column {name} of table {} is {sql_type}, {reason}",
                self.name
            ))
        })
    }

    /// The sorted names of the fields of `row` that a statement may set.
    fn writable_names(&self, row: &Fields) -> Vec<String> {
        let mut cursor = 0;
        let names = row.keys().filter(|name| {
            self.column_from(&mut cursor, name).is_some_and(|it| it.writable != Writable::Never)
        });
        let mut names: Vec<String> = names.cloned().collect();
        names.sort_unstable();
        names
    }

    fn column(&self, name: &str) -> Option<&TargetColumn> {
        self.column_from(&mut 0, name)
    }

    /// Finds a column. The search starts at `cursor`, where the last one ended, so that fields in the
    /// order of the table take one pass.
    fn column_from(&self, cursor: &mut usize, name: &str) -> Option<&TargetColumn> {
        let mut positions = (*cursor..self.columns.len()).chain(0..*cursor);
        *cursor = positions.find(|it| self.columns[*it].name == name)?;
        self.columns.get(*cursor)
    }

    fn writable(&self, name: &str) -> Writable {
        self.column(name).map_or(Writable::Never, |column| column.writable)
    }

    /// Returns the primary key values for a change, taken from `row` or from the Kafka record
    /// `key`. For a delete, the record key takes precedence. An error has the index 0.
    fn key(
        &self,
        item: &Item,
        key: Option<&[u8]>,
        row: &Fields,
        types: &TypeTree,
        is_delete: bool,
    ) -> Result<Fields, UpsertError> {
        let key = key.and_then(envelope::key);
        let column = |name: &String| {
            let alone = key.as_ref().filter(|key| self.keys.len() == 1 && !key.is_object());
            let of_key = key
                .as_ref()
                .and_then(|key| key.get(name))
                .map(|it| (it, item.key_types.field(name)));
            let of_key = of_key.or(alone.map(|it| (it, &item.key_types)));
            let of_row = row.get(name).map(|it| (it, types.field(name)));
            // The tombstone of this row would delete another one.
            if let Some((key, (own, _))) = alone.zip(of_row).filter(|_| !is_delete)
                && item.header(ORDER.as_bytes()).is_some()
                && !new_table::is_same_text(key, own)
            {
                return Err(UpsertError::Table(format!(
                    "a record's key is not its value of {name}, the primary key of table {}: make the \
                     key's column the primary key, or add the step `key .after.{name}`",
                    self.name
                )));
            }
            let found = if is_delete { of_key.or(of_row) } else { of_row.or(of_key) };
            let (found, types) = found.filter(|(value, _)| !value.is_null()).ok_or_else(|| {
                let reason = format!(
                    "the record has no field {name}, which is in the primary key of {}",
                    self.name
                );
                UpsertError::Item(0, reason)
            })?;
            let cell = self.column(name).map(|it| self.cell(item, it, found.clone(), types));
            Ok((name.clone(), cell.transpose()?.unwrap_or_else(|| found.clone())))
        };
        self.keys.iter().map(column).collect()
    }

    /// Returns an SQL expression for a `FROM` clause that expands the JSON objects `rows` into rows
    /// with the columns `names`. It lists the column types instead of using the table's row type,
    /// which would reject a row that omits a column with a `NOT NULL` domain.
    fn rows(&self, names: &[String], rows: Vec<Value>) -> String {
        let (mut selected, mut definitions) = (Vec::new(), Vec::new());
        for TargetColumn { name, of, sql_type, .. } in names.iter().filter_map(|it| self.column(it))
        {
            let name = identifier(name);
            let input = of.input_type();
            definitions.push(format!("{name} {}", input.unwrap_or(sql_type.as_str())));
            selected.push(if input.is_some() { format!("{name}::{sql_type}") } else { name });
        }
        if definitions.is_empty() {
            return format!("generate_series(1, {})", rows.len());
        }
        format!(
            "(SELECT {} FROM json_to_recordset({}) AS j ({}))",
            selected.join(", "),
            literal(&Value::from(rows).to_string()),
            definitions.join(", ")
        )
    }

    /// Returns the SQL condition that the table aliases `t` and `other` have the same primary key.
    fn same_key(&self, other: &str) -> String {
        let equal = |key: &String| format!("t.{0} = {other}.{0}", identifier(key));
        self.keys.iter().map(equal).collect::<Vec<_>>().join(" AND ")
    }

    /// Appends the statements for `changes`: first the deletes, then the upserts.
    fn flush(&self, changes: Changes, statements: &mut Vec<String>) {
        let gone = changes.iter().filter(|(_, change)| change.is_deleted);
        let gone: Vec<Value> = gone.filter_map(|(key, _)| key.parse().ok()).collect();
        if !gone.is_empty() {
            let (table, gone, is_same) =
                (quoted(&self.name), self.rows(&self.keys, gone), self.same_key("gone"));
            statements.push(match self.referrers.is_empty() {
                true => format!("DELETE FROM {table} AS t USING {gone} AS gone WHERE {is_same}"),
                false => self.mark_and_sweep(&format!(", {gone} AS gone WHERE {is_same}")),
            });
        }
        let unmark = self.unmark(changes.values().filter_map(|change| change.row.as_ref()));
        // Rows with the same sent columns and the same unchanged ones share a statement.
        let mut groups: BTreeMap<(Vec<String>, Vec<String>), Vec<Value>> = BTreeMap::new();
        for NetChange { row, unchanged, .. } in changes.into_values() {
            let Some(row) = row else { continue };
            groups.entry((self.writable_names(&row), unchanged)).or_default().push(row.into());
        }
        let (mut complete, mut partial) = (Vec::new(), Vec::new());
        for ((columns, unchanged), rows) in groups {
            let output = if unchanged.is_empty() { &mut complete } else { &mut partial };
            self.upsert(&columns, &unchanged, &self.rows(&columns, rows), output);
        }
        // Foreign keys are checked at the end of a statement, and a row's parent may be in another
        // group.
        if complete.len() > 1 && !self.keys.is_empty() {
            let parts = complete.iter().enumerate().map(|(at, it)| format!("g{at} AS ({it})"));
            statements.push(format!("WITH {} SELECT", parts.collect::<Vec<_>>().join(", ")));
        } else {
            statements.append(&mut complete);
        }
        statements.append(&mut partial);
        statements.extend(unmark);
    }

    /// Appends the statements that upsert `rows`, which have `columns`, and keep the `unchanged` ones.
    fn upsert(
        &self,
        columns: &[String],
        unchanged: &[String],
        rows: &str,
        statements: &mut Vec<String>,
    ) {
        let table = quoted(&self.name);
        if columns.is_empty() {
            return statements.push(format!("INSERT INTO {table} SELECT FROM {rows}"));
        }
        let names = list(columns);
        let insert = format!(
            "INSERT INTO {table} ({names}) OVERRIDING SYSTEM VALUE SELECT {names} FROM {rows} AS r"
        );
        if self.keys.is_empty() {
            return statements.push(insert);
        }
        let updatable =
            |name: &&String| !self.keys.contains(name) && self.writable(name) == Writable::Always;
        let is_partial = !unchanged.is_empty();
        let sent = assignments(
            columns.iter().filter(updatable),
            if is_partial { "r" } else { "excluded" },
        );
        let filled = self.columns.iter().filter(|it| it.is_filled).map(|it| &it.name);
        let lacking = filled.filter(|name| !columns.contains(name) && !unchanged.contains(name));
        let resets = lacking.filter(updatable).map(|it| format!("{} = DEFAULT", identifier(it)));
        let sets = Some(sent).filter(|it| !it.is_empty()).into_iter().chain(resets);
        let sets = sets.collect::<Vec<_>>().join(", ");
        let (keys, is_same) = (list(&self.keys), self.same_key("r"));
        if !is_partial {
            return statements.push(match &*sets {
                "" => format!("{insert} ON CONFLICT ({keys}) DO NOTHING"),
                sets => format!("{insert} ON CONFLICT ({keys}) DO UPDATE SET {sets}"),
            });
        }

        statements.push(require_row(&format!(
            "SELECT FROM {rows} AS r WHERE NOT EXISTS (SELECT FROM {table} AS t WHERE {is_same})"
        )));
        if !sets.is_empty() {
            statements
                .push(format!("UPDATE {table} AS t SET {sets} FROM {rows} AS r WHERE {is_same}"));
        }
    }
}

/// The statement that fails with [`MISSING_ROW`] if the query `missing` has a result.
fn require_row(missing: &str) -> String {
    let block = format!(
        "#variable_conflict use_column\nBEGIN IF EXISTS ({missing}) THEN \
         RAISE USING ERRCODE = '{MISSING_ROW}', MESSAGE = 'the change lacks an unchanged large \
         (TOAST) value, and the table has no earlier row that has it'; END IF; END"
    );
    format!("DO {}", literal(&block))
}

/// The JSON text of a primary key, with numbers and booleans as strings. A record key `7` and a field
/// `"7"` name the same row.
fn row_id(key: &Fields) -> String {
    let field = |(name, value): (&String, &Value)| match value {
        Value::Number(_) | Value::Bool(_) => (name.clone(), Value::from(value.to_string())),
        _ => (name.clone(), value.clone()),
    };
    Value::Object(key.iter().map(field).collect()).to_string()
}

fn list(names: &[String]) -> String {
    names.iter().map(|name| identifier(name)).collect::<Vec<_>>().join(", ")
}

/// Returns the SQL `SET` list that copies the columns `names` from the row with the alias `source`.
fn assignments<'a>(names: impl Iterator<Item = &'a String>, source: &str) -> String {
    names.map(|name| format!("{0} = {source}.{0}", identifier(name))).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
