//! Verifies and repairs copies of database tables, for `keld pipe verify` and `keld pipe resync`.
//!
//! Both run in the user's process with the user's ACLs. Verification connects with the pipes'
//! settings and may read any file that they name, so servers must not call it for their users.

mod checksums;
mod comparison;
mod event_rows;
mod iceberg_pair;
mod mysql_table;
mod postgres_pair;
mod postgres_values;
mod resync;
mod source_log;
mod suspects;
mod verify;
mod verify_error;

use std::time::Duration;

use keld_client::{Client, ClientError};
use keld_pipes::exclusions::Exclusions;
use keld_pipes::{Change, InputGap, Pipe, PipeDirection, State};
use keld_types::{Offset, TopicPartition};

pub(crate) use self::resync::request_repair;
pub use self::resync::{Resync, ResyncState};
pub use self::suspects::VerifyProgress;
pub use self::verify::{CopyPair, TableReport, Verdict};
use crate::config_store::{PipeStore, StoreError};
use crate::connector_types::KINDS;
use crate::input_tables::InputTables;
use crate::postgres::captured_tables::{self, CapturedTable};

/// The reason why a copy cannot be verified or repaired.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The request does not apply to the pipe or table. The text says what to do.
    #[error("{0}")]
    Refused(String),
    /// The cluster cannot be read, or denied access.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The request was not stored.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A table that a `postgres` or `mysql` source captures.
struct SourceTable {
    pipe: Pipe,
    topic: String,
    schema: String,
    name: String,
    captured: CapturedTable,
}

impl SourceTable {
    fn qualified_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// Whether `text` is the table's name, with or without its schema, or its topic.
    fn is_named(&self, text: &str) -> bool {
        text == self.name || text == self.topic || text == self.qualified_name()
    }
}

/// Stores that the delete at `offset` is erased before `pipe` has read it, if that pipe writes copies.
/// The pipe then reports the gap, and asks the topic's source for a snapshot.
pub async fn record_erased_delete(
    client: &Client,
    pipe: &str,
    partition: &TopicPartition,
    offset: Offset,
) -> Result<(), CopyError> {
    let mut store = PipeStore::without_statuses(client);
    Box::pin(store.catch_up(Duration::ZERO)).await?;
    let declared = store.state().pipes.get(pipe);
    let parsed = declared.and_then(|it| it.parse(pipe, KINDS).ok());
    if !parsed.is_some_and(|it| it.writes_copies()) {
        return Ok(());
    }

    let topic = partition.topic.to_string();
    let table = InputTables::default().current(client, &topic).await?;
    let gap = InputGap {
        topic_id: client.topic(&partition.topic, false).await?.id.to_string(),
        offsets: [(partition.partition.get(), (offset.get(), offset.get() + 1))].into(),
        snapshot: table.map(|it| it.captured.snapshot),
        ..InputGap::default()
    };
    let change = Change::Gap { pipe: pipe.to_owned(), topic, gap };
    Box::pin(store.change_as(&change, KINDS, None)).await?;
    Ok(())
}

async fn read_state(client: &Client) -> Result<State, ClientError> {
    let mut store = PipeStore::new(client);
    store.catch_up(Duration::ZERO).await?;
    Ok(store.state().clone())
}

/// The pipes that have a `postgres` source or sink, or a `mysql` source.
fn postgres_pipes(state: &State) -> Vec<Pipe> {
    let pipes = state.pipes.iter().map(|(name, it)| it.parse(name, KINDS));
    pipes.flatten().filter(|pipe| matches!(pipe.kind().name, "postgres" | "mysql")).collect()
}

/// The tables of all `postgres` and `mysql` sources of the cluster.
async fn source_tables(client: &Client, state: &State) -> Result<Vec<SourceTable>, ClientError> {
    let mut tables = Vec::new();
    for pipe in postgres_pipes(state) {
        let PipeDirection::In { options, .. } = &pipe.way else { continue };
        for (topic, captured) in captured_tables::of_pipe(client, &pipe.name).await? {
            let Some((schema, name)) = captured.name.clone() else { continue };
            if Exclusions::new(options).has_table(&captured.qualified_name()) {
                continue;
            }
            tables.push(SourceTable { pipe: pipe.clone(), topic, schema, name, captured });
        }
    }
    Ok(tables)
}
