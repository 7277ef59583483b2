//! Follows the columns that the source of a copy has dropped, excluded or renamed.
//!
//! Only the schema changes. The snapshot that follows in the topic replaces the files that have
//! the old values.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Layout;
use crate::change_event::Fields;
use crate::error::TableError;
use crate::iceberg_schema::Schema;
use crate::row_stages::{Origin, PendingRow, Row, ValueFormat};

/// The names that a source table has lost, each with its new name unless the column is gone.
pub type LostColumns = BTreeMap<String, Option<String>>;

impl Layout {
    /// Makes the layout read older records as if they had the source's current names.
    pub fn set_lost_columns(&mut self, lost: LostColumns) {
        self.lost = lost;
    }

    /// The table's schema with the source's current names, unless it has them.
    ///
    /// A dropped column that another engine has created stays, and the snapshot empties it.
    pub fn without_lost_columns(&self) -> Result<Option<Schema>, TableError> {
        if self.lost.is_empty() {
            return Ok(None);
        }
        if let Some((_, name)) = &self.rules.partitioning
            && self.lost.contains_key(name)
        {
            return Err(TableError::Unsupported(format!(
                "the source no longer has the column `{name}`: change sink.partition.column"
            )));
        }

        let mut schema = self.table.schema().clone();
        for (old, new) in self.lost.iter().filter(|(old, _)| !self.is_own(old)) {
            if let Some(renamed) = new.as_ref().and_then(|it| schema.with_renamed(old, it).ok()) {
                schema = renamed;
            } else {
                schema.fields.retain_mut(|field| {
                    field.name != *old || self.is_foreign(field) || self.retire(field)
                });
            }
        }
        Ok(Some(schema).filter(|schema| schema != self.table.schema()))
    }

    /// The current name of the field `name`, unless its column is gone.
    pub(super) fn current_name(&self, name: String) -> Option<String> {
        self.lost.get(&name).cloned().unwrap_or(Some(name))
    }

    /// The fields of a row under their current names, including the unchanged TOAST values that it
    /// takes from earlier buffered rows. They reuse the memory of `spare`.
    pub(crate) fn fields(&self, pending: &PendingRow, format: ValueFormat, spare: Value) -> Fields {
        let parse = |row: &Row, spare: Value| self.with_current_names(row.fields(format, spare));
        let mut fields = parse(&pending.row, spare);
        for (name, origin) in &pending.inherited {
            if let Origin::Buffered(earlier) = origin
                && let Some(value) = parse(earlier, Value::Null).values.swap_remove(name)
            {
                fields.values.insert(name.clone(), value);
            }
        }
        fields
    }

    #[inline]
    pub(crate) fn with_current_names(&self, mut fields: Fields) -> Fields {
        for (old, new) in &self.lost {
            if let Some((value, new)) = fields.values.shift_remove(old).zip(new.as_ref()) {
                fields.values.entry(new).or_insert(value);
            }
        }
        fields
    }
}
