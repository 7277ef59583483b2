//! Claims a table after a failover, and removes the rows of the records that it has lost
//! (`docs/design/failover.md#terms`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use keld_tables::{
    DataFile, Defect, FileRewriter, Isolation, ManifestScope, Mode, OffsetRange, Projection, Table,
    TableChange, row_offsets,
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
        self.load_deletes(&table).await?;
        let overlaps = |file: &&DataFile| {
            OffsetRange::of_path(&file.path).is_none_or(|it| {
                it.partition == at.partition.partition.get()
                    && it.first < offsets.end
                    && offsets.start < it.next
            })
        };

        let mut seen = BTreeSet::new();
        for file in table.data_files().filter(overlaps) {
            let (settings, store) = (&self.catalog.settings, &self.catalog.store);
            let parts = store.fetch(file, &Projection::all(table.schema())).await?;
            let deleted = self.index.deleted(file);
            let (base, index) = (Arc::clone(&table), at.partition.partition.get());
            let read = move || row_offsets(&parts, base.schema(), index).map(|it| (it, parts));
            let (mut rows, parts) = settings.compute(read).await??;
            rows.retain(|(row, it)| offsets.contains(it) && deleted.binary_search(row).is_err());
            if !rows.iter().all(|(_, offset)| seen.insert(*offset)) {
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
            if rows.is_empty() {
                continue;
            }

            let lost: Vec<u32> = rows.into_iter().map(|(row, _)| row).collect();
            let (base, source, token) = (Arc::clone(&table), file.clone(), settings.token());
            let split = move || {
                let without = |skipped: Vec<u32>, location: &str, token: &str| {
                    let mut rewriter = FileRewriter::new(base.schema(), base.schema())?;
                    rewriter.add(&source, &parts, &skipped)?;
                    rewriter.finish(location, token)
                };
                let all = 0..u32::try_from(source.rows).unwrap_or(u32::MAX);
                let others = all.filter(|row| lost.binary_search(row).is_err()).collect();
                // A repeated attempt replaces this file.
                let name = source.path.trim_end_matches(".parquet").rsplit('/').next();
                let name = format!("{index}-{}", name.unwrap_or_default());
                let saved =
                    without(others, &format!("{}/{LOST_DIRECTORY}", base.location()), &name)?;
                let mut skipped = [lost, deleted].concat();
                skipped.sort_unstable();
                Ok::<_, PipeError>((saved, without(skipped, base.location(), &token)?))
            };
            let (saved, kept) = settings.compute(split).await??;
            store.put_all(saved, &mut Vec::new()).await?;
            store.put_all(kept, &mut change.added).await?;
            change.removed.insert(file.path.clone());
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
