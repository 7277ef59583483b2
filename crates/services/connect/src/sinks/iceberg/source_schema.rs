//! Adds the columns of a captured table that have had no value, and creates the copy of an empty one.
//! Follows the migrations of that table: its retyped, dropped and renamed columns, and its new name.
//!
//! Their types are inferred from a sample row, so they are those that real rows would give them.

use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::{Column, declared_event_types};
use keld_pipes::{Item, TableState};
use keld_tables::{Layout, MigratedSource, Mode, Record, TableChange};
use keld_types::TopicName;
use serde_json::{Map, Value, json};

use super::catalog::Catalog;
use super::settings::Settings;
use super::writer::TableWriter;
use super::{BufferedTable, TableSink};
use crate::connector_traits::Batch;
use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::{CapturedTable, TableEnd};

/// A value of `column` as the events of `table` have it.
fn sample(table: &CapturedTable, column: &Column) -> Value {
    let kind = table.definition.as_ref().and_then(|it| it.kind(&column.name)).unwrap_or_default();
    let is_spatial = ["geom", "point", "linestring", "polygon"].iter().any(|it| kind.contains(it));
    match kind {
        "time" => json!(0),
        _ if is_spatial => json!({ "wkb": "", "srid": 0 }),
        _ => column.of.sample(),
    }
}

/// A change event with a value for each column of `source`.
fn sample_event(source: &CapturedTable) -> Record {
    let row: Map<String, Value> =
        source.columns.iter().map(|it| (it.name.clone(), sample(source, it))).collect();
    Record {
        value: Item::new(json!({ "op": "r", "after": row }), 0).bytes(),
        types: declared_event_types(&source.columns),
        ..Record::default()
    }
}

/// The columns of `source`, if a migration may have outdated those of its copy.
pub(super) fn migrated<'a>(
    settings: &Settings,
    source: &'a CapturedTable,
) -> Option<MigratedSource<'a>> {
    let is_copy = settings.rules.mode == Mode::Upsert && source.topic.has_same_columns;
    let is_migrated = !source.retyped_columns.is_empty()
        || !source.former_columns.is_empty()
        || !source.earlier.is_empty();
    (is_copy && is_migrated).then_some(MigratedSource {
        columns: &source.columns,
        retyped: &source.retyped_columns,
        former: &source.former_columns,
    })
}

/// The state of the copy of `topic` and its reason, if a column misrepresents the values of `source`.
pub(super) fn outdated_status(
    settings: &Settings,
    layout: &Layout,
    topic: &str,
    source: &CapturedTable,
) -> Option<(TableState, String)> {
    let migration = migrated(settings, source)?;
    for column in source.columns.iter().filter(|it| source.former_times.contains(&it.name)) {
        if let Some(names) = layout.settings_forcing_time(column) {
            let reason = format!(
                "column {} of {topic} has changed from a time to a number in the source: change \
                 {names}",
                column.name
            );
            return Some((TableState::Failed, reason));
        }
    }

    let name = layout.outdated_column(migration).filter(|_| !settings.has_transforms())?;
    let cause =
        format!("column {name} of the copy of {topic} has another type or spelling in the source");
    Some(match source.fits_snapshot() && layout.precedes_snapshot(source.snapshot) {
        true => (TableState::Copying, format!("{cause}, until the sink reaches its snapshot")),
        false => (TableState::Failed, format!("{cause}: run `keld pipe resync {topic}`")),
    })
}

impl BufferedTable {
    /// The [`outdated_status`] of the table.
    pub(super) async fn review_columns(
        &mut self,
        settings: &Settings,
        topic: &TopicName,
        source: &CapturedTable,
    ) -> Result<Option<(TableState, String)>, PipeError> {
        if migrated(settings, source).is_none() {
            return Ok(None);
        }

        // A table of another mode fails when it is written, without stopping the others.
        let table = self.writer.catalog.recent().await?;
        let Ok(layout) = Layout::new(&settings.rules, &table) else { return Ok(None) };
        Ok(outdated_status(settings, &layout, topic.as_str(), source))
    }

    /// Empties the copy of a renamed table once the pipe has written its rows under the new name.
    /// Each review calls it, because the last records of the old topic can arrive later.
    pub(super) async fn empty_if_renamed(
        &mut self,
        sources: &InputTables,
        source: &CapturedTable,
    ) -> Result<(), PipeError> {
        let catalog = &mut self.writer.catalog;
        let Some(topic) = successor(catalog, source).await? else { return Ok(()) };
        let table = catalog.recent().await?;
        if table.data_files().next().is_none() {
            return Ok(());
        }

        // The new table is missing until its first rows arrive.
        let is_read = sources.known(topic).is_some_and(|it| !it.captured.is_snapshot_open);
        if is_read
            && table.defect().is_none()
            && let Ok(mut new) = Catalog::open_to_read(&catalog.settings, topic).await
            && new.metadata().await.is_ok_and(|it| it.has_snapshot() && !it.is_same_table(&table))
        {
            let mut change = TableChange::new(&table)?;
            change.truncate();
            if !catalog.commit(change).await? {
                catalog.evict();
            }
        }
        Ok(())
    }
}

/// The topic that now has the rows of a copy, if its source table was renamed. `None` if the user
/// must decide, because the pipe does not read that topic or has not created the copy.
async fn successor<'a>(
    catalog: &mut Catalog,
    source: &'a CapturedTable,
) -> Result<Option<&'a str>, PipeError> {
    let Some(TableEnd::Renamed { topic }) = &source.end else { return Ok(None) };
    if catalog.settings.rules.mode == Mode::Append || !catalog.settings.pipe.consumes(topic) {
        return Ok(None);
    }
    let table = catalog.recent().await?;
    Ok((table.is_created_by_keld() || !table.has_snapshot()).then_some(topic.as_str()))
}

/// Renames and drops the columns that the source has lost.
async fn follow_lost_columns(writer: &mut TableWriter) -> Result<(), PipeError> {
    let recent = writer.catalog.recent().await?;
    if recent.defect().is_some() || writer.layout_of(&recent)?.without_lost_columns()?.is_none() {
        return Ok(());
    }

    let table = writer.catalog.current().await?;
    let layout = writer.layout_of(&table)?;
    let Some(schema) = layout.without_lost_columns()? else { return Ok(()) };
    if writer.catalog.commit(layout.change(schema)?).await? {
        return Ok(());
    }
    Err(PipeError::unavailable(format!(
        "another writer changed {} while its columns were renamed or dropped: retrying",
        table.location()
    )))
}

impl TableSink {
    /// Gives the table the columns that `batch` needs. Fails if one would misrepresent its values.
    pub(super) async fn follow_migrations(&mut self, batch: &Batch) -> Result<(), PipeError> {
        let topic = &batch.partition.topic;
        if self.settings.rules.mode == Mode::Append {
            return Ok(());
        }
        let Some(table) = self.tables.get_mut(topic) else { return Ok(()) };
        if self.sources.known(topic.as_str()).is_some_and(|it| !it.captured.lost_columns.is_empty())
        {
            follow_lost_columns(&mut table.writer).await?;
        }
        self.replace_outdated_columns(batch).await?;

        let Some((table, input)) =
            self.tables.get_mut(topic).zip(self.sources.known(topic.as_str()))
        else {
            return Ok(());
        };
        let status = table.review_columns(&self.settings, topic, &input.captured).await?;
        let Some((state, reason)) = status else { return Ok(()) };

        // Records from before the migration still fit. The runner skips those of a later snapshot.
        let snapshot = batch.items.last().map_or(0, |item| SnapshotMark::of(&item.headers).id);
        if state == TableState::Failed || table.writer.layout().await?.precedes_snapshot(snapshot) {
            return Err(PipeError::config(reason));
        }
        Ok(())
    }

    /// Replaces the outdated columns if `batch` begins a snapshot that has the source's newest ones.
    async fn replace_outdated_columns(&mut self, batch: &Batch) -> Result<(), PipeError> {
        let topic = &batch.partition.topic;
        let snapshot = batch.items.last().map_or(0, |item| SnapshotMark::of(&item.headers).id);
        if snapshot == 0 || self.settings.has_transforms() {
            return Ok(());
        }
        let Some(BufferedTable { writer, .. }) = self.tables.get_mut(topic) else { return Ok(()) };
        let layout = writer.layout().await?;
        if !layout.precedes_snapshot(snapshot) {
            return Ok(());
        }

        if self.sources.known(topic.as_str()).is_none_or(|it| it.captured.snapshot < snapshot) {
            self.sources.refresh_if_allowed(&self.client).await?;
        }
        let Some(input) = self.sources.known(topic.as_str()) else { return Ok(()) };
        let source = &input.captured;
        let Some(columns) = migrated(&self.settings, source) else { return Ok(()) };
        if source.snapshot != snapshot
            || !source.fits_snapshot()
            || layout.outdated_column(columns).is_none()
        {
            return Ok(());
        }

        // With `sink.transactions`, the new columns appear together with the rows of this unit.
        if self.is_ordered {
            writer.catalog.begin_staging().await?;
        }
        let layout = Layout::new(&self.settings.rules, &writer.catalog.current().await?)?;
        let event = sample_event(source);
        let context = writer.catalog.context();
        let Some(change) = layout.replace_outdated_columns(columns, snapshot, event, context)?
        else {
            return Ok(());
        };
        if writer.catalog.commit(change).await? {
            return Ok(());
        }
        Err(PipeError::unavailable(format!(
            "another writer changed the copy of {topic} while its columns were replaced: retrying"
        )))
    }

    /// Implements `Sink::follow_rename`. The node that writes the table empties it.
    pub(super) async fn follows_rename(&mut self, topic: &TopicName) -> Result<bool, PipeError> {
        let Some(input) = self.sources.known(topic.as_str()) else { return Ok(false) };
        let mut opened;
        let catalog = match self.tables.get_mut(topic) {
            Some(table) => &mut table.writer.catalog,
            None => {
                opened = Catalog::open_to_read(&self.settings, topic.as_str()).await?;
                &mut opened
            }
        };
        Ok(successor(catalog, &input.captured).await?.is_some())
    }

    /// Implements `Sink::follow_schema`.
    pub(super) async fn adopt_schema(
        &mut self,
        topic: &TopicName,
        source: &CapturedTable,
    ) -> Result<bool, PipeError> {
        let mut opened;
        let writer = match self.tables.get_mut(topic) {
            Some(table) => &mut table.writer,
            None if source.topic.is_unused => {
                opened = TableWriter::open(&self.settings, &self.sources, topic.as_str()).await?;
                &mut opened
            }
            None => return Ok(false),
        };
        // Records may have earlier types, so they create their table.
        if !source.topic.is_unused && !writer.catalog.recent().await?.has_snapshot() {
            return Ok(false);
        }

        // The review reports why the table cannot be written.
        if writer.check(0).await.is_err() {
            return Ok(false);
        }
        follow_lost_columns(writer).await?;

        let record = sample_event(source);
        let layout = Layout::new(&self.settings.rules, &writer.catalog.current().await?)?;
        match layout.with_columns_of(record) {
            Some(schema) => writer.catalog.commit(layout.change(schema)?).await,
            None => Ok(true),
        }
    }
}
