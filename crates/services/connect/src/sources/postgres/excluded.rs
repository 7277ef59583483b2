//! Checks `source.exclude.tables` and `source.exclude.columns`, and follows their changes.

use std::collections::BTreeMap;

use keld_pipes::postgres::{GeneratedColumn, Table, TableShape};

use super::checkpoint::{Checkpoint, unquoted};
use crate::pipe_error::PipeError;

impl Checkpoint<'_> {
    /// Requests a snapshot of each table of which an earlier run has excluded other parts.
    pub(super) async fn follow_exclusions(&mut self) -> Result<(), PipeError> {
        let earlier = std::mem::replace(&mut self.stored_exclusions, self.exclusions.clone());
        let changed = self
            .shapes
            .iter()
            .filter(|(name, _)| self.exclusions.differs_from(&earlier, &unquoted(name)));
        let oids: Vec<u32> = changed.map(|(_, shape)| shape.oid).collect();
        if oids.is_empty() || self.position.is_none() {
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

    /// Warnings about the exclusions that match nothing.
    pub(super) fn unused_exclusions(&self) -> Vec<String> {
        if self.exclusions.is_empty() || self.shapes.is_empty() {
            return Vec::new();
        }
        let mut columns = Vec::new();
        for (name, shape) in &self.shapes {
            columns.extend(shape.columns.iter().map(|it| (unquoted(name), it.name.clone())));
        }
        self.exclusions.warnings(&columns)
    }
}
