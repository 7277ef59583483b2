//! Reads the keys and checksums of an upsert table's rows, for `keld pipe verify`. It writes nothing.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use keld_env::Env;
use keld_pipes::Pipe;
use keld_pipes::postgres::Column;
use keld_tables::{DataFile, KeySelection, Layout, RowChecksums, RowIndex, Table, TableError};

use super::catalog::Catalog;
use super::compaction::Compactor;
use super::settings::Settings;
use super::source_schema::outdated_status;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;

/// The reason why a table cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IcebergReadError {
    #[error(
        "{0} does not exist: the table has had no rows yet, or its files are on another machine"
    )]
    Elsewhere(String),
    #[error(transparent)]
    Table(#[from] TableError),
    /// The settings are invalid, or the store or the catalog has failed.
    #[error(transparent)]
    Storage(#[from] PipeError),
}

/// The table of one topic.
pub(crate) struct IcebergReader {
    catalog: Catalog,
    index: RowIndex,
    /// The columns of the source table.
    columns: Vec<Column>,
    /// The settings `sink.column.NAME`, by name.
    declared: BTreeMap<String, String>,
}

/// One version of the table.
pub(crate) struct TableVersion {
    table: Arc<Table>,
    pub(crate) files: Vec<DataFile>,
    pub(crate) checksums: Arc<RowChecksums>,
}

impl IcebergReader {
    /// Opens the table that `pipe` writes `topic` to, for comparing the source's `columns`.
    pub(crate) async fn open(
        env: &Env,
        pipe: &Pipe,
        topic: &str,
        columns: Vec<Column>,
    ) -> Result<Self, IcebergReadError> {
        // Opening a directory would create it.
        if let Some(root) = pipe.settings.get("sink.location").filter(|it| it.starts_with('/')) {
            let has_catalog = pipe.settings.contains_key("sink.catalog.uri");
            let directory = if has_catalog { root.clone() } else { format!("{root}/{topic}") };
            if !Path::new(&directory).is_dir() {
                return Err(IcebergReadError::Elsewhere(directory));
            }
        }

        let settings = Arc::new(Settings::for_command(env, pipe).await?);
        let catalog = Catalog::open_to_read(&settings, topic).await?;
        let declared = pipe.settings.iter().filter_map(|(name, kind)| {
            Some((name.strip_prefix("sink.column.")?.to_owned(), kind.clone()))
        });
        Ok(Self { catalog, index: RowIndex::default(), columns, declared: declared.collect() })
    }

    fn loader(&mut self) -> Compactor<'_> {
        Compactor { catalog: &mut self.catalog, index: &mut self.index }
    }

    /// Loads the current version. Earlier ones must not be read afterwards.
    pub(crate) async fn current(&mut self) -> Result<TableVersion, IcebergReadError> {
        let table = self.catalog.current().await?;
        self.loader().load_deletes(&table).await?;

        let Settings { rules, .. } = &*self.catalog.settings;
        let checksums = RowChecksums::new(rules, &table, &self.columns, self.declared.clone())?;
        let files = table.data_files().cloned().collect();
        Ok(TableVersion { table, files, checksums: Arc::new(checksums) })
    }

    /// Describes a column that a migration of `source` has outdated. Checksums need not show it.
    pub(crate) async fn outdated_column(
        &mut self,
        topic: &str,
        source: &CapturedTable,
    ) -> Result<Option<String>, IcebergReadError> {
        let table = self.catalog.current().await?;
        let settings = &self.catalog.settings;
        let layout = Layout::new(&settings.rules, &table)?;
        Ok(outdated_status(settings, &layout, topic, source).map(|(_, reason)| reason))
    }

    /// The key and the checksum of each live row in a `file` of `version`, or of the `selected` ones.
    pub(crate) async fn read(
        &mut self,
        version: &TableVersion,
        file: &DataFile,
        selected: Option<&KeySelection>,
    ) -> Result<Vec<(String, u64)>, IcebergReadError> {
        let checksums = Arc::clone(&version.checksums);
        let mut projection = checksums.all_rows();
        if let Some(selected) = selected {
            let keys = self.loader().load_keys(file, version.table.schema()).await?;
            let Some(rows) = checksums.selected_rows(&keys, selected) else {
                return Ok(Vec::new());
            };
            projection = rows;
        }

        let parts = self.catalog.store.fetch(file, &projection).await?;
        let deleted = self.index.deleted(file);
        let read = move || checksums.read(&parts, &projection, &deleted);
        Ok(self.catalog.settings.compute(read).await??)
    }
}
