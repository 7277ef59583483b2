//! Finds and replaces the columns of a copy that a migration of its source has outdated.
//!
//! Their values cannot be converted, so only a snapshot that writes all rows again replaces them.

use std::collections::BTreeSet;
use std::sync::Arc;

use keld_pipes::postgres::Column;

use super::{Layout, is_time};
use crate::error::TableError;
use crate::iceberg_schema::{ColumnType, Field, Schema, is_free};
use crate::row_stages::Record;
use crate::source_snapshot::{SOURCE_SNAPSHOT, SourceSnapshot};
use crate::table::{CommitContext, TableChange};

/// The columns of a source table, and their history.
#[derive(Clone, Copy, Debug)]
pub struct MigratedSource<'a> {
    /// The current columns.
    pub columns: &'a [Column],
    /// The names of the columns that may have changed between a time and another type.
    pub retyped: &'a BTreeSet<String>,
    /// The names that the table no longer has.
    pub former: &'a BTreeSet<String>,
}

impl Layout {
    /// The first column whose name has changed its case in `source`, or whose type has changed
    /// between a time and another type, or from a date to a timestamp in a partition spec.
    pub fn outdated_column(&self, source: MigratedSource<'_>) -> Option<&str> {
        let mut fields = self.table.schema().fields.iter();
        fields.find(|field| self.is_outdated(field, source)).map(|field| field.name.as_str())
    }

    /// The settings that would store the numbers of the source's `column` as times, if any.
    pub fn settings_forcing_time(&self, column: &Column) -> Option<String> {
        let Column { name, of, .. } = column;
        let is_number = of.debezium_time_name().is_none()
            && (of.sample().is_number() || of.precision_and_scale().is_some());
        if !is_number || self.is_own(name) || !is_time(&self.declared_type(name)?) {
            return None;
        }

        let mut settings = Vec::new();
        if self.rules.declared.contains_key(name) {
            settings.push(format!("sink.column.{name}"));
        }
        if self.rules.partitioning.iter().any(|(_, it)| it == name) {
            settings.push("sink.partition.column".to_owned());
        }
        Some(settings.join(" and "))
    }

    /// Whether the table has yet to begin the source's repeated snapshot `id`.
    pub fn precedes_snapshot(&self, id: i64) -> bool {
        self.table.source_snapshot() < id
    }

    /// The commit that replaces the outdated columns by empty ones for the fields of the change event
    /// `sample`. It also begins `snapshot`, so that no writer stores an earlier record in them.
    ///
    /// Returns `None` if no column can be replaced, or if the table has begun that snapshot.
    pub fn replace_outdated_columns(
        &self,
        source: MigratedSource<'_>,
        snapshot: i64,
        sample: Record,
        context: CommitContext,
    ) -> Result<Option<TableChange>, TableError> {
        let kept = self.without_outdated_columns(source);
        if kept == *self.table.schema() || !self.precedes_snapshot(snapshot) {
            return Ok(None);
        }

        let reduced = Arc::new(self.table.with_schema(&kept, context).table);
        let schema = Self::new(&self.rules, &reduced)?.with_columns_of(sample).unwrap_or(kept);
        let mut change = self.change(schema)?;
        change.spec = self.table.migrated_spec(&change.spec, &change.schema);
        let begun = SourceSnapshot::begin(snapshot).to_string();
        change.properties.insert(SOURCE_SNAPSHOT.to_owned(), begun);
        Ok(Some(change))
    }

    /// The table's schema, in which the names of the outdated columns are free.
    fn without_outdated_columns(&self, source: MigratedSource<'_>) -> Schema {
        let mut schema = self.table.schema().clone();
        schema.fields.retain_mut(|field| !self.is_outdated(field, source) || self.retire(field));
        schema
    }

    /// Frees the name of a column that is to be removed. Returns whether it must stay in the schema.
    ///
    /// The source of a partition field is only renamed: readers and position deletes need its type
    /// for the files of earlier specs.
    pub(super) fn retire(&self, field: &mut Field) -> bool {
        // No new column may have the name of an identity partition field.
        if self.table.partition_names().contains(&field.name.to_lowercase()) {
            return true;
        }
        if !self.is_partition_source(field) {
            return false;
        }

        field.name = format!("_replaced_{}_{}", field.id, field.name);
        while !is_free(self.columns(), &field.name) {
            field.name.push('_');
        }
        field.is_required = false;
        true
    }

    fn is_outdated(&self, field: &Field, source: MigratedSource<'_>) -> bool {
        let Field { name, kind, .. } = field;
        if self.is_own(name) {
            return false;
        }
        let Some(column) = source.columns.iter().find(|it| it.name == *name) else {
            return source.former.contains(name)
                && source.columns.iter().any(|it| it.name.eq_ignore_ascii_case(name));
        };

        // Other date columns are widened by a rewrite, which keeps each file in its partition.
        let declared = self.declared_type(name);
        if *kind == ColumnType::Date
            && self.is_partition_source(field)
            && column.of.debezium_time_name().is_some_and(|it| it.ends_with("Timestamp"))
        {
            return self.rules.has_source_times
                && !self.rules.keeps_mismatches
                && declared.as_ref() != Some(kind);
        }

        let differs = match column.of.debezium_time_name() {
            // Events have a `timestamptz` as text, and the other times as numbers.
            Some(_) if *kind == ColumnType::String => column.of.is_temporal(),
            Some(_) => self.rules.has_source_times && !self.is_legacy && !is_time(kind),
            None => is_time(kind),
        };
        let is_allowed = declared.is_none_or(|it| is_time(&it) != is_time(kind));
        differs && source.retyped.contains(name) && is_allowed
    }
}
