//! Renames a column of a pipe's table. Only the metadata changes, so the pipe may be running.

use std::sync::Arc;

use keld_env::Env;
use keld_pipes::Pipe;
use serde::Serialize;

use super::catalog::{ATTEMPTS_MAX, Catalog};
use super::settings::{KIND, Settings};
use super::storage::CommitOutcome;
use crate::pipe_error::PipeError;

/// The column to rename.
#[derive(Clone, Debug)]
pub struct ColumnRename {
    /// The topic whose table has the column.
    pub topic: String,
    /// The column's current name.
    pub from: String,
    /// The column's new name.
    pub to: String,
}

/// The result of [`rename_table_column`] for one table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct RenamedColumn {
    /// The table's location.
    pub table: String,
    /// The column's new name.
    pub column: String,
    /// Whether the column was renamed. False if it already had the new name.
    pub changed: bool,
}

/// The reason why a column was not renamed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RenameError {
    /// The pipe does not write the topic to a table.
    #[error("pipe {pipe} does not write topic {topic} to a table")]
    NoSuchTable {
        /// The pipe's name.
        pipe: String,
        /// The topic's name.
        topic: String,
    },
    /// The table cannot be read or changed, or the column name is not accepted. Holds the reason.
    #[error("{0}")]
    Failed(PipeError),
}

/// Renames a top-level column of a table that `pipe` writes, with this process's access to files.
pub async fn rename_table_column(
    env: &Env,
    pipe: &Pipe,
    rename: &ColumnRename,
) -> Result<RenamedColumn, RenameError> {
    if pipe.kind().name != KIND.name || !pipe.consumes(&rename.topic) {
        let (pipe, topic) = (pipe.name.clone(), rename.topic.clone());
        return Err(RenameError::NoSuchTable { pipe, topic });
    }
    let run = async {
        let settings = Arc::new(Settings::for_command(env, pipe).await?);
        commit(Catalog::open(&settings, &rename.topic, false).await?, rename).await
    };
    run.await.map_err(RenameError::Failed)
}

async fn commit(mut catalog: Catalog, rename: &ColumnRename) -> Result<RenamedColumn, PipeError> {
    let (ColumnRename { from, to, .. }, location) = (rename, catalog.store.location.clone());
    // Only a later version proves the commit, so each attempt starts by looking at the table.
    for attempt in 0..ATTEMPTS_MAX {
        let table = catalog.metadata().await?;
        if table.schema().has_column(to) && !table.schema().has_column(from) {
            return Ok(RenamedColumn { table: location, column: to.clone(), changed: attempt > 0 });
        }
        if *table.schema() == keld_tables::Schema::default() {
            return Err(PipeError::config(format!(
                "{location} has no table: run the command where the pipe's files are"
            )));
        }
        let schema = table.schema().with_renamed(from, to);
        let schema = schema.map_err(|error| {
            PipeError::config(format!("cannot rename a column of {location}: {error}"))
        })?;
        let commit = table.with_schema(&schema, catalog.context());
        if let CommitOutcome::Rejected(reason) = catalog.publish(&table, commit).await? {
            return Err(reason);
        }
    }
    Err(PipeError::unavailable(format!(
        "commits to {location} keep conflicting with other writers"
    )))
}
