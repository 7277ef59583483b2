//! Chooses the rows that one part of a snapshot reads, for `source.snapshot.rows`.

use keld_pipes::mysql::{ColumnDefinition, quoted_name};

use super::connection::MySqlConnection;
use super::packets::MySqlError;

/// The rows of one part. The default is the whole table.
#[derive(Default)]
pub(super) struct KeyRange {
    /// The SQL `WHERE` clause, or an empty string.
    pub(super) clause: String,
    /// Whether earlier parts of the same snapshot have been read.
    pub(super) is_continued: bool,
    /// The first key of the next part, unless this is the last.
    pub(super) next: Option<String>,
}

/// The range of up to `rows_max` rows of `table`, which is quoted, that starts at the key `cursor`.
pub(super) async fn next_range(
    reader: &mut MySqlConnection,
    (table, columns): (&str, &[ColumnDefinition]),
    cursor: Option<i128>,
    rows_max: u64,
) -> Result<KeyRange, MySqlError> {
    let keys: Vec<&ColumnDefinition> = columns.iter().filter(|column| column.is_key).collect();
    let key = match keys[..] {
        [key] if key.is_integer() && rows_max > 0 => quoted_name(&key.name),
        _ => return Ok(KeyRange::default()),
    };

    let mut clause = "WHERE TRUE".to_owned();
    if let Some(cursor) = cursor {
        // A snapshot must end with a row. If the remaining ones were deleted, it repeats the last.
        let last = reader.value(&format!("SELECT MAX({key}) FROM {table}")).await?;
        clause = format!("WHERE {key} >= {}", cursor.min(last.parse().unwrap_or(cursor)));
    }

    let query = format!("SELECT {key} FROM {table} {clause} ORDER BY {key} LIMIT {rows_max}, 1");
    let next = reader.rows::<1>(&query).await?.pop().map(|[next]| next);
    clause.extend(next.as_ref().map(|next| format!(" AND {key} < {next}")));
    Ok(KeyRange { clause, is_continued: cursor.is_some(), next })
}
