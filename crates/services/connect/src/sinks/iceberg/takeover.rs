//! Claims a table after a failover, and removes the rows of the records that it has lost
//! (`docs/design/failover.md#terms`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use keld_tables::{
    DataFile, Defect, FileRewriter, Isolation, ManifestScope, Mode, Projection, RecordPositions,
    Table, TableChange, record_offsets, record_rows,
};
use keld_types::TopicPartition;

use super::catalog::Catalog;
use super::compaction::Compactor;
use super::settings::Settings;
use crate::connector_traits::SinkContext;
use crate::pipe_error::PipeError;
use crate::sink_positions::{PartitionIdentity, position_note};

/// The directory of the table that keeps the removed rows, which may be their only copy.
const LOST_DIRECTORY: &str = "lost";

/// A partition whose position a table stores in `property`.
pub(super) struct StoredPartition<'a> {
    pub(super) partition: &'a TopicPartition,
    pub(super) identity: &'a PartitionIdentity,
    pub(super) property: &'a str,
}

/// Fails if the sink of `ctx` cannot read its tables, or must not write them.
pub(crate) async fn probe(ctx: SinkContext) -> Result<(), PipeError> {
    let settings = Arc::new(Settings::of(&ctx).await?);
    for topic in ctx.pipe.consumed_topics() {
        // Opening a directory would create it.
        let location = settings.storage.location_of(topic).unwrap_or_default();
        let directory = location.trim_start_matches("file:");
        if settings.catalog.is_some()
            || !directory.starts_with('/')
            || Path::new(directory).is_dir()
        {
            Catalog::probe(&settings, topic).await?;
        }
    }
    Ok(())
}

impl Compactor<'_> {
    /// Makes the next commit that `table` needs before this cluster writes `at`. Returns false if it
    /// needs none, and otherwise the caller loads the table again.
    pub(super) async fn take_over(
        &mut self,
        table: &Arc<Table>,
        at: StoredPartition<'_>,
    ) -> Result<bool, PipeError> {
        let settings = Arc::clone(&self.catalog.settings);
        // The first commit of an empty table has the claim. One with unknown offsets takes no commit.
        if !table.has_snapshot() || matches!(table.defect(), Some((Defect::RolledBack, _))) {
            return Ok(false);
        }
        // The claim comes first, so that the predecessor cannot add rows during their removal.
        if let Some(claim) = settings.term_claim(table) {
            let mut change = TableChange::new(table)?;
            change.properties.extend([claim]);
            for name in table.offset_properties(&settings.offset_prefix) {
                let former = at.identity.before_failback(table.property(name).unwrap_or_default());
                change.properties.extend(former.map(|note| (name.to_owned(), note)));
            }
            return self.catalog.commit(change).await.map(|_| true);
        }

        let note = table.property(at.property).unwrap_or_default();
        let Some(surplus) = at.identity.surplus(note) else { return Ok(false) };
        let all = self.catalog.current_with(ManifestScope::All).await?;
        if all.property(at.property) != Some(note) {
            return Ok(true);
        }
        let mut change = TableChange::new(&all)?;
        let next = match settings.rules.mode {
            Mode::Append => {
                self.remove_rows(&at, &surplus, &mut change).await?;
                surplus.start
            }
            Mode::Upsert => {
                settings.fence.report_surplus(at.partition, surplus).await?;
                at.identity.position(note)
            }
        };
        let position = position_note(&at.identity.topic_id, next);
        change.properties.insert(at.property.to_owned(), position);
        self.catalog.commit(change).await.map(|_| true)
    }

    /// Adds to `change` that the rows at `offsets` leave the table, and stores them beside it.
    async fn remove_rows(
        &mut self,
        at: &StoredPartition<'_>,
        offsets: &Range<i64>,
        change: &mut TableChange,
    ) -> Result<(), PipeError> {
        let table = Arc::clone(&change.base);
        let Some(projection) = RecordPositions::projection(table.schema()) else { return Ok(()) };
        self.load_deletes(&table).await?;
        let overlaps = |file: &&DataFile| {
            record_offsets(file).is_none_or(|it| {
                it.partition == at.partition.partition.get()
                    && it.first < offsets.end
                    && offsets.start < it.next
            })
        };

        let mut seen = BTreeSet::new();
        for file in table.data_files().filter(overlaps) {
            let (settings, store) = (&self.catalog.settings, &self.catalog.store);
            let parts = store.fetch(file, &projection).await?;
            let (deleted, index) = (self.index.deleted(file), at.partition.partition.get());
            let (projection, range) = (projection.clone(), offsets.clone());
            let search = move || {
                let mut found = Vec::new();
                let rows = record_rows(&parts, &projection, |row, (partition, offset, _)| {
                    let is_lost = partition == index
                        && range.contains(&offset)
                        && deleted.binary_search(&row).is_err();
                    found.extend(is_lost.then_some(offset));
                    is_lost
                });
                rows.map(|rows| (rows, found))
            };
            let (lost, found) = settings.compute(search).await??;
            if !found.into_iter().all(|offset| seen.insert(offset)) {
                self.catalog.store.discard(&change.added).await;
                return Err(PipeError::data(format!(
                    "{} has offsets {} to {} of {}, which a failover has lost, and rows of an earlier \
                     topic at the same offsets: delete the lost rows, and set the table property {} \
                     to `{}`",
                    table.location(),
                    offsets.start,
                    offsets.end - 1,
                    at.partition,
                    at.property,
                    position_note(&at.identity.topic_id, offsets.start)
                )));
            }
            if lost.is_empty() {
                continue;
            }

            let parts = store.fetch(file, &Projection::all(table.schema())).await?;
            let all = 0..u32::try_from(file.rows).unwrap_or(u32::MAX);
            let others: Vec<u32> = all.filter(|row| lost.binary_search(row).is_err()).collect();
            let (base, source) = (Arc::clone(&table), file.clone());
            let save = move || {
                let mut rewriter = FileRewriter::new(base.schema(), base.schema())?;
                rewriter.add(&source, &parts, &others)?;
                // A repeated attempt replaces this file.
                let name = source.path.trim_end_matches(".parquet").rsplit('/').next();
                let name = format!("{index}-{}", name.unwrap_or_default());
                rewriter.finish(&format!("{}/{LOST_DIRECTORY}", base.location()), &name)
            };
            store.put_all(settings.compute(save).await??, &mut Vec::new()).await?;
            self.rewrite_without(std::slice::from_ref(file), &lost, change).await??;
        }

        if !seen.is_empty() {
            tracing::warn!(
                table = table.location(),
                partition = %at.partition,
                rows = seen.len(),
                "moving the rows after the failover's cut to the table's directory {LOST_DIRECTORY}"
            );
        }
        let unused = self.index.unused_deletes(&table, &change.removed);
        change.removed.extend(unused);
        change.isolation = Isolation::NoNewDeletes;
        Ok(())
    }
}
