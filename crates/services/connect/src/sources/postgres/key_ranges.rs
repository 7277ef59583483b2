//! Chooses the rows of a table that the next part of its snapshot reads, and omits the changes of
//! the rows that later parts will read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use keld_pipes::postgres::{
    KeyPosition, KeyPositions, SnapshotCursor, Type, TypedColumn, WalBatch, identifier,
    invalid_text, typed_rows,
};
use serde_json::Value;

use super::Session;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// A part of a table's snapshot.
pub(super) struct KeyRange {
    /// The SQL that continues the `WHERE` clause of the table's query.
    pub(super) clause: String,
    /// Whether an earlier part has begun the snapshot.
    pub(super) is_continued: bool,
    /// The start of the next part, unless this one is the last.
    pub(super) next: Option<SnapshotCursor>,
}

/// The key by which a table is read in parts. It has no columns if the table must be read whole.
#[derive(Default)]
pub(super) struct SortableKey {
    /// The columns in index order, with their base types and collations.
    pub(super) columns: Vec<TypedColumn>,
    /// The SQL expressions by which they are compared.
    pub(super) expressions: Vec<String>,
}

pub(super) async fn sortable_key(
    connection: &mut PgConnection,
    oid: u32,
) -> Result<SortableKey, PipeError> {
    let query = format!(
        "SELECT a.attname, a.atttypid, a.atttypmod, (\
             SELECT format(' COLLATE %s.%I', collnamespace::regnamespace, collname) \
             FROM pg_collation WHERE oid = a.attcollation) \
         FROM pg_class c JOIN pg_index i ON i.indrelid = c.oid \
         CROSS JOIN unnest(i.indkey::int2[]) WITH ORDINALITY k (attnum, n) \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.attnum \
         WHERE c.oid = {oid} AND k.n <= i.indnkeyatts AND i.indimmediate AND i.indisvalid \
         AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END ORDER BY k.n"
    );

    let mut key = SortableKey::default();
    for [name, id, modifier, collation] in connection.texts::<4>(&query).await? {
        let declared =
            Type { id: id.parse().unwrap_or_default(), modifier: modifier.parse().unwrap_or(-1) };
        let mut of = declared;
        connection.resolve_domain(&mut of).await?;
        // Parsing any other type could run its owner's code, and operators outside the search path
        // would compare keys differently from `ORDER BY`.
        let is_sortable = format!(
            "SELECT typtype = 'e' OR typtype = 'b' AND typelem = 0 AND pg_type_is_visible(oid) \
             FROM pg_type WHERE oid = {}",
            of.id
        );
        if !of.is_built_in() && connection.value(&is_sortable).await? != "t" {
            return Ok(SortableKey::default());
        }

        let type_name = connection.type_names(&[of]).await?.concat();
        // A domain over an enum has no operators.
        key.expressions.push(match of == declared || of.is_built_in() {
            true => identifier(&name),
            false => format!("{}::{type_name}", identifier(&name)),
        });
        key.columns.push(TypedColumn { name, of, sql_type: format!("{type_name}{collation}") });
    }
    Ok(key)
}

/// The next `rows_max` rows after `cursor`, or all of them if `rows_max` is 0. `from` is the `FROM`
/// and `WHERE` clause of the table `oid`.
pub(super) async fn next_range(
    reader: &mut PgConnection,
    (oid, from): (u32, &str),
    cursor: Option<SnapshotCursor>,
    rows_max: u64,
) -> Result<KeyRange, PipeError> {
    let mut range = KeyRange { clause: String::new(), is_continued: false, next: None };
    if cursor.is_none() && rows_max == 0 {
        return Ok(range);
    }
    let SortableKey { columns, expressions: names } = sortable_key(reader, oid).await?;
    if columns.is_empty() {
        return Ok(range);
    }

    let columns: Vec<String> = columns.into_iter().map(|column| column.name).collect();
    let key = names.join(", ");
    let cursor = cursor.filter(|cursor| cursor.columns == columns);
    if let Some(cursor) = cursor {
        range.is_continued = true;
        range.clause = format!("AND ({key}) >= {}", cursor.sql());
        let first = format!("SELECT 1 {from} {} ORDER BY {key} LIMIT 1", range.clause);
        if reader.rows(&first).await?.is_empty() {
            // The remaining rows were deleted, but a snapshot needs a last row to mark its end.
            range.clause = format!("ORDER BY {} DESC LIMIT 1", names.join(" DESC, "));
            return Ok(range);
        }
    }
    if rows_max == 0 {
        return Ok(range);
    }

    let query =
        format!("SELECT {key} {from} {} ORDER BY {key} OFFSET {rows_max} LIMIT 1", range.clause);
    // A cursor cannot hold a key that is not UTF-8, so this part then has all remaining rows.
    if let Some(row) = reader.rows(&query).await?.pop()
        && row.iter().flatten().all(|value| invalid_text(value).is_none())
    {
        let next = SnapshotCursor::new(columns, row.into_iter().flatten().collect());
        range.clause = format!("{} AND ({key}) < {}", range.clause, next.sql());
        range.next = Some(next);
    }
    Ok(range)
}

/// Asks the server where the record `keys` of the table `oid` are. Returns `None` if they are not
/// keys of the kind that `cursor` has.
async fn locate(
    control: &mut PgConnection,
    oid: u32,
    cursor: &SnapshotCursor,
    keys: BTreeSet<Bytes>,
) -> Result<Option<BTreeMap<Bytes, KeyPosition>>, PipeError> {
    let SortableKey { columns, expressions } = sortable_key(control, oid).await?;
    if columns.iter().map(|column| &column.name).ne(&cursor.columns) {
        return Ok(None);
    }

    let objects: Vec<Value> =
        keys.iter().map(|key| serde_json::from_slice(key).unwrap_or_default()).collect();
    let query = format!(
        "SELECT dense_rank() OVER (ORDER BY {key}), ({key}) >= {}, {key} FROM {} AS t ORDER BY xmin",
        cursor.sql(),
        typed_rows(&columns, objects.iter().enumerate()),
        key = expressions.join(", ")
    );
    let rows = match control.rows(&query).await {
        // Class 42 has undefined operators and missing privileges.
        Err(error) if error.is_rejected_value() || error.sqlstate().starts_with("42") => {
            return Ok(None);
        }
        rows => rows?,
    };

    let position = |row: Vec<Option<String>>| {
        let mut values = row.into_iter();
        let rank = values.next()??.parse().ok()?;
        let is_unread = values.next()?? == "t";
        Some(KeyPosition { rank, is_unread, values: values.collect::<Option<_>>()? })
    };
    Ok(keys.into_iter().zip(rows).map(|(key, row)| Some((key, position(row)?))).collect())
}

impl Session<'_> {
    /// Removes the inserts and updates from `batch` whose rows a later part of a snapshot reads.
    pub(super) async fn omit_unread_rows(&mut self, batch: &mut WalBatch) -> Result<(), PipeError> {
        let checkpoint = &mut self.checkpoint;
        let requests = checkpoint.snapshot_requests;
        let mut positions = KeyPositions::new();
        for (oid, keys) in batch.undecided_keys() {
            let Some(cursor) = checkpoint.cursors.get(&oid) else { continue };
            if let Some(found) = locate(&mut self.control, oid, cursor, keys).await? {
                positions.insert(oid, found);
            } else {
                let pipe = &checkpoint.ctx.pipe.name;
                tracing::warn!(pipe, oid, "cannot compare the keys of a table: reading it whole");
                checkpoint.whole_tables.insert(oid);
                checkpoint.request_migration_snapshot(oid);
            }
        }

        let rewinds = batch.omit_unread(&positions);
        if rewinds.is_empty() && checkpoint.snapshot_requests == requests {
            return Ok(());
        }
        for (oid, KeyPosition { values, .. }) in rewinds {
            if let Some(cursor) = checkpoint.cursors.get_mut(&oid) {
                *cursor = SnapshotCursor::new(cursor.columns.clone(), values);
            }
        }
        checkpoint.save().await
    }
}
