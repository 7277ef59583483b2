//! Finds and replaces the columns of a copy that a migration of its source has outdated.
//!
//! Their values cannot be converted, so only a snapshot that writes all rows again replaces them.

use std::collections::BTreeSet;
use std::sync::Arc;

use keld_pipes::postgres::Column;

use super::{Layout, is_time};
use crate::copy_defects::CopyDefects;
use crate::error::TableError;
use crate::iceberg_schema::{ColumnType, Field};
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
    /// The setting `sink.source.times`.
    pub has_times: bool,
}

impl Layout {
    /// The first column whose name has changed its case in `source`, or whose type has changed
    /// between a time and another type.
    pub fn outdated_column(&self, source: MigratedSource<'_>) -> Option<&str> {
        let mut fields = self.table.schema().fields.iter();
        fields.find(|field| self.is_outdated(field, source)).map(|field| field.name.as_str())
    }

    /// Whether the table has yet to begin the source's repeated snapshot `id`.
    pub fn precedes_snapshot(&self, id: i64) -> bool {
        let stored = self.table.property(SOURCE_SNAPSHOT).and_then(SourceSnapshot::parse);
        stored.unwrap_or_default().id < id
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
        let mut kept = self.table.schema().clone();
        kept.fields.retain(|field| {
            !self.is_outdated(field, source) || field.any(&|it| self.pinned.contains(&it.id))
        });
        if kept == *self.table.schema() || !self.precedes_snapshot(snapshot) {
            return Ok(None);
        }

        let reduced = Arc::new(self.table.with_schema(&kept, context).table);
        let schema = Self::new(&self.rules, &reduced)?.with_columns_of(sample).unwrap_or(kept);
        let mut change = self.change(schema)?;
        let begun = SourceSnapshot::begin(snapshot).to_string();
        change.properties.insert(SOURCE_SNAPSHOT.to_owned(), begun);
        change.properties.extend(CopyDefects::of(&self.table, snapshot).property(&self.table));
        Ok(Some(change))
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

        let differs = match column.of.debezium_time_name() {
            // Events have a `timestamptz` as text, and the other times as numbers.
            Some(_) if *kind == ColumnType::String => column.of.is_temporal(),
            Some(_) => source.has_times && !self.is_legacy && !is_time(kind),
            None => is_time(kind),
        };
        differs && source.retyped.contains(name) && self.declared_type(name, None).is_none()
    }
}
