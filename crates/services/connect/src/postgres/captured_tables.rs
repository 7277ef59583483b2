//! The columns of captured tables, which the `postgres` source stores beside its position.
//!
//! Change events carry no types. The `postgres` and `table` sinks read them from here.

use std::collections::BTreeMap;

use keld_client::{Client, ClientError};
use keld_pipes::postgres::Column;
use serde::{Deserialize, Serialize};

use crate::source_offsets;

/// The key prefix under which the `postgres` source stores each captured table's columns among its
/// source positions. The full key is `table/TOPIC`.
pub(crate) const KEY_PREFIX: &str = "table/";

/// The columns of a captured table.
#[derive(Serialize, Deserialize)]
pub(crate) struct CapturedTable {
    /// The table's schema and name.
    #[serde(default)]
    pub(crate) name: Option<(String, String)>,
    pub(crate) columns: Vec<Column>,
    /// When the `postgres` source recorded this list of columns, in milliseconds since the Unix
    /// epoch.
    pub(crate) since_ms: i64,
    /// The ID of the table's newest repeated snapshot, or 0.
    #[serde(default)]
    pub(crate) snapshot: i64,
    /// Whether sinks should still wait for rows of that snapshot.
    #[serde(default)]
    pub(crate) is_snapshot_open: bool,
    /// The source's response to the newest `keld pipe resync` of the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resync: Option<ResyncResponse>,
}

/// The response of a source to a request to read a table again.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ResyncResponse {
    /// The request's ID.
    pub(crate) id: i64,
    /// False if the pipe no longer captures the table.
    pub(crate) is_accepted: bool,
    /// The table's newest snapshot at that time. A later one fulfils the request.
    pub(crate) after: i64,
}

/// Returns the tables that the source `pipe` has captured, by topic.
pub(crate) async fn of_pipe(
    client: &Client,
    pipe: &str,
) -> Result<BTreeMap<String, CapturedTable>, ClientError> {
    let stored = match source_offsets::read(client, &format!("{pipe}/*/{KEY_PREFIX}")).await {
        Err(error) if error.is_topic_denied() => return Err(error),
        Err(ClientError::Topic { .. }) => BTreeMap::new(),
        stored => stored?,
    };
    let tables = stored.into_iter();
    Ok(tables.filter_map(|(topic, it)| Some((topic, serde_json::from_value(it).ok()?))).collect())
}

/// Returns the columns of the table whose changes go to `topic`, or none if no source has stored any.
pub(crate) async fn columns(client: &Client, topic: &str) -> Result<Vec<Column>, String> {
    Ok(table(client, topic).await?.map(|table| table.columns).unwrap_or_default())
}

/// Returns the table whose changes go to `topic`, if a source has stored it.
pub(crate) async fn table(client: &Client, topic: &str) -> Result<Option<CapturedTable>, String> {
    let suffix = format!("/{KEY_PREFIX}{topic}");
    let positions = match source_offsets::read_ending_with(client, suffix).await {
        Err(ClientError::Topic { .. }) => return Ok(None),
        positions => positions.map_err(|error| error.to_string())?,
    };
    let tables = positions.values().filter_map(|table| CapturedTable::deserialize(table).ok());
    // A deleted pipe may have written to the same topic.
    Ok(tables.max_by_key(|table| table.since_ms))
}
