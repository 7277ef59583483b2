//! Turns the buffered rows of a topic into one commit of its table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use keld_env::Monotonic;
use keld_pipes::TableState;
use keld_tables::{
    ChangeSet, ColumnUnits, EncodedFile, Evolution, Layout, Mode, PendingRow, Row, RowIndex,
    StoredValues, Table, TableChange, write_data_files,
};
use keld_types::TopicPartition;

use super::catalog::{ATTEMPTS_MAX, Catalog};
use super::compaction::Compactor;
use super::directory_commit;
use super::obstacles::{Missing, TableCheck};
use super::settings::Settings;
use super::takeover::StoredPartition;
use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;
use crate::sink_positions::{PartitionIdentity, position_note};

/// The least time after which an idle table is loaded again, to notice a restore or a rollback.
const RELOAD_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The buffered rows of one partition.
pub(super) struct PartitionBuffer {
    pub(super) identity: PartitionIdentity,
    /// The name of the table property that stores the partition's next offset.
    property: String,
    pub(super) rows: Vec<Arc<Row>>,
    pub(super) bytes: usize,
    /// The offset that follows the partition's last buffered record.
    pub(super) next: i64,
    /// Whether a batch has arrived since the last commit, even one without rows.
    pub(super) is_dirty: bool,
    /// How many rows at the end of `rows` the next commit leaves out.
    pub(super) held: usize,
    /// The offset that the table is known to have stored for the partition.
    pub(super) stored: i64,
    /// Whether the table has gone back to `next`, and the consumer has not yet.
    pub(super) must_rewind: bool,
    /// Whether the rows are redriven, so that `stored` is already past them.
    pub(super) is_redrive: bool,
}

impl PartitionBuffer {
    /// Returns the partition's next offset to write, as the Iceberg table's properties store it.
    /// Returns 0 if they store none, or if the offset belongs to a deleted topic of the same name.
    fn committed(&self, table: &Table) -> i64 {
        self.identity.position(table.property(&self.property).unwrap_or_default())
    }

    fn at<'a>(&'a self, partition: &'a TopicPartition) -> StoredPartition<'a> {
        StoredPartition { partition, identity: &self.identity, property: &self.property }
    }

    /// Starts again at the table's offset if the table has lost records that it had.
    fn detect_restore(&mut self, table: &Table, mode: Mode) {
        let committed = self.committed(table);
        // A new append-only table continues where the previous one ended.
        let position = table.property(&self.property).unwrap_or_default();
        let is_new = mode == Mode::Append
            && committed == 0
            && !position.starts_with(&self.identity.topic_id)
            && !table.is_rolled_back();
        if committed < self.stored && !is_new {
            self.rewind(committed);
        }
        self.stored = committed;
    }

    /// Discards the rows, so that the records from `offset` on are delivered again.
    fn rewind(&mut self, offset: i64) {
        self.rows.clear();
        (self.bytes, self.held, self.is_dirty) = (0, 0, false);
        (self.next, self.must_rewind) = (offset, true);
    }

    /// The rows that the next commit writes.
    fn ready(&self) -> &[Arc<Row>] {
        &self.rows[..self.rows.len() - self.held]
    }

    /// The first row that the next commit leaves out.
    pub(super) fn first_held(&self) -> Option<&Row> {
        self.rows.get(self.ready().len()).map(Arc::as_ref)
    }

    /// The offset up to which the next commit covers the partition.
    pub(super) fn ready_end(&self) -> i64 {
        self.first_held().map_or(self.next, Row::offset)
    }

    /// Drops the rows that a commit has written.
    pub(super) fn drop_ready(&mut self) {
        self.rows = self.rows.split_off(self.ready().len());
        self.bytes = self.rows.iter().map(|row| row.bytes()).sum();
        self.is_dirty = !self.rows.is_empty();
    }
}

/// Gives up the buffered rows. They are checked against the table again when they are delivered,
/// which redriven rows would not be.
fn give_up(buffers: &mut BTreeMap<TopicPartition, PartitionBuffer>) -> Result<(), PipeError> {
    if buffers.values().any(|buffer| buffer.is_redrive) {
        return Err(PipeError::data(
            "the table lacks an earlier row or has another unit than the redriven records need",
        ));
    }
    for buffer in buffers.values_mut() {
        if let Some(first) = buffer.rows.first() {
            buffer.rewind(first.offset());
        }
    }
    Ok(())
}

/// Commits the buffered records of one topic to its Iceberg table.
pub(super) struct TableWriter {
    settings: Arc<Settings>,
    pub(super) catalog: Catalog,
    index: RowIndex,
    topic: String,
    sources: Arc<InputTables>,
    /// The units that the buffered rows give to columns.
    pub(super) units: ColumnUnits,
    /// Whether the changes of the topic arrive in the order in which the source made them.
    pub(super) has_total_order: bool,
    missing: Option<(Missing, i64)>,
    /// When the table was last compared with the buffers' offsets.
    checked_at: Monotonic,
}

/// The rows that one Iceberg commit writes: plain rows in append mode, or the net changes in upsert
/// mode.
enum PendingRows {
    Append(Vec<PendingRow>),
    Upsert(Box<ChangeSet>),
}

impl TableWriter {
    pub(super) async fn open(
        settings: &Arc<Settings>,
        sources: &Arc<InputTables>,
        topic: &str,
    ) -> Result<Self, PipeError> {
        let catalog = Catalog::open(settings, topic, true).await?;
        directory_commit::remove_unwanted_latest_file(&catalog.store).await?;
        let mut writer = Self {
            settings: Arc::clone(settings),
            catalog,
            index: RowIndex::default(),
            topic: topic.to_owned(),
            sources: Arc::clone(sources),
            units: ColumnUnits::default(),
            has_total_order: false,
            missing: None,
            checked_at: settings.env.clock.monotonic(),
        };
        // Report a table that the pipe cannot write before the first record arrives.
        for column in writer.layout().await?.ignored_declarations() {
            tracing::warn!(
                table = writer.catalog.store.location,
                column,
                "ignoring sink.column, because the column already has another type: write to a new table"
            );
        }
        TableChange::new(&writer.catalog.recent().await?)?;
        Ok(writer)
    }

    /// Checks whether the table was restored or rolled back. Returns why it cannot be written.
    pub(super) async fn review(
        &mut self,
        buffers: &mut BTreeMap<TopicPartition, PartitionBuffer>,
    ) -> Result<Option<(TableState, String)>, PipeError> {
        let now = self.settings.env.clock.monotonic();
        if now >= self.checked_at + self.settings.interval.max(RELOAD_INTERVAL_MIN) {
            let table = self.catalog.current().await?;
            self.checked_at = now;
            for buffer in buffers.values_mut() {
                buffer.detect_restore(&table, self.settings.rules.mode);
            }
        }

        let table = self.catalog.recent().await?;
        Ok(self.table_check().obstacle(&table, 0))
    }

    fn table_check(&self) -> TableCheck<'_> {
        let Self { settings, sources, topic, missing, .. } = self;
        TableCheck { settings, sources, topic, missing: *missing }
    }

    /// Fails if the table must not get records that belong to or follow the source's `snapshot`.
    pub(super) async fn check(&mut self, snapshot: i64) -> Result<(), PipeError> {
        let table = self.catalog.recent().await?;
        if self.table_check().admit(&table, snapshot).is_ok() {
            return Ok(());
        }
        // The user may have corrected the table.
        let table = self.catalog.current().await?;
        self.table_check().admit(&table, snapshot)
    }

    pub(super) fn evict(&mut self) {
        self.catalog.evict();
    }

    /// Returns the mapping of record fields to the Iceberg table's columns, which is used to check
    /// whether the table can store a record. It may be based on a stale version of the table.
    pub(super) async fn layout(&mut self) -> Result<Layout, PipeError> {
        let table = self.catalog.recent().await?;
        let mut layout = self.layout_of(&table)?;
        // The next commit finds a conflict too, and gives up the rows.
        let _ = layout.add_units(&self.units);
        Ok(layout)
    }

    /// The mapping for a version of the table, without the units of the buffered rows.
    pub(super) fn layout_of(&self, table: &Arc<Table>) -> Result<Layout, PipeError> {
        let mut layout = Layout::new(&self.settings.rules, table)?;
        // A transform may write a field under a name that the source has lost.
        if self.settings.rules.mode == Mode::Upsert
            && !self.settings.has_transforms()
            && let Some(input) = self.sources.known(&self.topic)
            && input.captured.topic.has_same_columns
        {
            layout.set_lost_columns(input.captured.lost_columns.clone());
        }
        Ok(layout)
    }

    /// The property that reserves `table` for the topic, unless it has that or needs none.
    fn claim(&self, table: &Table) -> Option<(String, String)> {
        let (name, topic) = self.settings.topic_property(&self.topic);
        let is_due = self.settings.catalog.is_some() && table.property(&name) != Some(&topic);
        is_due.then_some((name, topic))
    }

    pub(super) async fn new_buffer(
        &mut self,
        partition: &TopicPartition,
        identity: PartitionIdentity,
        note: &str,
    ) -> Result<PartitionBuffer, PipeError> {
        let property = format!("{}{}", self.settings.offset_prefix, partition.partition);
        let mut buffer = PartitionBuffer {
            stored: identity.position(note),
            identity,
            property,
            rows: Vec::new(),
            bytes: 0,
            next: 0,
            is_dirty: false,
            held: 0,
            must_rewind: false,
            is_redrive: false,
        };
        // A stale offset is too low at worst, and `flush` skips rows that the table has.
        let mut table = self.catalog.recent().await?;
        if buffer.committed(&table) < buffer.stored {
            table = self.catalog.current().await?;
        }
        for _ in 0..ATTEMPTS_MAX {
            if !Box::pin(self.compactor().take_over(&table, buffer.at(partition))).await? {
                break;
            }
            table = self.catalog.current().await?;
        }
        buffer.next = buffer.committed(&table);
        buffer.detect_restore(&table, self.settings.rules.mode);

        // A table of release 0.5 does not name its topic, and a namesake could take it while it is idle.
        if buffer.stored > 0
            && self.table_check().admit(&table, 0).is_ok()
            && let Some(claim) = self.claim(&table)
        {
            let mut change = TableChange::new(&table)?;
            change.properties.extend([claim]);
            self.catalog.commit(change).await?;
        }
        Ok(buffer)
    }

    pub(super) fn compactor(&mut self) -> Compactor<'_> {
        Compactor { catalog: &mut self.catalog, index: &mut self.index }
    }

    /// Merges the small Iceberg data files that hold the records of these Kafka partitions.
    pub(super) async fn compact(&mut self, partitions: &[i32]) -> Result<(), PipeError> {
        self.compactor().compact(partitions).await
    }

    /// Commits the buffered rows that the table does not have yet. If the table would be wrong with
    /// them, it rewinds their buffers instead, and [`Self::check`] then has the reason.
    pub(super) async fn flush(
        &mut self,
        buffers: &mut BTreeMap<TopicPartition, PartitionBuffer>,
    ) -> Result<(), PipeError> {
        for _ in 0..ATTEMPTS_MAX {
            if self.try_flush(buffers).await? {
                return Ok(());
            }
        }
        Err(PipeError::unavailable(format!(
            "commits to {} keep conflicting with other writers",
            self.catalog.store.location
        )))
    }

    /// Makes one attempt to commit the buffered rows to the table. Returns false if a concurrent
    /// commit made the written files outdated, so that the caller must try again.
    async fn try_flush(
        &mut self,
        buffers: &mut BTreeMap<TopicPartition, PartitionBuffer>,
    ) -> Result<bool, PipeError> {
        let table = self.catalog.current().await?;
        self.checked_at = self.settings.env.clock.monotonic();
        // A predecessor may have written the first rows since the partitions were assigned.
        for (partition, buffer) in buffers.iter().filter(|_| self.settings.fence.term.number > 0) {
            let mut compactor = Compactor { catalog: &mut self.catalog, index: &mut self.index };
            if Box::pin(compactor.take_over(&table, buffer.at(partition))).await? {
                return Ok(false);
            }
        }

        let (mut partitions, mut offsets) = (Vec::new(), BTreeMap::new());
        for buffer in buffers.values_mut() {
            buffer.detect_restore(&table, self.settings.rules.mode);
            let rows = buffer.ready();
            let rows = &rows
                [rows.partition_point(|row| row.offset() < buffer.stored && !buffer.is_redrive)..];
            if !rows.is_empty() {
                partitions.push(rows.to_vec());
                let position = position_note(&buffer.identity.topic_id, buffer.ready_end());
                offsets.insert(buffer.property.clone(), position);
            }
        }
        if partitions.is_empty() {
            // The writer that committed these rows may have stopped before it updated the hint.
            return self.catalog.update_hint().await.map(|()| true);
        }
        let mut layout = self.layout_of(&table)?;
        let has_same_units = layout.add_units(&self.units);
        let mode = self.settings.rules.mode;
        let base = Arc::clone(&table);
        let evolve = move || match mode {
            Mode::Append => {
                let rows: Vec<PendingRow> =
                    partitions.into_iter().flatten().map(Into::into).collect();
                (layout.evolve(&rows), PendingRows::Append(rows), layout)
            }
            Mode::Upsert => {
                let set = Box::new(ChangeSet::new(&base, &partitions));
                (layout.evolve(set.rows()), PendingRows::Upsert(set), layout)
            }
        };
        let (evolution, rows, layout) = self.settings.compute(evolve).await?;
        let snapshot = if let PendingRows::Upsert(set) = &rows { set.snapshot_id() } else { 0 };
        if !has_same_units || self.table_check().admit(&table, snapshot).is_err() {
            self.units = ColumnUnits::default();
            give_up(buffers)?;
            return Ok(true);
        }

        let mut change = match evolution {
            Evolution::Extended(schema) => layout.change(schema)?,
            Evolution::Replaced(schema) => {
                return self
                    .compactor()
                    .replace_columns(layout.change(schema)?)
                    .await
                    .map(|()| false);
            }
        };
        change.properties.extend(offsets.clone().into_iter().chain(self.claim(&table)));
        change.properties.extend(self.settings.term_claim(&table));
        let token = self.settings.token();
        let (rows, encoded) = match rows {
            PendingRows::Upsert(set) => {
                let (set, encoded) = self.search_and_encode(set, &layout, &change, &token).await?;
                (PendingRows::Upsert(set), encoded)
            }
            rows @ PendingRows::Append(_) => (rows, None),
        };
        if let PendingRows::Upsert(set) = &rows
            && let Some(missing) = self.missing_from(set)
        {
            self.missing = Some((missing, snapshot));
            give_up(buffers)?;
            return Ok(true);
        }

        let index = self.index.clone();
        let encode = move || {
            let files = match rows {
                PendingRows::Append(rows) => {
                    write_data_files(&layout, &change, &rows, &StoredValues::default(), &token)?
                }
                PendingRows::Upsert(set) => {
                    let mut files = match encoded {
                        Some(files) => files,
                        None => {
                            write_data_files(&layout, &change, set.rows(), set.stored(), &token)?
                        }
                    };
                    files.extend(set.finish(&mut change, &index, &token)?);
                    files
                }
            };
            Ok::<_, PipeError>((change, files))
        };
        let (mut change, files) = self.settings.compute(encode).await??;
        self.catalog.store.put_all(files, &mut change.added).await?;
        if !self.catalog.commit(change).await? {
            return Ok(false);
        }

        self.units = ColumnUnits::default();
        for buffer in buffers.values_mut().filter(|it| offsets.contains_key(&it.property)) {
            buffer.stored = buffer.ready_end();
        }
        Ok(true)
    }

    /// The part of `set` that the search has not found, unless the table is right without it.
    fn missing_from(&self, set: &ChangeSet) -> Option<Missing> {
        if set.lacks_values() && !self.table_check().accepts_missing_values() {
            return Some(Missing::Value);
        }

        // A filter or a skipped snapshot leaves rows out. Another transform may hide an old row.
        let steps = &self.settings.pipe.steps;
        let source = self.sources.known(&self.topic);
        let is_partial =
            !steps.is_empty() || source.is_some_and(|it| it.captured.topic.lacks_snapshot);
        let is_left_out =
            is_partial && self.has_total_order && !steps.iter().any(|it| it.changes_value());
        (set.lacks_old_rows() && !is_left_out).then_some(Missing::OldRow)
    }

    /// Runs [`Self::search`], and meanwhile encodes the data files unless they need its result.
    async fn search_and_encode(
        &mut self,
        mut set: Box<ChangeSet>,
        layout: &Layout,
        change: &TableChange,
        token: &str,
    ) -> Result<(Box<ChangeSet>, Option<Vec<EncodedFile>>), PipeError> {
        if set.has_keyless_changes() {
            let layout = layout.clone();
            let schema = change.schema.clone();
            let match_rows = move || {
                set.match_old_rows(&layout, &schema);
                set
            };
            set = self.settings.compute(match_rows).await?;
        }
        let Some(rows) = set.independent_rows() else {
            return Ok((self.search(set, change).await?, None));
        };
        let encode = {
            let layout = layout.clone();
            let change = change.clone();
            let token = token.to_owned();
            move || write_data_files(&layout, &change, &rows, &StoredValues::default(), &token)
        };

        let settings = Arc::clone(&self.settings);
        let both = Box::pin(join(settings.compute(encode), self.search(set, change)));
        let (files, set) = both.await;
        Ok((set?, Some(files??)))
    }

    /// Searches the table's data files for the rows that the change set `set` replaces, and for the
    /// unchanged TOAST values that its new rows take from them.
    async fn search(
        &mut self,
        mut set: Box<ChangeSet>,
        change: &TableChange,
    ) -> Result<Box<ChangeSet>, PipeError> {
        let hash = move || {
            set.hash_keys();
            set
        };
        let mut set = self.settings.compute(hash).await?;

        self.compactor().load_deletes(&change.base).await?;
        let files: Vec<_> = change.base.data_files().cloned().collect();
        for file in files {
            let keys = self.compactor().load_keys(&file, &change.schema).await?;
            let (settings, store) = (&self.settings, &self.catalog.store);
            if let Some(projection) = set.search(&file, &keys, &self.index, &change.schema) {
                let (parts, deleted) =
                    (store.fetch(&file, &projection).await?, self.index.deleted(&file));
                let read = move || set.read(&file, &parts, &projection, &deleted).map(|()| set);
                set = settings.compute(read).await??;
            }
        }
        Ok(set)
    }
}
