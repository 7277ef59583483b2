//! Chooses the rows that one part of a snapshot reads, for `source.snapshot.rows`.

use super::connection::MySqlConnection;
use super::packets::MySqlError;
use super::table_key::TableKey;

/// The rows of one part. The default is the whole table.
#[derive(Default)]
pub(super) struct KeyRange {
    /// The SQL that follows the table's name.
    pub(super) clause: String,
    /// Whether earlier parts of the same snapshot have been read.
    pub(super) is_continued: bool,
    /// The cursor of the next part, unless this is the last.
    pub(super) next: Option<String>,
}

/// A cursor is a JSON array of the key's texts. One integer stands alone, as an earlier release
/// expects it.
fn cursor_of(values: Vec<String>) -> String {
    match &values[..] {
        [only] if only.parse::<i128>().is_ok() => only.clone(),
        _ => serde_json::Value::from(values).to_string(),
    }
}

fn values_of(cursor: &str) -> Vec<String> {
    serde_json::from_str(cursor).unwrap_or_else(|_| vec![cursor.to_owned()])
}

/// The range of up to `rows_max` rows of `table`, which is quoted, that starts at `cursor`.
pub(super) async fn next_range(
    reader: &mut MySqlConnection,
    (table, key): (&str, &TableKey),
    cursor: Option<&str>,
    rows_max: u64,
) -> Result<KeyRange, MySqlError> {
    if key.0.is_empty() {
        return Ok(KeyRange::default());
    }

    let first = cursor.map(values_of).filter(|values| values.len() == key.0.len());
    let is_continued = first.is_some();
    let mut clause = "WHERE TRUE".to_owned();
    if let Some(first) = &first {
        clause = format!("WHERE {}", key.compared_to(">=", first));
        if reader.rows::<1>(&format!("SELECT 1 FROM {table} {clause} LIMIT 1")).await?.is_empty() {
            // The remaining rows were deleted, but a snapshot needs a last row to mark its end.
            let clause = format!("{} LIMIT 1", key.order("DESC"));
            return Ok(KeyRange { clause, is_continued, next: None });
        }
    }

    let query = format!(
        "SELECT {} FROM {table} {clause} {} LIMIT {rows_max}, 1",
        key.select_list(),
        key.order("ASC")
    );
    // The server sorts long values by their start only, so it could return the first key again.
    let next = reader.texts(&query, key.0.len()).await?.pop();
    let next = next.filter(|next| Some(next) != first.as_ref());
    clause.extend(next.as_ref().map(|next| format!(" AND {}", key.compared_to("<", next))));
    Ok(KeyRange { clause, is_continued, next: next.map(cursor_of) })
}
