//! Removes the rows of certain records from a table, for a replay.
//!
//! It rewrites their data files, because some engines cannot read delete files, and a table in
//! append mode is not compacted while it has any.

use std::sync::Arc;

use keld_tables::{Isolation, ManifestScope, RecordPositions, TableChange, record_rows};

use super::catalog::ATTEMPTS_MAX;
use super::compaction::Compactor;
use crate::pipe_error::PipeError;

impl Compactor<'_> {
    /// Fails if rows cannot be removed from the table, as after another engine's equality deletes.
    pub(super) async fn check_removable(&mut self) -> Result<(), PipeError> {
        let table = self.catalog.current_with(ManifestScope::All).await?;
        self.load_deletes(&table).await
    }

    /// Removes the rows of `records` in one commit.
    pub(super) async fn remove_records(
        &mut self,
        records: RecordPositions,
    ) -> Result<(), PipeError> {
        let records = Arc::new(records);
        for _ in 0..ATTEMPTS_MAX {
            if self.try_remove(&records).await? {
                return Ok(());
            }
        }
        Err(PipeError::unavailable(format!(
            "commits to {} keep conflicting with other writers",
            self.catalog.store.location
        )))
    }

    /// Returns false if a concurrent commit has made the rewritten files outdated.
    async fn try_remove(&mut self, records: &Arc<RecordPositions>) -> Result<bool, PipeError> {
        let table = self.catalog.current_with(ManifestScope::All).await?;
        let Some(projection) = RecordPositions::projection(table.schema()) else {
            // The sink has never written to this table.
            return Ok(true);
        };
        self.load_deletes(&table).await?;

        let mut change = TableChange::new(&table)?;
        change.isolation = Isolation::SameSnapshot;
        let files: Vec<_> =
            table.data_files().filter(|it| records.may_be_in(it)).cloned().collect();
        for file in files {
            let parts = self.catalog.store.fetch(&file, &projection).await?;
            let (wanted, projection) = (Arc::clone(records), projection.clone());
            let search = move || {
                record_rows(&parts, &projection, |_, (partition, offset, time_ms)| {
                    time_ms.is_some_and(|ms| wanted.0.contains(&(partition, offset, ms)))
                })
            };
            let rows = self.catalog.settings.compute(search).await??;
            if !rows.is_empty() {
                self.rewrite_without(std::slice::from_ref(&file), &rows, &mut change).await??;
            }
        }
        if change.removed.is_empty() {
            return Ok(true);
        }

        let unused = self.index.unused_deletes(&table, &change.removed);
        change.removed.extend(unused);
        self.catalog.commit(change).await
    }
}
