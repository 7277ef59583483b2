//! Finds the table that receives a topic's records, and keeps its description current.

use keld_pipes::Item;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres_upsert::{TargetColumn, TargetTable};
use keld_types::TopicName;

use super::defects::UnfitColumns;
use super::{PostgresSink, copy_state, tables};
use crate::pipe_error::PipeError;
use crate::postgres::{PgConnection, captured_tables};

/// The description of a target table, with what shows that it is outdated.
pub(super) struct CachedTarget {
    target: TargetTable,
    /// The result of [`tables::version`].
    version: (u32, String),
    /// The newest repeated snapshot at that time. One follows each change of the source's types.
    snapshot: i64,
    /// The columns whose type is narrower than in the source table, as `TABLE.COLUMN`.
    narrow: Vec<String>,
    pub(super) unfit: UnfitColumns,
}

impl PostgresSink {
    /// A warning for the pipe's status if a column cannot hold every value of its source.
    pub(super) fn narrow_columns(&self) -> Option<String> {
        let names = self.targets.values().flat_map(|cached| &cached.narrow);
        let names: Vec<&str> = names.map(String::as_str).collect();
        (!names.is_empty()).then(|| {
            format!(
                "values may be rounded or rejected, because the source has wider types: widen {}",
                names.join(", ")
            )
        })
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
        if let Some(cached) = self.targets.get(topic).filter(|it| snapshot <= it.snapshot)
            && tables::version(connection, &cached.target.name).await?.as_ref()
                == Some(&cached.version)
        {
            return Ok(Some((cached.version.0, cached.target.clone())));
        }

        let Some(name) = self.find_or_create(connection, topic, items).await? else {
            return Ok(None);
        };
        if self.rebuilds_tables {
            Box::pin(self.rebuild(connection, topic, &name)).await?;
        }
        let columns = tables::columns(connection, &name).await?;
        let has_times = columns.iter().any(|column| column.of.is_temporal());
        let source = match has_times || items.is_empty() || copy_state::are_changes(items) {
            true => captured_tables::columns(&self.client, topic.as_str()).await?,
            false => Vec::new(),
        };
        if self.creates_tables
            && let Some(alter) =
                tables::alter_statement(connection, &name, &columns, &source, items).await?
        {
            // If the table stays as it is, the first record that it cannot store says so.
            match connection.attempt(&alter).await? {
                Ok(()) => {
                    tracing::info!(pipe = self.pipe, statement = alter, "altered table {name}")
                }
                Err(error) if self.is_transactional => {
                    return Err(error.context(format!("cannot alter table {name}")));
                }
                Err(error) => tracing::warn!(
                    pipe = self.pipe,
                    error = error.to_string(),
                    "cannot alter table {name}"
                ),
            }
        }

        // In this order, a concurrent `ALTER TABLE` makes the next batch describe the table again.
        let version = tables::version(connection, &name).await?.unwrap_or_default();
        let mut columns = tables::columns(connection, &name).await?;
        let is_narrow = |column: &&TargetColumn| {
            source.iter().any(|it| it.name == column.name && it.of.is_wider_than(column.of))
        };
        let narrow: Vec<String> =
            columns.iter().filter(is_narrow).map(|it| format!("{name}.{}", it.name)).collect();
        let unfit = UnfitColumns::new(&columns, &source);
        tables::adopt_source_types(&mut columns, &source, self.is_exact);

        // Across partitions, rows that were inserted after the `TRUNCATE` could arrive before it.
        let is_ordered = self.topics.get(topic).is_some_and(|(_, partitions)| *partitions == 1);
        let target = TargetTable {
            columns,
            keys: connection.primary_key(&name).await?,
            name,
            applies_truncate: self.applies_truncate && is_ordered,
            is_ordered,
            owner: self.owner_of(topic),
            referrers: Vec::new(),
            has_marks: false,
            snapshot: 0,
        };
        let oid = version.0;
        self.targets.insert(
            topic.clone(),
            CachedTarget { target: target.clone(), version, snapshot, narrow, unfit },
        );
        Ok(Some((oid, target)))
    }

    /// Returns the name of the topic's table, unless the sink is to create it and cannot yet.
    async fn find_or_create(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<Option<String>, PipeError> {
        let (name, exists) =
            tables::find_table(&self.client, connection, &self.table, topic.as_str()).await?;
        if exists {
            return Ok(Some(name));
        }

        let create =
            tables::create_statement(&self.client, connection, &name, topic.as_str(), items);
        match (self.creates_tables, create.await?) {
            (true, None) => Ok(None),
            (true, Some(create)) => {
                tables::create(connection, &self.config, &name, &create).await?;
                tracing::info!(pipe = self.pipe, statement = create, "created table {name}");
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
