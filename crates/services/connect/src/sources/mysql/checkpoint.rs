//! Stores the state of a `mysql` source in the positions topic, atomically with its records.

use std::collections::{BTreeMap, BTreeSet};

use keld_pipes::Item;
use keld_pipes::change_event::{SNAPSHOT, SNAPSHOT_CONTINUES};
use keld_pipes::commit_order::{COUNTER_KEY, OrderCounter};
use keld_pipes::mysql::{BinlogCapture, CapturedBatch, ColumnDefinition, GtidSet};
use keld_pipes::postgres::Column;
use ring::digest;
use serde::Deserialize as _;
use serde_json::Value;

use super::packets::MySqlError;
use crate::connector_traits::SourceContext;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::{self, CapturedTable, KEY_PREFIX, ResyncResponse, TableEnd};
use crate::postgres::snapshot_offsets;
use crate::source_offsets::{Position, PositionScope, Positions, to_value};
use crate::sources::missing_rows::RowSweep;
use crate::sources::stopped_tables;

pub(super) const POSITION_KEY: &str = "binlog";
pub(super) const TABLES_KEY: &str = "binlog-tables";

/// The key of the topic prefix and the database. If they change, the source starts over.
const SCOPE_KEY: &str = "binlog-scope";

/// A [`BinlogCapture`], and the transactional producer that stores its records and its state.
pub(super) struct Checkpoint<'a> {
    pub(super) ctx: &'a SourceContext,
    pub(super) capture: BinlogCapture,
    pub(super) positions: Positions,
    /// The last stored value of each key that every commit compares.
    stored: BTreeMap<String, Value>,
    /// Numbers the records if the pipe has `source.transactions=true`.
    order: Option<OrderCounter>,
    /// The descriptions that sinks read, by topic.
    pub(super) descriptions: BTreeMap<String, CapturedTable>,
    unsaved: Vec<Position>,
}

fn scope(capture: &BinlogCapture) -> Value {
    to_value(&[&capture.envelope.prefix, &capture.envelope.database])
}

fn key(columns: &[Column]) -> Vec<&str> {
    columns.iter().filter(|column| column.is_key).map(|column| column.name.as_str()).collect()
}

impl<'a> Checkpoint<'a> {
    /// Fences the pipe's previous instance, and restores the state of `capture`. A new pipe starts
    /// after the transactions `executed`.
    pub(super) async fn load(
        ctx: &'a SourceContext,
        mut capture: BinlogCapture,
        executed: GtidSet,
    ) -> Result<Self, MySqlError> {
        let (positions, stored) = Positions::begin(ctx, PositionScope::Cluster).await?;
        if stored.get(SCOPE_KEY) == Some(&scope(&capture)) {
            let value = |key: &str| stored.get(key).cloned().unwrap_or_default();
            let invalid = |error: serde_json::Error| {
                PipeError::data(format!("the pipe's stored position is invalid: {error}"))
            };
            capture.position = serde_json::from_value(value(POSITION_KEY)).map_err(invalid)?;
            capture.tables = serde_json::from_value(value(TABLES_KEY)).map_err(invalid)?;
        } else {
            capture.reset(executed, "");
        }

        let mut descriptions = BTreeMap::new();
        for (key, value) in &stored {
            if let Some(topic) = key.strip_prefix(KEY_PREFIX)
                && let Ok(table) = CapturedTable::deserialize(value)
            {
                descriptions.insert(topic.to_owned(), table);
            }
        }
        for (table, topic) in &capture.tables.topics {
            let definition = descriptions.get(topic).and_then(|it| it.definition.clone());
            capture.definitions.extend(definition.map(|it| (table.clone(), it)));
        }

        let counter = stored.get(COUNTER_KEY).and_then(|it| OrderCounter::deserialize(it).ok());
        let order = counter.unwrap_or_else(|| OrderCounter::new(ctx.worker.env.clock.wall_ms()));
        let order = ctx.options.is("transactions").then_some(order);
        Ok(Self { ctx, capture, positions, stored, order, descriptions, unsaved: Vec::new() })
    }

    /// Whether the pipe has never stored anything.
    pub(super) fn is_new(&self) -> bool {
        self.stored.is_empty()
    }

    /// Writes the captured changes and the state, if there is anything new.
    pub(super) async fn save(&mut self) -> Result<(), MySqlError> {
        let CapturedBatch { mut items, boundary, columns, altered, .. } = self.capture.take_batch();
        altered.iter().for_each(|table| self.store_definition(table));
        if !self.ctx.options.is("snapshot.cascades") {
            self.report_cascades();
        }
        self.detect_reused_columns(&columns);
        let first_ms = items.first().map_or(i64::MAX, |it| it.timestamp_ms);
        for (table, columns) in columns {
            if let Some(topic) = self.capture.tables.topics.get(&table).cloned() {
                // Adding or dropping a unique index changes the key of a table without a primary key.
                if self.descriptions.get(&topic).is_some_and(|it| key(&it.columns) != key(&columns))
                {
                    self.capture.tables.request_snapshot(&table, "its key was changed");
                }
                self.describe(&table, &topic, columns, first_ms);
            }
        }

        let defects = &mut self.positions.defects;
        let stopped =
            stopped_tables::hold_back(self.ctx, &mut self.descriptions, defects, &mut items);
        self.unsaved.extend(stopped.await?);
        self.commit(items, boundary).await
    }

    fn store_definition(&mut self, table: &str) {
        let definition = self.capture.definitions.get(table).cloned();
        if let Some(topic) = self.capture.tables.topics.get(table).cloned() {
            self.update(&topic, |description| description.definition = definition);
        }
    }

    /// Leaves the tables that a foreign key may have changed to the user.
    fn report_cascades(&mut self) {
        for table in std::mem::take(&mut self.capture.tables.cascades).into_keys() {
            let Some(topic) = self.capture.tables.topics.get(&table) else { continue };
            let reason = format!(
                "copies of {topic} may lack the changes of a cascading foreign key: run keld pipe \
                 resync; with source.snapshot.cascades=true, the pipe does that itself for a table \
                 with a primary key"
            );
            self.positions.defects.add(topic, reason);
        }
    }

    /// Describes the new and widened columns of the catalog, which no row may have shown, and the tables
    /// that are gone although `is_wanted`. All earlier changes must have been saved.
    pub(super) fn follow_catalog(&mut self, is_wanted: impl Fn(&str) -> bool) {
        for (table, topic) in self.capture.tables.topics.clone() {
            let Some(known) = self.descriptions.get(&topic) else { continue };
            if let Some(Ok(columns)) = self.capture.catalog.get(&table)
                && !self.capture.tables.needs_snapshot(&table)
            {
                let columns: Vec<Column> = columns.iter().map(ColumnDefinition::portable).collect();
                if captured_tables::is_extension(&known.columns, &columns) {
                    self.describe(&table, &topic, columns, i64::MAX);
                }
            }
        }

        let captured: BTreeSet<String> =
            self.capture.catalog.keys().map(|table| self.topic(table)).collect();
        let BinlogCapture { tables, catalog, .. } = &self.capture;
        let mut ends = BTreeMap::new();
        for (table, topic) in &tables.topics {
            if is_wanted(table) && !catalog.contains_key(table) {
                let new = tables.renamed_tables.get(table).filter(|it| catalog.contains_key(*it));
                let renamed = new.map(|new| TableEnd::Renamed { topic: self.topic(new) });
                ends.insert(topic.clone(), renamed.unwrap_or(TableEnd::Dropped));
            }
        }
        self.unsaved.extend(captured_tables::note_abandoned(
            &mut self.descriptions,
            &captured,
            &ends,
        ));
    }

    /// Whether `table` is gone without having had a row.
    pub(super) fn is_retired(&self, table: &str) -> bool {
        self.descriptions.get(&self.topic(table)).is_some_and(|it| it.topic.is_retired())
    }

    /// Requests a snapshot of each table that has a former column again, in the catalog or among the
    /// `logged` columns of its newest rows. No event overwrites the old values in a copy.
    fn detect_reused_columns(&mut self, logged: &BTreeMap<String, Vec<Column>>) {
        for (topic, description) in &self.descriptions {
            let former = &description.former_columns;
            let Some((_, table)) = &description.name else { continue };
            if former.is_empty() || self.capture.tables.topics.get(table) != Some(topic) {
                continue;
            }
            let declared = self.capture.catalog.get(table).and_then(|it| it.as_ref().ok());
            if declared.into_iter().flatten().any(|it| former.contains(&it.name))
                || logged.get(table).into_iter().flatten().any(|it| former.contains(&it.name))
            {
                self.capture.tables.request_snapshot(table, "a former column was added again");
            }
        }
    }

    /// Writes rows of a snapshot and the state. The captured changes must have been saved.
    pub(super) async fn write_rows(&mut self, rows: Vec<Item>) -> Result<(), MySqlError> {
        let boundary = Some(rows.len());
        self.commit(rows, boundary).await
    }

    async fn commit(
        &mut self,
        mut items: Vec<Item>,
        boundary: Option<usize>,
    ) -> Result<(), MySqlError> {
        for item in &mut items {
            if let Some(table) = self.descriptions.get(&item.topic).filter(|it| it.snapshot > 0) {
                item.headers.push((SNAPSHOT.into(), Some(table.snapshot.to_string().into())));
                if table.is_snapshot_open {
                    item.headers.push((SNAPSHOT_CONTINUES.into(), Some("true".into())));
                }
            }
        }
        captured_tables::note_columns(&self.ctx.pipe, &self.descriptions, &mut items)?;
        if let Some(counter) = &mut self.order {
            counter.number(&mut items, boundary);
        }

        let mut entries = std::mem::take(&mut self.unsaved);
        entries
            .extend(snapshot_offsets::note(&self.ctx.worker.client, &mut self.descriptions).await);
        entries.extend(captured_tables::note_records(
            &self.ctx.pipe,
            &mut self.descriptions,
            &items,
        ));
        for (key, value) in [
            (SCOPE_KEY, Some(scope(&self.capture))),
            (POSITION_KEY, Some(to_value(&self.capture.position))),
            (TABLES_KEY, Some(to_value(&self.capture.tables))),
            (COUNTER_KEY, self.order.map(|counter| to_value(&counter))),
        ] {
            if self.stored.remove(key) != value {
                entries.push((key.to_owned(), value.clone()));
            }
            self.stored.extend(value.map(|value| (key.to_owned(), value)));
        }
        if items.is_empty() && entries.is_empty() {
            return Ok(());
        }
        let topics = captured_tables::unidentified(&self.descriptions, &items);
        self.positions.write(self.ctx, items, entries).await?;
        let identified =
            captured_tables::identify(&self.ctx.worker.client, &mut self.descriptions, topics)
                .await;
        self.unsaved.extend(identified.map_err(PipeError::from)?);
        Ok(())
    }

    /// The topic of `table`. If another table has its usual topic, it ends with a hash of the name.
    pub(super) fn topic(&self, table: &str) -> String {
        let topic = self.capture.envelope.topic(table);
        if !captured_tables::is_taken(&self.descriptions, &topic, |(_, name)| name == table) {
            return topic;
        }
        let hash = digest::digest(&digest::SHA256, table.as_bytes());
        let hash = hex::encode(&hash.as_ref()[..4]);
        format!("{topic:.240}-{hash}")
    }

    /// Stores the `columns` of `table`, which its events may have from the timestamp `first_ms` on.
    fn describe(&mut self, table: &str, topic: &str, columns: Vec<Column>, first_ms: i64) {
        let known = self.descriptions.get(topic);
        let is_new = known.is_none_or(|it| it.columns != columns);
        if is_new {
            let name = (self.capture.envelope.database.clone(), table.to_owned());
            let now_ms = self.ctx.worker.env.clock.wall_ms();
            let mut description = CapturedTable::new(name, columns, now_ms, known);
            description.end_earlier_at(first_ms);
            self.descriptions.insert(topic.to_owned(), description);
        }

        // Rows have every column that is not excluded, so each former one is lost.
        let renames = self.capture.tables.renamed_columns.get(table);
        let is_renamed = |old: &str, new: &str| {
            let [old, new] = [old, new].map(str::to_lowercase);
            old == new || renames.and_then(|it| it.get(&old)) == Some(&new)
        };
        if let Some(description) = self.descriptions.get_mut(topic)
            && (description.note_lost_columns(|_| true, is_renamed) || is_new)
        {
            self.unsaved.push(description.position(topic));
        }
    }

    pub(super) fn update(&mut self, topic: &str, change: impl FnOnce(&mut CapturedTable)) {
        if let Some(description) = self.descriptions.get_mut(topic) {
            change(description);
            self.unsaved.push(description.position(topic));
        }
    }

    /// Tells sinks that `topic` continues the topics of the former names of `table`, if it has any.
    fn end_former_topics(&mut self, table: &str, topic: &str) -> bool {
        let BinlogCapture { tables, catalog, .. } = &self.capture;
        let mut former = tables.topics.clone();
        former.retain(|old, _| {
            tables.renamed_tables.get(old) == Some(table) && !catalog.contains_key(old)
        });
        for old in former.values() {
            self.update(old, |it| it.end = Some(TableEnd::Renamed { topic: topic.to_owned() }));
        }
        !former.is_empty()
    }

    /// Begins a snapshot at `now_ms`. Returns whether it replaces earlier records of the table.
    pub(super) fn begin_snapshot(
        &mut self,
        (table, topic): (&str, &str),
        columns: Vec<Column>,
        now_ms: i64,
    ) -> bool {
        let is_renamed = self.end_former_topics(table, topic);
        let is_repeated = is_renamed || self.descriptions.contains_key(topic);
        let tables = &mut self.capture.tables;
        tables.renamed_tables.forget(|name| name == table);
        if let Some(renames) = tables.renamed_columns.get_mut(table) {
            renames.forget(|name| columns.iter().any(|it| it.name.to_lowercase() == name));
        }
        self.describe(table, topic, columns, now_ms);
        if is_repeated {
            self.positions.defects.clear(topic);
            self.update(topic, |description| {
                description.begin_repeated_snapshot(now_ms);
                // Sinks know by this that the snapshot has these columns.
                description.since_ms = description.since_ms.min(description.snapshot);
            });
        }

        self.capture.ignored.remove(table);
        self.capture.tables.topics.insert(table.to_owned(), topic.to_owned());
        self.capture.tables.request_snapshot(table, "its snapshot was interrupted");
        self.capture.tables.cascades.remove(table);
        self.store_definition(table);
        is_repeated
    }

    /// The warnings about existing tables whose topics lack changes.
    pub(super) fn defects(&self) -> Vec<String> {
        self.positions.defects.warnings(|topic| {
            let name = self.descriptions.get(topic).and_then(|it| it.name.as_ref());
            name.is_some_and(|(_, table)| self.capture.catalog.contains_key(table))
        })
    }

    /// Whether a repeated snapshot of `topic` has begun and not ended.
    pub(super) fn is_snapshot_open(&self, topic: &str) -> bool {
        self.descriptions.get(topic).is_some_and(|description| description.is_snapshot_open)
    }

    /// Deletes the rows that the repeated snapshot which ends with `last` lacks.
    pub(super) async fn delete_missing_rows(&mut self, last: &Item) -> Result<(), MySqlError> {
        let Some(mut sweep) = RowSweep::new(self.ctx, &self.descriptions, last) else {
            return Ok(());
        };
        while let Some(deletes) = sweep.next(&mut self.positions.defects).await? {
            Box::pin(self.write_rows(deletes)).await?;
        }
        self.update(&last.topic, |description| description.topic.swept = sweep.start);
        Ok(())
    }

    /// Marks the next record of `topic` as the last of its snapshot.
    pub(super) fn end_snapshot(&mut self, (table, topic): (&str, &str)) {
        self.update(topic, |description| description.is_snapshot_open = false);
        self.capture.tables.pending.remove(table);
        self.capture.tables.cursors.remove(table);
    }

    /// Responds to the request `id` of `keld pipe resync`, unless it has a response.
    pub(super) fn respond_to_resync(&mut self, topic: &str, id: i64) {
        let description = self.descriptions.get(topic);
        let unanswered = description.filter(|it| it.resync.is_none_or(|response| response.id < id));
        let Some((_, table)) = unanswered.and_then(|it| it.name.clone()) else { return };

        let is_accepted = self.capture.catalog.get(&table).is_some_and(Result::is_ok)
            && self.capture.tables.topics.get(&table).is_some_and(|it| it == topic);
        if is_accepted {
            self.capture.tables.request_snapshot(&table, "a resync was requested");
        }
        self.update(topic, |description| {
            description.resync =
                Some(ResyncResponse { id, is_accepted, after: description.snapshot });
        });
    }
}
