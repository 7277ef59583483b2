//! Asks a `postgres` source to read one table again, and follows the request.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::Client;
use keld_pipes::{Change, PipeDirection, State};

use super::{CopyError, SourceTable, postgres_pipes, read_state, source_tables};
use crate::config_store::PipeStore;
use crate::connector_types::KINDS;
use crate::input_tables::InputTable;
use crate::postgres::captured_tables::{self, CapturedTable};
use crate::source_offsets;
use crate::topic_defects::TopicDefects;
use crate::topic_origins::snapshot_origins;

/// A stored request to read a table again.
#[derive(Clone, Debug)]
pub struct Resync {
    /// The source's name.
    pub pipe: String,
    /// The table, as `SCHEMA.TABLE`.
    pub table: String,
    /// The topic of the table's changes.
    pub topic: String,
    id: i64,
}

/// How far a source has got with a [`Resync`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResyncState {
    /// The source has not seen the request.
    Requested,
    /// The source is reading the table, or waits for a snapshot.
    Reading,
    /// The table's rows are in the topic.
    Done,
}

impl Resync {
    /// Stores a request for `table`. `pipe` names its source, which is needed if there are several.
    pub async fn request(
        client: &Client,
        table: &str,
        pipe: Option<&str>,
    ) -> Result<Self, CopyError> {
        let state = read_state(client).await?;
        let mut found = source_tables(client, &state).await?;
        // The name may be that of a topic which other pipes fill.
        let origins = match found.iter().any(|it| it.is_named(table)) {
            true => BTreeSet::new(),
            false => snapshot_origins(client, table).await?,
        };
        found.retain(|it| {
            (it.is_named(table) || origins.contains(&it.topic))
                && pipe.is_none_or(|pipe| it.pipe.name == pipe)
        });
        let source = match &found[..] {
            [only] => only,
            [] => {
                let named = pipe.map(|pipe| format!(" named {pipe}")).unwrap_or_default();
                return Err(CopyError::Refused(format!(
                    "no postgres or mysql source{named} has captured a table {table}: give SCHEMA.TABLE as \
                     in the source database"
                )));
            }
            several => {
                let name =
                    |it: &SourceTable| format!("{} --pipe {}", it.qualified_name(), it.pipe.name);
                let names: Vec<String> = several.iter().map(name).collect();
                return Err(CopyError::Refused(format!(
                    "several tables are named {table}: choose from {}",
                    names.join(", ")
                )));
            }
        };
        check_pipes(&state, (&source.pipe.name, &source.topic), &source.captured)?;

        let pipe = source.pipe.name.clone();
        let topic = source.topic.clone();
        let requested = state.resyncs.get(&(pipe.clone(), topic.clone())).copied();
        let answered = source.captured.resync.map(|response| response.id);
        let id = requested.max(answered).unwrap_or(0).saturating_add(1);
        let change = Change::Resync { pipe: pipe.clone(), topic: topic.clone(), id };
        PipeStore::new(client).change_as(&change, KINDS, None).await?;
        Ok(Self { pipe, table: source.qualified_name(), topic, id })
    }

    /// Reads the state of the request. Fails if the source has rejected it, or could not write a row.
    pub async fn state(&self, client: &Client) -> Result<ResyncState, CopyError> {
        let table = captured_tables::of_pipe(client, &self.pipe).await?.remove(&self.topic);
        let Some(table) = table else { return Ok(ResyncState::Requested) };
        match table.resync.filter(|response| response.id >= self.id) {
            None => Ok(ResyncState::Requested),
            Some(response) if !response.is_accepted => Err(CopyError::Refused(format!(
                "pipe {} no longer captures {}: check that the table exists and is in source.tables",
                self.pipe, self.table
            ))),
            Some(response) if table.snapshot > response.after && !table.is_snapshot_open => {
                let stored = source_offsets::read(client, &format!("{}/*/", self.pipe)).await?;
                match TopicDefects::load(&stored).warnings(|topic| topic == self.topic).pop() {
                    Some(reason) => Err(CopyError::Refused(reason)),
                    None => Ok(ResyncState::Done),
                }
            }
            Some(_) => Ok(ResyncState::Reading),
        }
    }
}

/// Asks for a snapshot after the newest one of `table`. Any number of calls and nodes cause only one.
pub(crate) async fn request_repair(
    store: &mut PipeStore,
    topic: &str,
    table: &InputTable,
) -> Result<(), CopyError> {
    let InputTable { source, captured } = table;
    match captured.resync.filter(|response| response.after >= captured.snapshot) {
        Some(response) if response.is_accepted => return Ok(()),
        Some(_) => return Err(CopyError::Refused(format!("pipe {source} no longer captures it"))),
        None => {}
    }

    store.catch_up(Duration::ZERO).await?;
    check_pipes(store.state(), (source, topic), captured)?;
    let id = captured.resync.map_or(0, |response| response.id).saturating_add(1);
    let change = Change::Resync { pipe: source.clone(), topic: topic.to_owned(), id };
    store.change_as(&change, KINDS, None).await?;
    Ok(())
}

/// Fails if the source is paused, or if the snapshot would stop a sink with all its tables.
fn check_pipes(
    state: &State,
    (name, topic): (&str, &str),
    table: &CapturedTable,
) -> Result<(), CopyError> {
    if state.pipes.get(name).is_some_and(|pipe| pipe.is_paused) {
        return Err(CopyError::Refused(format!("pipe {name} is paused: resume it first")));
    }
    if table.columns.iter().any(|column| column.is_key) {
        return Ok(());
    }

    for sink in postgres_pipes(state) {
        if let PipeDirection::Out { options, .. } = &sink.way
            && sink.consumes(topic)
            && options.text("snapshot.delete") == "false"
        {
            return Err(CopyError::Refused(format!(
                "{} has no primary key, so pipe {} would stop instead of doubling its rows: set \
                 sink.snapshot.delete=true first",
                table.qualified_name(),
                sink.name
            )));
        }
    }
    Ok(())
}
