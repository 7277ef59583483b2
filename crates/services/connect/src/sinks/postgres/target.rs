//! Finds the table that receives a topic's records, and keeps its description current.

use std::collections::BTreeSet;

use keld_pipes::Item;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::Column;
use keld_pipes::postgres_upsert::{TargetColumn, TargetTable, new_table};
use keld_types::TopicName;

use super::table_entries::TableEntry;
use super::tables::{TableChecks, TableVersion};
use super::{PostgresSink, copy_state, tables};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::postgres::captured_tables::CapturedTable;

/// The description of a target table, with what shows that it is outdated.
pub(super) struct CachedTarget {
    target: TargetTable,
    version: TableVersion,
    /// The newest repeated snapshot at that time. One follows each change of the source's types.
    snapshot: i64,
}

fn adopt_entry(columns: &mut [TargetColumn], entry: &TableEntry) {
    for column in columns {
        column.is_filled = entry.fields.contains(&column.name);
        column.unit_ns = entry.units.get(&column.name).copied();
    }
}

impl PostgresSink {
    /// Reads the version of `table`, which receives `topic`, and notes whether it is the pipe's own.
    /// Fails if it has foreign keys or triggers that the user may not turn off.
    pub(super) async fn inspect(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        table: &str,
    ) -> Result<TableVersion, PipeError> {
        let checks = TableChecks {
            creator: self.creator_condition(topic),
            triggers: self.replica_role_error.is_some(),
            entry: Some(self.entry_query(topic)),
        };
        let version = tables::version(connection, table, &checks).await?.unwrap_or_default();
        self.uncreated.remove(topic);
        if version.is_own {
            self.own_tables.insert(topic.clone());
        } else {
            self.own_tables.remove(topic);
        }

        match self.replica_role_error.as_ref().filter(|_| version.has_triggers) {
            Some(error) => Err(error.clone().context(format!(
                "table {table} has foreign keys or triggers, which sink.transactions must turn off"
            ))),
            None => Ok(version),
        }
    }

    /// Returns the OID and the description of the table that receives a topic's records. Returns
    /// `None` if the sink is to create the table, and `items` have no row from which to choose its
    /// columns.
    pub(super) async fn target(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<Option<(u32, TargetTable)>, PipeError> {
        let snapshot = items.last().map_or(0, |item| SnapshotMark::of(&item.headers).id);
        let cached = self.targets.get(topic).filter(|it| snapshot <= it.snapshot);
        if let Some((mut target, version)) =
            cached.map(|it| (it.target.clone(), it.version.clone()))
            && self.inspect(connection, topic, &target.name).await? == version
        {
            target.applies_truncate = self.covers(self.rules.truncate, topic);
            return Ok(Some((version.oid, target)));
        }

        let Some(name) = Box::pin(self.find_or_create(connection, topic, items)).await? else {
            return Ok(None);
        };
        let oid = self.inspect(connection, topic, &name).await?.oid;
        let has_times =
            tables::columns(connection, &name).await?.iter().any(|it| it.of.is_temporal());
        let source = match has_times || items.is_empty() || copy_state::are_changes(items) {
            true => self.source(topic).await?,
            false => None,
        };
        let mut captured = source.as_ref().map(|it| it.columns.clone()).unwrap_or_default();
        captured.retain(|column| !items.iter().any(|item| item.has_replaced(&column.name)));

        let evolves = self.evolves(connection, topic, items).await?;
        if let Some(source) = &source {
            // A renamed key column is no new key, and a dropped one can go only with its key.
            self.follow_lost_columns(connection, topic, &name, (source, evolves)).await?;
            if snapshot >= source.snapshot
                && Box::pin(self.rebuild(connection, topic, (&name, oid), source)).await?
            {
                self.follow_lost_columns(connection, topic, &name, (source, evolves)).await?;
            }
        }
        if evolves {
            let mut wanted = new_table::columns_for(items, &captured);
            if let Some(source) = source.as_ref().filter(|it| self.keeps_columns(it)) {
                wanted.retain(|it| !source.lost_columns.contains_key(&it.name));
            }
            // Without a description, records shape only a table that they have created.
            if captured.is_empty() {
                let is_own = self.own_tables.contains(topic);
                let sent = new_table::fields_with_values(if is_own { items } else { &[] });
                wanted.retain(|it| sent.contains(&it.name));
            }
            self.evolve(connection, topic, &name, (&captured, wanted)).await?;
        }

        let described =
            self.describe(connection, topic, (name, items), (source.as_ref(), &captured));
        let (version, target) = Box::pin(described).await?;
        self.definition.check_key_columns(&target.keys).map_err(PipeError::config)?;
        let oid = version.oid;
        self.targets
            .insert(topic.clone(), CachedTarget { target: target.clone(), version, snapshot });
        Ok(Some((oid, target)))
    }

    /// Adds the `wanted` columns to the table `name`, and widens its columns to the `captured` types.
    async fn evolve(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        name: &str,
        (captured, wanted): (&[Column], Vec<Column>),
    ) -> Result<(), PipeError> {
        let columns = tables::columns(connection, name).await?;
        let alter = tables::alter_statement(connection, name, &columns, captured, wanted).await?;
        let Some(alter) = alter else { return Ok(()) };
        let mark = copy_state::mark_lost_columns((&self.pipe, topic.as_str()), name, captured);
        connection.rows(&mark).await?;

        // If the table stays as it is, the first record that it cannot store says so.
        match connection.attempt(&alter).await? {
            Ok(()) => tracing::info!(pipe = self.pipe, statement = alter, "altered table {name}"),
            Err(error) if self.is_transactional => {
                return Err(error.context(format!("cannot alter table {name}")));
            }
            Err(error) => {
                tracing::warn!(
                    pipe = self.pipe,
                    error = error.to_string(),
                    "cannot alter table {name}"
                )
            }
        }
        Ok(())
    }

    /// Describes the table `name`, after storing which of its columns `items` fill. `captured` has the
    /// columns of `source` that no transform has replaced.
    async fn describe(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        (name, items): (String, &[Item]),
        (source, captured): (Option<&CapturedTable>, &[Column]),
    ) -> Result<(TableVersion, TargetTable), PipeError> {
        // In this order, a concurrent `ALTER TABLE` makes the next batch describe the table again.
        let mut version = self.inspect(connection, topic, &name).await?;
        let mut columns = tables::columns(connection, &name).await?;
        let is_untransformed = source.is_some_and(|it| it.topic.has_same_columns);
        for column in &mut columns {
            column.source = captured.iter().find(|it| it.name == column.name).map(|it| it.of);
            column.is_verbatim = is_untransformed && column.source == Some(column.of);
            column.rules = self.value_rules;
        }
        adopt_entry(&mut columns, &TableEntry::parse(&version.entry));

        let unchanged = source.filter(|it| self.keeps_columns(it));
        let mut target = TargetTable {
            columns,
            keys: connection.primary_key(&name).await?,
            name,
            applies_truncate: self.covers(self.rules.truncate, topic),
            is_ordered: self.topics.get(topic).is_some_and(|(_, partitions)| *partitions == 1),
            owner: self.owner_of(topic),
            referrers: Vec::new(),
            has_marks: false,
            snapshot: 0,
            truncation: None,
            may_lack_rows: unchanged.is_none_or(|it| it.topic.lacks_snapshot),
        };

        let mut fields = target.new_fields(items);
        for column in unchanged.iter().flat_map(|it| &it.columns) {
            fields.entry(column.name.clone()).or_default();
        }
        let names: BTreeSet<String> = target.columns.iter().map(|it| it.name.clone()).collect();
        self.note_fields(connection, topic, (&target.name, &names), fields).await?;
        version.entry = connection.value(&format!("SELECT {}", self.entry_query(topic))).await?;
        adopt_entry(&mut target.columns, &TableEntry::parse(&version.entry));
        Ok((version, target))
    }

    /// Runs `statement`, which creates the table `name`.
    pub(super) async fn create(
        &mut self,
        connection: &mut PgConnection,
        name: &str,
        statement: &str,
    ) -> Result<(), PipeError> {
        let marked = self.with_creator(name, statement);
        tables::create(connection, &self.config, name, &marked).await?;
        tracing::info!(pipe = self.pipe, statement, "created table {name}");
        Ok(())
    }

    /// Returns the name of the topic's table, unless the sink is to create it and cannot yet, or has
    /// given it to the topic of its new name.
    async fn find_or_create(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<Option<String>, PipeError> {
        let name = self.claim_table(connection, topic).await?;
        if tables::exists(connection, &name).await? {
            return Ok(Some(name));
        }
        let source = self.source(topic).await?;
        if self.take_over(connection, topic, &name).await? {
            return Ok(Some(name));
        }
        // The snapshot in the other topic replaces these records.
        if self.successor(topic.as_str()).is_some() {
            return Ok(None);
        }

        let is_captured = source.is_some();
        self.uncreated.extend(self.creates_tables.then(|| topic.clone()));
        let columns =
            new_table::columns_for(items, &source.map(|it| it.columns).unwrap_or_default());
        let create = tables::create_statement(connection, &name, &columns);
        match (self.creates_tables, create.await?) {
            (true, None) => Ok(None),
            (true, Some(create)) => {
                // The mark comes first, because a restart would not find the table missing.
                if is_captured {
                    let mark = copy_state::mark_recreated((&self.pipe, topic.as_str()), &name);
                    connection.rows(&mark).await?;
                }
                self.create(connection, &name, &create).await?;
                Ok(Some(name))
            }
            (false, create) => {
                let with = create.map(|create| format!(" with {create};")).unwrap_or_default();
                Err(PipeError::config(format!(
                    "table {name} does not exist: set sink.auto.create=true, choose another \
                     with sink.table, or create it{with}"
                )))
            }
        }
    }
}
