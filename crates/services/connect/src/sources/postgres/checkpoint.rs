//! The durable state of a `postgres` source, kept in the positions topic.

use std::collections::{BTreeMap, BTreeSet};

use keld_pipes::Item;
use keld_pipes::change_event::{SNAPSHOT, SNAPSHOT_CONTINUES};
use keld_pipes::commit_order::{COUNTER_KEY, OrderCounter};
use keld_pipes::exclusions::Exclusions;
use keld_pipes::postgres::{
    Column, SnapshotCursor, Table, TableShape, UnreadRows, WalBatch, WalPosition,
};
use keld_pipes::source_lag::SourceLag;
use ring::digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::unpublished_changes::UnpublishedChanges;
use crate::connector_traits::SourceContext;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::{self, CapturedTable, KEY_PREFIX, ResyncResponse, TableEnd};
use crate::postgres::snapshot_offsets;
use crate::source_offsets::{Position, PositionScope, Positions, to_value};
use crate::sources::missing_rows::RowSweep;
use crate::sources::stopped_tables;

/// The key under which the source stores its [`WalPosition`] in the positions topic.
const POSITION_KEY: &str = "place";

/// The key under which the `postgres` source stores its replication slot, its server and the tables
/// that still need a snapshot. The WAL position has a separate key. Earlier Keld releases did not
/// write this one.
const SOURCE_KEY: &str = "source";

/// The prefix of the keys under which the source stores each table's [`TableShape`], by its name.
const SHAPE_PREFIX: &str = "shape/";

/// The replication slot, server and pending snapshots of the `postgres` source, as stored under
/// [`SOURCE_KEY`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SourceRecord {
    pub(super) slot: Option<String>,
    pub(super) server: Option<String>,
    timeline: Option<u32>,
    pub(super) publications: Vec<String>,
    split: u64,
    pub(super) pending: BTreeSet<u32>,
    migrated: BTreeSet<u32>,
    /// Always true. Only a node of release 0.5 reads it, as the default of `source.snapshot.migrations`.
    rereads: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cursors: Vec<(u32, SnapshotCursor)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    new_columns: Vec<NewColumns>,
    #[serde(skip_serializing_if = "Exclusions::is_empty")]
    exclusions: Exclusions,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    change_counts: BTreeMap<u32, String>,
    /// A warning that the next run of the pipe shows.
    #[serde(skip_serializing_if = "Option::is_none")]
    reset_warning: Option<String>,
}

/// The columns that a migration has added to a table or widened.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct NewColumns {
    /// The table as `SCHEMA.TABLE`.
    pub(super) table: String,
    pub(super) columns: Vec<Column>,
    /// The stream may have rows with the earlier columns up to this LSN.
    pub(super) lsn: u64,
    /// The table's OID, if the table itself is new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) created: Option<u32>,
}

/// The state that a `postgres` source has stored in `__keld_pipe_positions`: its WAL position and
/// the record of its replication slot.
pub(super) struct StoredState {
    pub(super) position: Option<WalPosition>,
    pub(super) source: SourceRecord,
}

impl StoredState {
    pub(super) fn parse(stored: &BTreeMap<String, Value>) -> Result<Self, PipeError> {
        let corrupt =
            |error| PipeError::data(format!("the pipe's stored position is invalid: {error}"));
        let position = stored.get(POSITION_KEY).map(WalPosition::deserialize);
        let source = stored.get(SOURCE_KEY).map(SourceRecord::deserialize);
        Ok(Self {
            position: position.transpose().map_err(corrupt)?,
            source: source.transpose().map_err(corrupt)?.unwrap_or_default(),
        })
    }
}

/// The exclusions among the `stored` positions of a `postgres` source.
pub(crate) fn stored_exclusions(stored: &BTreeMap<String, Value>) -> Option<Exclusions> {
    Some(SourceRecord::deserialize(stored.get(SOURCE_KEY)?).ok()?.exclusions)
}

/// A replication slot that the pipe has created or is about to create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SlotClaim {
    pub(super) name: String,
    /// The server's system identifier and the database, as `SYSTEM/DATABASE`.
    pub(super) server: String,
    /// The server's timeline when the pipe last started. Earlier releases did not store it.
    pub(super) timeline: Option<u32>,
    /// The publications that the pipe created for the slot.
    pub(super) publications: Vec<String>,
}

/// The durable state of the `postgres` source, and the transactional producer that stores it
/// atomically with the change records.
pub(super) struct Checkpoint<'a> {
    pub(super) ctx: &'a SourceContext,
    pub(super) positions: Positions,
    pub(super) exclusions: Exclusions,
    /// The exclusions of the previous run, until snapshots have been requested for the differences.
    pub(super) earlier_exclusions: Option<Exclusions>,
    pub(super) unpublished: UnpublishedChanges,
    /// The OIDs of the types named `citext`, once they have been read.
    pub(super) citext_types: Option<Vec<u32>>,
    pub(super) lag: SourceLag<u64>,
    /// How far the WAL has been written to topics. `None` until the initial snapshot has begun.
    pub(super) position: Option<WalPosition>,
    pub(super) claim: Option<SlotClaim>,
    /// The LSN from which the pipe's second, insert-only PostgreSQL publication is known to exist.
    /// `pgoutput` fails if it is asked for that publication while decoding a transaction that
    /// committed before the publication was created.
    pub(super) split_lsn: u64,
    /// OIDs of tables that still need a snapshot.
    pub(super) pending: BTreeSet<u32>,
    /// Those of the `pending` tables that need the snapshot only because of a migration or a resync.
    pub(super) migrated: BTreeSet<u32>,
    /// How far the snapshot has read those of the `pending` tables that it reads in parts.
    pub(super) cursors: BTreeMap<u32, SnapshotCursor>,
    /// The tables whose keys the server failed to compare, so that this run reads them whole.
    pub(super) whole_tables: BTreeSet<u32>,
    /// The OIDs of the published tables.
    pub(super) published: BTreeSet<u32>,
    /// Numbers the records if the pipe has `source.transactions=true`.
    order: Option<OrderCounter>,
    /// The shape of each table at the last check for migrations, by its quoted name.
    pub(super) shapes: BTreeMap<String, TableShape>,
    /// The columns of `shapes` that `tables` are still to get. No later check would find them again.
    pub(super) new_columns: Vec<NewColumns>,
    /// How many times tables have been added to `pending`, the set that needs a snapshot. A
    /// PostgreSQL snapshot is discarded if this count has changed since it was exported.
    pub(super) snapshot_requests: u64,
    /// Why the last table snapshot could not start, worded to end a warning message. Empty if it
    /// started.
    pub(super) snapshot_error: String,
    /// How many rows of snapshots this run of the pipe has written.
    pub(super) snapshot_rows: u64,
    /// Why the stored WAL position was discarded, if it was. The pipe's status shows it as a
    /// warning.
    pub(super) reset_warning: Option<String>,
    /// A warning for the pipe's status while the replication stream is silent.
    pub(super) stall_warning: Option<String>,
    /// The stored name and columns of each captured PostgreSQL table, by topic.
    pub(super) tables: BTreeMap<String, CapturedTable>,
    /// Updates to `tables`, `shapes` and `order` that are not stored yet. They are part of the next
    /// transaction.
    pub(super) unsaved: Vec<Position>,
}

/// Turns a table's name in SQL into `SCHEMA.TABLE`.
pub(super) fn unquoted(name: &str) -> String {
    name.split("\"\"").map(|part| part.replace('"', "")).collect::<Vec<_>>().join("\"")
}

impl<'a> Checkpoint<'a> {
    /// Fences the transactional producer of the pipe's previous instance, and reads the stored
    /// state of the `postgres` source.
    pub(super) async fn load(ctx: &'a SourceContext) -> Result<Self, PipeError> {
        let (positions, stored) = Positions::begin(ctx, PositionScope::Cluster).await?;
        let StoredState { position, source } = StoredState::parse(&stored)?;
        let (timeline, publications) = (source.timeline, source.publications);
        let claim = |(name, server)| SlotClaim { name, server, timeline, publications };
        let table = |(key, table): (&String, &Value)| {
            let topic = key.strip_prefix(KEY_PREFIX)?.to_owned();
            Some((topic, CapturedTable::deserialize(table).ok()?))
        };
        let shape = |(key, shape): (&String, &Value)| {
            Some((key.strip_prefix(SHAPE_PREFIX)?.to_owned(), TableShape::deserialize(shape).ok()?))
        };
        let counter = stored.get(COUNTER_KEY).and_then(|it| OrderCounter::deserialize(it).ok());
        let order = counter.unwrap_or_else(|| OrderCounter::new(ctx.worker.env.clock.wall_ms()));
        let order = ctx.options.is("transactions").then_some(order);
        let changed =
            (order != counter).then(|| (COUNTER_KEY.to_owned(), order.as_ref().map(to_value)));
        let mut exclusions = Exclusions::new(&ctx.options);
        exclusions.inherit(&source.exclusions);

        Ok(Self {
            ctx,
            positions,
            position,
            claim: source.slot.zip(source.server).map(claim),
            split_lsn: source.split,
            exclusions,
            earlier_exclusions: Some(source.exclusions),
            unpublished: UnpublishedChanges::new(source.change_counts),
            citext_types: None,
            lag: SourceLag::new(0),
            pending: source.pending,
            migrated: source.migrated,
            cursors: source.cursors.into_iter().collect(),
            whole_tables: BTreeSet::new(),
            published: BTreeSet::new(),
            order,
            shapes: stored.iter().filter_map(shape).collect(),
            new_columns: source.new_columns,
            snapshot_requests: 0,
            snapshot_error: String::new(),
            snapshot_rows: 0,
            reset_warning: source.reset_warning,
            stall_warning: None,
            tables: stored.iter().filter_map(table).collect(),
            unsaved: Vec::from_iter(changed),
        })
    }

    /// Queues the name and columns of `table` to be stored with the next change records.
    ///
    /// If another table already uses the same topic, appends a hash of the table's name to
    /// `table.topic`. Such collisions happen between non-ASCII names of equal length, and between
    /// `a_b.c` and `a.b_c`.
    ///
    /// Returns whether copies may have earlier rows, from this topic or that of a former name.
    pub(super) fn describe_table(&mut self, table: &mut Table) -> bool {
        let qualified = format!("{}.{}", table.schema, table.name);
        if self.exclusions.has_table(&qualified) {
            table.topic.clear();
            return false;
        }
        let mut columns = table.columns.clone();
        let excluded = columns
            .extract_if(.., |it| !it.is_key && self.exclusions.has_column(&qualified, &it.name));
        table.excluded = excluded.map(|column| column.name).collect();

        let name = Some((table.schema.clone(), table.name.clone()));
        if captured_tables::is_taken(&self.tables, &table.topic, |it| Some(it) == name.as_ref()) {
            let hash = digest::digest(&digest::SHA256, to_value(&name).to_string().as_bytes());
            let hash = hex::encode(&hash.as_ref()[..4]);
            // A topic name has at most 249 characters.
            table.topic = format!("{:.240}-{hash}", table.topic);
            tracing::info!(
                pipe = self.ctx.pipe.name,
                "table {}.{} uses topic {}, because another table has its usual topic",
                table.schema,
                table.name,
                table.topic
            );
        }
        let topic = &table.topic;
        let known = self.tables.get(topic);
        if known.is_some_and(|it| it.name == name && it.columns == columns) {
            return true;
        }

        let end = Some(TableEnd::Renamed { topic: topic.clone() });
        let is_known = known.is_some() || self.tables.values().any(|it| it.end == end);
        let name = (table.schema.clone(), table.name.clone());
        let now_ms = self.ctx.worker.env.clock.wall_ms();
        let captured = CapturedTable::new(name, columns, now_ms, known);
        self.store_table(topic, captured);
        self.note_lost_columns(topic);
        is_known
    }

    /// Begins a snapshot that replaces the earlier records of `topic`.
    pub(super) fn begin_repeated_snapshot(&mut self, topic: &str) {
        self.positions.defects.clear(topic);
        if let Some(mut table) = self.tables.remove(topic) {
            table.begin_repeated_snapshot(self.ctx.worker.env.clock.wall_ms());
            self.store_table(topic, table);
        }
    }

    /// The topic of each table that the pipe has ever captured, by its schema and name.
    pub(super) fn topics(&self) -> BTreeMap<(String, String), String> {
        self.tables
            .iter()
            .filter_map(|(topic, it)| Some((it.name.clone()?, topic.clone())))
            .collect()
    }

    /// Keeps `reason` in the status until the table of `topic` is read again.
    pub(super) fn add_defect(&mut self, topic: &str, reason: String) {
        self.positions.defects.add(topic, reason);
    }

    /// The reasons that [`Self::add_defect`] has kept for the tables that are still captured.
    pub(super) fn defects(&self) -> Vec<String> {
        let is_captured =
            |topic: &str| self.tables.get(topic).is_some_and(|it| !it.topic.is_abandoned);
        self.positions.defects.warnings(is_captured)
    }

    /// Whether a repeated snapshot of `topic` has begun and not ended.
    pub(super) fn is_snapshot_open(&self, topic: &str) -> bool {
        self.tables.get(topic).is_some_and(|table| table.is_snapshot_open)
    }

    /// Deletes the rows that a repeated snapshot lacks, and writes its last record, which tells sinks
    /// that it is complete.
    pub(super) async fn end_repeated_snapshot(&mut self, last: Item) -> Result<(), PipeError> {
        let mut swept = None;
        if let Some(mut sweep) = RowSweep::new(self.ctx, &self.tables, &last) {
            while let Some(deletes) = sweep.next(&mut self.positions.defects).await? {
                let boundary = Some(deletes.len());
                Box::pin(self.commit(deletes, boundary)).await?;
            }
            swept = sweep.start;
        }

        if let Some(mut table) = self.tables.remove(&last.topic) {
            table.topic.swept = swept;
            self.store_table(&last.topic, CapturedTable { is_snapshot_open: false, ..table });
        }
        self.write(vec![last]).await
    }

    /// The schema and name of the table of `topic`, unless the resync request `id` has a response.
    pub(super) fn table_to_resync(&self, topic: &str, id: i64) -> Option<(String, String)> {
        let table = self.tables.get(topic)?;
        table.name.clone().filter(|_| table.resync.is_none_or(|response| response.id < id))
    }

    /// Responds to the resync request `id`. `oid` is `None` if the table is no longer captured.
    pub(super) async fn respond_to_resync(
        &mut self,
        topic: &str,
        id: i64,
        oid: Option<u32>,
    ) -> Result<(), PipeError> {
        if let Some(table) = self.tables.remove(topic) {
            let resync =
                Some(ResyncResponse { id, is_accepted: oid.is_some(), after: table.snapshot });
            self.store_table(topic, CapturedTable { resync, ..table });
        }
        if let Some(oid) = oid {
            self.request_migration_snapshot(oid);
        }
        self.save().await
    }

    pub(super) fn store_table(&mut self, topic: &str, mut table: CapturedTable) {
        table.citext = self.citext_of(&table);
        self.unsaved.push(table.position(topic));
        self.tables.insert(topic.to_owned(), table);
    }

    pub(super) fn store_shape(&mut self, name: String, shape: TableShape) {
        self.unsaved.push((format!("{SHAPE_PREFIX}{name}"), Some(to_value(&shape))));
        self.shapes.insert(name, shape);
    }

    /// Adds the header [`SNAPSHOT`] to the records of the tables that have been read again.
    fn with_snapshot_ids(&self, mut items: Vec<Item>) -> Vec<Item> {
        for item in &mut items {
            if let Some(table) = self.tables.get(&item.topic).filter(|table| table.snapshot > 0) {
                item.headers.push((SNAPSHOT.into(), Some(table.snapshot.to_string().into())));
                if table.is_snapshot_open {
                    item.headers.push((SNAPSHOT_CONTINUES.into(), Some("true".into())));
                }
            }
        }
        items
    }

    /// Writes `items` and the unsaved entries in one Kafka transaction. `boundary` is that of a
    /// [`WalBatch`].
    async fn commit(&mut self, items: Vec<Item>, boundary: Option<usize>) -> Result<(), PipeError> {
        let mut items = self.with_snapshot_ids(items);
        captured_tables::note_columns(&self.ctx.pipe, &self.tables, &mut items)?;
        if let Some(counter) = &mut self.order {
            counter.number(&mut items, boundary);
            self.unsaved.push((COUNTER_KEY.to_owned(), Some(to_value(&*counter))));
        }
        self.unsaved
            .extend(snapshot_offsets::note(&self.ctx.worker.client, &mut self.tables).await);
        self.unsaved.extend(captured_tables::note_records(
            &self.ctx.pipe,
            &mut self.tables,
            &items,
        ));

        let topics = captured_tables::unidentified(&self.tables, &items);
        self.positions.write(self.ctx, items, std::mem::take(&mut self.unsaved)).await?;
        self.unsaved =
            captured_tables::identify(&self.ctx.worker.client, &mut self.tables, topics).await?;
        Ok(())
    }

    /// Writes snapshot rows to topics without changing the stored WAL position or other source state.
    pub(super) async fn write(&mut self, items: Vec<Item>) -> Result<(), PipeError> {
        self.snapshot_rows += items.len() as u64;
        let boundary = Some(items.len());
        self.commit(items, boundary).await
    }

    /// Writes change records and the WAL position that follows them in one Kafka transaction.
    pub(super) async fn advance(&mut self, mut batch: WalBatch) -> Result<(), PipeError> {
        let defects = &mut self.positions.defects;
        let stopped =
            stopped_tables::hold_back(self.ctx, &mut self.tables, defects, &mut batch.items);
        self.unsaved.extend(stopped.await?);
        self.position = Some(batch.position);
        self.unsaved.push(self.position_entry());
        self.commit(batch.items, batch.boundary).await
    }

    fn position_entry(&self) -> Position {
        (POSITION_KEY.to_owned(), self.position.as_ref().map(to_value))
    }

    /// Stores the source's WAL position, replication slot and pending table snapshots in one Kafka
    /// transaction.
    pub(super) async fn save(&mut self) -> Result<(), PipeError> {
        let source = to_value(&SourceRecord {
            slot: self.claim.as_ref().map(|claim| claim.name.clone()),
            server: self.claim.as_ref().map(|claim| claim.server.clone()),
            timeline: self.claim.as_ref().and_then(|claim| claim.timeline),
            publications: self.claim.iter().flat_map(|it| it.publications.clone()).collect(),
            split: self.split_lsn,
            pending: self.pending.clone(),
            migrated: self.migrated.clone(),
            rereads: true,
            new_columns: self.new_columns.clone(),
            exclusions: self.earlier_exclusions.as_ref().unwrap_or(&self.exclusions).clone(),
            change_counts: self.unpublished.counts.clone(),
            cursors: self.cursors.clone().into_iter().collect(),
            reset_warning: self.reset_warning.clone(),
        });
        let mut entries = std::mem::take(&mut self.unsaved);
        entries.extend(captured_tables::note_records(&self.ctx.pipe, &mut self.tables, &[]));
        entries.extend([self.position_entry(), (SOURCE_KEY.to_owned(), Some(source))]);
        self.positions.write(self.ctx, Vec::new(), entries).await
    }

    /// Discards the stored WAL position, so that the source takes a new snapshot of all tables.
    pub(super) async fn reset(&mut self, reason: &str) -> Result<(), PipeError> {
        self.new_columns.clear();
        (self.split_lsn, self.pending) = (0, BTreeSet::new());
        self.migrated.clear();
        self.cursors.clear();
        if self.position.take().is_none() {
            return Ok(());
        }
        tracing::warn!(pipe = self.ctx.pipe.name, "{reason}: taking a new snapshot of all tables");
        self.reset_warning = Some(format!("{reason}, so all tables are read again"));
        self.save().await
    }

    /// Marks the tables `oids` as needing a snapshot. Does nothing before the initial snapshot,
    /// which reads all tables anyway.
    pub(super) async fn request_snapshot(&mut self, oids: Vec<u32>) -> Result<(), PipeError> {
        if self.position.is_none() || oids.is_empty() {
            return Ok(());
        }
        self.migrated.retain(|oid| !oids.contains(oid));
        self.cursors.retain(|oid, _| !oids.contains(oid));
        self.pending.extend(oids);
        self.snapshot_requests += 1;
        self.save().await
    }

    /// Marks the table `oid` as needing a snapshot, while its changes continue to be written. The
    /// caller must [`save`](Self::save).
    pub(super) fn request_migration_snapshot(&mut self, oid: u32) {
        self.cursors.remove(&oid);
        if self.pending.insert(oid) {
            self.migrated.insert(oid);
        }
        self.snapshot_requests += 1;
    }

    /// The rows of the table `oid` whose inserts and updates are left to its snapshot.
    pub(super) fn unread_rows(&self, oid: u32) -> UnreadRows {
        if self.cursors.contains_key(&oid) {
            UnreadRows::FromCursor
        } else if self.pending.contains(&oid) && !self.migrated.contains(&oid) {
            UnreadRows::All
        } else {
            UnreadRows::Nothing
        }
    }

    /// Notes that the snapshot of the table `oid` has read the rows before `next`, or else all rows.
    pub(super) fn note_read(&mut self, oid: u32, next: Option<SnapshotCursor>) {
        self.migrated.remove(&oid);
        if let Some(next) = next {
            self.cursors.insert(oid, next);
        } else {
            self.cursors.remove(&oid);
            self.pending.remove(&oid);
        }
    }

    /// Whether the table with the quoted `name` is excluded.
    pub(super) fn excludes(&self, name: &str) -> bool {
        self.exclusions.has_table(&unquoted(name))
    }

    /// Whether the source reads a table again after a migration.
    pub(super) fn rereads(&self) -> bool {
        self.ctx.options.text("snapshot.migrations") != "false"
    }

    pub(super) fn has_unsaved_entries(&self) -> bool {
        !self.unsaved.is_empty()
    }
}
