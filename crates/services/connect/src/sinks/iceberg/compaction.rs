//! Rewrites a table's files without changing its rows: to merge small files, to drop deleted rows,
//! and to widen a column.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_tables::{
    DataFile, FileKeys, FileRewriter, Isolation, ManifestScope, Mode, PositionDeletes, Projection,
    RowIndex, Schema, Table, TableChange, TableError, compaction_candidates,
};

use super::catalog::Catalog;
use crate::pipe_error::PipeError;

/// How often a rewrite of the whole table catches up with other writers before it tries to commit.
const CATCH_UPS_MAX: usize = 20;

/// The rewritten data files by their old path, each with the number of deleted rows that it lacks.
type RewrittenFiles = BTreeMap<String, (usize, Vec<DataFile>)>;

/// Rewrites the files of one table.
pub(super) struct Compactor<'a> {
    pub(super) catalog: &'a mut Catalog,
    pub(super) index: &'a mut RowIndex,
}

impl Compactor<'_> {
    /// Reads those position delete files of the Iceberg `table` that are not cached yet, and caches
    /// them.
    pub(super) async fn load_deletes(&mut self, table: &Table) -> Result<(), PipeError> {
        for file in self.index.update(table)? {
            let projection = PositionDeletes::projection();
            let parts = self.catalog.store.fetch(&file, &projection).await?;
            let read = move || PositionDeletes::read(&parts, &projection);
            self.index.insert_deletes(&file, self.catalog.settings.compute(read).await??);
        }
        Ok(())
    }

    /// The keys of a data file that has `schema`. They are cached up to `sink.index.bytes`.
    pub(super) async fn load_keys(
        &mut self,
        file: &DataFile,
        schema: &Schema,
    ) -> Result<Arc<FileKeys>, PipeError> {
        if let Some(keys) = self.index.keys(file) {
            return Ok(keys);
        }
        let Catalog { settings, store, .. } = &*self.catalog;
        let projection = FileKeys::projection(schema);
        let parts = store.fetch(file, &projection).await?;
        let keys = Arc::new(settings.compute(move || FileKeys::read(&parts, &projection)).await??);
        self.index.insert_keys(file, &keys, settings.index_bytes_max);
        Ok(keys)
    }

    /// Compacts one group of data files of each topic partition, and one group of delete files.
    pub(super) async fn compact(&mut self, partitions: &[i32]) -> Result<(), PipeError> {
        let settings = Arc::clone(&self.catalog.settings);
        for partition in partitions {
            let table = self.catalog.recent().await?;
            // In append mode, the manifests of other engines' delete files are not loaded.
            if settings.rules.mode == Mode::Append && table.has_deletes() {
                return Ok(());
            }
            self.load_deletes(&table).await?;
            let files =
                compaction_candidates(&table, self.index, *partition, settings.file_bytes_max);
            if !files.is_empty() {
                let mut change = TableChange::new(&table)?;
                change.isolation = Isolation::NoNewDeletes;
                self.rewrite(&files, &mut change).await??;
                self.commit(change).await?;
            }
        }
        let table = self.catalog.recent().await?;
        if settings.rules.mode == Mode::Append || !table.has_deletes() {
            return Ok(());
        }
        self.load_deletes(&table).await?;
        let (mut change, index, token) =
            (TableChange::new(&table)?, self.index.clone(), settings.token());
        if let Some((removed, file)) =
            settings.compute(move || index.merge_deletes(&table, &token)).await??
        {
            change.removed = removed;
            self.catalog.store.put_all([file], &mut change.added).await?;
            self.commit(change).await?;
        }
        Ok(())
    }

    /// Rewrites all data files of the Iceberg table with the new schema in `change`, to widen a
    /// column. Gives up without an error if another writer has changed the columns meanwhile.
    pub(super) async fn replace_columns(
        &mut self,
        mut change: TableChange,
    ) -> Result<(), PipeError> {
        tracing::info!(table = change.base.location(), "rewriting a table to widen a column");
        let mut done = RewrittenFiles::new();
        let mut result = self.rewrite_all(&mut change, &mut done).await;
        if let Ok(Err(TableError::Inexact(_))) = result {
            self.discard(std::mem::take(&mut done)).await;
            change.schema = change.schema.with_text_fallback(change.base.schema());
            result = self.rewrite_all(&mut change, &mut done).await;
        }
        if !matches!(result, Ok(Ok(true))) {
            self.discard(done).await;
            return result?.map(drop).map_err(PipeError::from);
        }

        change.removed = done.keys().cloned().collect();
        change.added = done.into_values().flat_map(|(_, files)| files).collect();
        change.isolation = Isolation::SameSnapshot;
        self.commit(change).await
    }

    /// Rewrites the files that `done` lacks, and then those that other writers have added or deleted
    /// rows from, so that a long rewrite is not lost to their commits. It moves `change` to the
    /// version that `done` then covers. Returns false if that version has other columns.
    async fn rewrite_all(
        &mut self,
        change: &mut TableChange,
        done: &mut RewrittenFiles,
    ) -> Result<Result<bool, TableError>, PipeError> {
        for pass in 0..CATCH_UPS_MAX {
            let table = self.catalog.current_with(ManifestScope::All).await?;
            if table.schema() != change.base.schema() {
                return Ok(Ok(false));
            }
            if pass > 0 && table.list_path() == change.base.list_path() {
                break;
            }
            self.load_deletes(&table).await?;
            change.base = Arc::clone(&table);

            let deleted = table.data_files().map(|it| (&it.path, self.index.deleted(it).len()));
            let deleted: BTreeMap<&String, usize> = deleted.collect();
            let outdated = done.extract_if(.., |path, (count, _)| deleted.get(path) != Some(count));
            let outdated: RewrittenFiles = outdated.collect();
            self.discard(outdated).await;

            for file in table.data_files() {
                if done.contains_key(&file.path) {
                    continue;
                }
                if let Err(error) = self.rewrite(std::slice::from_ref(file), change).await? {
                    return Ok(Err(error));
                }
                let count = deleted.get(&file.path).copied().unwrap_or_default();
                done.insert(file.path.clone(), (count, std::mem::take(&mut change.added)));
            }
        }
        Ok(Ok(true))
    }

    async fn discard(&self, rewritten: RewrittenFiles) {
        for (_, files) in rewritten.into_values() {
            self.catalog.store.discard(&files).await;
        }
    }

    /// Merges the data `files` into one new file, and records the replacement in `change`. The
    /// inner error means that the rows of an input file cannot be copied. The outer error is any
    /// other failure, such as one of the storage.
    async fn rewrite(
        &self,
        files: &[DataFile],
        change: &mut TableChange,
    ) -> Result<Result<(), TableError>, PipeError> {
        self.rewrite_without(files, &[], change).await
    }

    /// Like [`Self::rewrite`], and leaves out the rows at the positions `dropped` of each file.
    pub(super) async fn rewrite_without(
        &self,
        files: &[DataFile],
        dropped: &[u32],
        change: &mut TableChange,
    ) -> Result<Result<(), TableError>, PipeError> {
        let Catalog { settings, store, .. } = &*self.catalog;
        let projection = Projection::all(change.base.schema());
        let mut rewriter = FileRewriter::new(change.base.schema(), &change.schema)?;
        for file in files {
            let parts = store.fetch(file, &projection).await?;
            let mut deleted = self.index.deleted(file);
            deleted.extend(dropped);
            deleted.sort_unstable();
            change.removed.insert(file.path.clone());
            let file = file.clone();
            let add = move || rewriter.add(&file, &parts, &deleted).map(|()| rewriter);
            rewriter = match settings.compute(add).await? {
                Ok(rewriter) => rewriter,
                Err(error) => return Ok(Err(error)),
            };
        }
        let (location, token) = (change.base.location().to_owned(), settings.token());
        let file = settings.compute(move || rewriter.finish(&location, &token)).await??;
        store.put_all(file, &mut change.added).await.map(Ok)
    }

    /// Commits a compaction, and removes the delete files that it leaves unused. A conflict with
    /// another writer is not an error: a later flush compacts again.
    async fn commit(&mut self, mut change: TableChange) -> Result<(), PipeError> {
        let unused = self.index.unused_deletes(&change.base, &change.removed);
        change.removed.extend(unused);
        change.is_rewrite = true;
        self.catalog.commit(change).await.map(drop)
    }
}
