//! Checks `source.exclude.tables` and `source.exclude.columns`, and follows their changes and the
//! renames of excluded columns.

use std::collections::BTreeMap;

use keld_pipes::postgres::{GeneratedColumn, Table, TableShape};

use super::checkpoint::{Checkpoint, unquoted};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

impl Checkpoint<'_> {
    /// Fails if a column pattern has never matched a column of the database.
    pub(super) async fn confirm_exclusions(
        &mut self,
        control: &mut PgConnection,
    ) -> Result<(), PipeError> {
        if !self.exclusions.needs_confirmation() {
            return Ok(());
        }
        // The changes of a partition have its own name, unless they are published by the root.
        let query = format!(
            "SELECT n.nspname || '.' || c.relname, a.attname FROM pg_class c \
             JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid \
             WHERE a.attnum > 0 AND NOT a.attisdropped AND c.oid >= 16384 \
             AND (c.relkind = 'r' OR c.relkind = 'p' AND ({} OR EXISTS (\
                 SELECT FROM pg_publication p WHERE to_jsonb(p) ->> 'pubviaroot' = 'true')))",
            self.ctx.options.text("partitions") == "root"
        );
        let columns: Vec<_> =
            control.texts::<2>(&query).await?.into_iter().map(Into::into).collect();
        self.exclusions.confirm(&columns).map_err(PipeError::config)
    }

    pub(super) fn has_excluded_column(&self, oid: u32) -> bool {
        self.shapes.iter().filter(|(_, shape)| shape.oid == oid).any(|(name, shape)| {
            let table = unquoted(name);
            shape.columns.iter().any(|it| self.exclusions.has_column(&table, &it.name))
        })
    }

    /// Keeps the excluded columns excluded in `current`, the shapes that have changed.
    pub(super) fn follow_renames(&mut self, current: &BTreeMap<String, TableShape>) {
        for (name, shape) in current {
            if let Some((old_name, old)) = self.shapes.iter().find(|(_, it)| it.oid == shape.oid) {
                let table = unquoted(name);
                self.exclusions.follow_table(&unquoted(old_name), &table);
                self.exclusions.follow_columns(&table, &shape.renames_since(old));
            }
        }
    }

    /// Keeps the excluded columns excluded in `table`, which is how the WAL describes the table `oid`.
    /// It may have names that lasted only from one check of the catalog to the next.
    pub(super) fn follow_logged_names(&mut self, oid: u32, table: &Table) {
        let Some((name, shape)) = self.shapes.iter().find(|(_, it)| it.oid == oid) else { return };
        let logged = format!("{}.{}", table.schema, table.name);
        self.exclusions.follow_table(&unquoted(name), &logged);

        // Any column that the catalog never showed could be any one that the WAL lacks.
        let known = || shape.columns.iter().map(|it| &it.name).chain(&shape.former_columns);
        let mut renames = Vec::new();
        for unseen in table.columns.iter().filter(|column| known().all(|it| *it != column.name)) {
            let missing = known().filter(|name| table.columns.iter().all(|it| it.name != **name));
            renames.extend(missing.map(|old| (old.clone(), unseen.name.clone())));
        }
        self.exclusions.follow_columns(&logged, &renames);
    }

    /// Requests a snapshot of each table of which an earlier run has excluded other parts.
    pub(super) async fn follow_exclusions(&mut self) -> Result<(), PipeError> {
        let Some(earlier) = self.earlier_exclusions.take() else { return Ok(()) };
        let changed = self
            .shapes
            .iter()
            .filter(|(name, _)| self.exclusions.differs_from(&earlier, &unquoted(name)));
        let oids: Vec<u32> = changed.map(|(_, shape)| shape.oid).collect();
        if self.position.is_none() || self.exclusions.is_empty() && earlier.is_empty() {
            return Ok(());
        }
        oids.into_iter().for_each(|oid| self.request_migration_snapshot(oid));
        self.save().await
    }

    /// Fails if a key column of `shapes` is excluded, because every record would reveal it.
    pub(super) fn check_excluded_keys(
        &self,
        shapes: &BTreeMap<String, TableShape>,
    ) -> Result<(), PipeError> {
        for (name, shape) in shapes.iter().filter(|(name, _)| !self.excludes(name)) {
            let table = unquoted(name);
            if let Some(key) = shape
                .columns
                .iter()
                .find(|it| it.is_key && self.exclusions.has_column(&table, &it.name))
            {
                return Err(PipeError::config(format!(
                    "column {} is in the key of {table}: remove it from source.exclude.columns",
                    key.name
                )));
            }
        }
        Ok(())
    }

    /// Removes the excluded ones from the generated `columns` of `table`.
    pub(super) fn exclude_generated(&mut self, table: &Table, columns: &mut Vec<GeneratedColumn>) {
        let name = format!("{}.{}", table.schema, table.name);
        columns.retain(|it| !self.exclusions.has_column(&name, &it.column.name));
        for GeneratedColumn { column, inputs, .. } in &*columns {
            if inputs.iter().any(|input| table.excluded.contains(&input.name)) {
                let reason = format!(
                    "changes lack {name}.{}, because it is generated from an excluded column: \
                     exclude it too",
                    column.name
                );
                self.add_defect(&table.topic, reason);
            }
        }
    }

    /// Warnings about the table patterns that match nothing.
    pub(super) fn unused_exclusions(&self) -> Vec<String> {
        if self.exclusions.is_empty() || self.shapes.is_empty() {
            return Vec::new();
        }
        self.exclusions.warnings(&Vec::from_iter(self.shapes.keys().map(|name| unquoted(name))))
    }
}
