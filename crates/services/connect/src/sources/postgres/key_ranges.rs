//! Chooses the rows of a table that the next part of its snapshot reads.

use keld_pipes::postgres::{SnapshotCursor, identifier};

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

/// The key columns of the table `oid` in index order, or none unless all are integers or UUIDs.
async fn sortable_key(reader: &mut PgConnection, oid: u32) -> Result<Vec<String>, String> {
    let query = format!(
        "SELECT a.attname, a.atttypid = ANY ('{{int2,int4,int8,uuid}}'::regtype[]) \
         FROM pg_class c JOIN pg_index i ON i.indrelid = c.oid \
         CROSS JOIN unnest(i.indkey::int2[]) WITH ORDINALITY k (attnum, n) \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.attnum \
         WHERE c.oid = {oid} AND k.n <= i.indnkeyatts AND i.indimmediate AND i.indisvalid \
         AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END ORDER BY k.n"
    );
    let columns = reader.texts::<2>(&query).await?;
    let name = |[name, is_sortable]: [String; 2]| (is_sortable == "t").then_some(name);
    Ok(columns.into_iter().map(name).collect::<Option<_>>().unwrap_or_default())
}

/// The next `rows_max` rows after `cursor`, or all of them if `rows_max` is 0. `from` is the `FROM`
/// and `WHERE` clause of the table `oid`.
pub(super) async fn next_range(
    reader: &mut PgConnection,
    (oid, from): (u32, &str),
    cursor: Option<SnapshotCursor>,
    rows_max: u64,
) -> Result<KeyRange, String> {
    let mut range = KeyRange { clause: String::new(), is_continued: false, next: None };
    if cursor.is_none() && rows_max == 0 {
        return Ok(range);
    }
    let columns = sortable_key(reader, oid).await?;
    if columns.is_empty() {
        return Ok(range);
    }

    let names: Vec<String> = columns.iter().map(|name| identifier(name)).collect();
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
    if let Some(row) = reader.rows(&query).await?.pop() {
        let next = SnapshotCursor::new(columns, row.into_iter().flatten().collect());
        range.clause = format!("{} AND ({key}) < {}", range.clause, next.sql());
        range.next = Some(next);
    }
    Ok(range)
}
