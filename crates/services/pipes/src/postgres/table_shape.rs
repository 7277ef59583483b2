//! Detects the migrations that change a table's rows without a change event.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Type;
use crate::renames::Renames;

/// What PostgreSQL's catalogs say about a table at one time.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TableShape {
    /// The table's OID.
    pub oid: u32,
    /// The table's `relfilenode`, which changes whenever its rows are rewritten.
    pub file: u32,
    /// The columns, in order.
    pub columns: Vec<ColumnShape>,
    /// The OID and `relfilenode` of each partition, if the table is published as their root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<Vec<(u32, u32)>>,
    /// The names of the columns that the table has lost. A copy may still have their values.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former_columns: BTreeSet<String>,
    /// The current names of those among them that were renamed.
    #[serde(default, skip_serializing_if = "Renames::is_empty")]
    pub renamed_columns: Renames,
    /// The OID of the table that had this name, if it was renamed and no table has taken the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renamed_table: Option<u32>,
}

/// A row of `pg_attribute`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ColumnShape {
    /// The column's `attnum`, which a rename keeps.
    pub number: i16,
    /// The column's name.
    pub name: String,
    /// The column's type.
    #[serde(rename = "type")]
    pub of: Type,
    /// The `xmin` of the catalog row, which every `ALTER` of the column changes.
    pub version: u32,
    /// Whether the rows from before the column was added have a value for it.
    pub has_default: bool,
    /// Whether the column is part of the record key.
    pub is_key: bool,
    /// If the column holds values of an enum, the OID and a hash of the text of each label.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
}

/// Why a table's topic no longer describes its rows.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Migration {
    /// Another table has taken the name, or the table has a new one.
    #[error("the table was replaced or renamed")]
    Replaced,
    /// The column with this name is gone.
    #[error("column {0} was renamed or dropped")]
    ColumnRemoved(String),
    /// The column with this name is new, and existing rows have a value for it.
    #[error("column {0} was added with a default")]
    ColumnFilled(String),
    /// The column with this name is new, and a dropped or renamed one had the same name.
    #[error("column {0} was added again")]
    ColumnReused(String),
    /// The values of the column with this name, or their encoding in records, may have changed.
    #[error("the type or the values of column {0} were changed")]
    ColumnConverted(String),
    /// Records have other key columns than before.
    #[error("the key was changed")]
    KeyChanged,
    /// A partitioned table has gained or lost the rows of a partition.
    #[error("a partition was attached, detached, truncated or rewritten")]
    PartitionChanged,
    /// A transaction may have given two rows the same key for a moment.
    #[error("rows swapped or shifted a deferrable key")]
    KeyShared,
    /// PostgreSQL has counted updates or deletes that it does not publish.
    #[error("rows were updated or deleted without events")]
    RowsChanged,
}

impl TableShape {
    /// Sets `former_columns` and `renamed_columns` from the previous shape of the table with this name.
    pub fn inherit_former_columns(&mut self, old: &Self) {
        let names = old.columns.iter().map(|it| &it.name).chain(&old.former_columns);
        let lost = names.filter(|name| self.columns.iter().all(|it| it.name != **name));
        self.former_columns = lost.cloned().collect();

        if self.oid == old.oid {
            let mut renames = old.renamed_columns.clone();
            renames.apply(&self.renames_since(old));
            renames.forget(|name| self.has_column(name));
            self.renamed_columns = renames;
        }
    }

    /// The old and the new name of each column that was renamed since `old`, a shape of this table.
    pub fn renames_since(&self, old: &Self) -> Vec<(String, String)> {
        let rename = |before: &ColumnShape| {
            let now = self.columns.iter().find(|it| it.number == before.number)?;
            (now.name != before.name).then(|| (before.name.clone(), now.name.clone()))
        };
        old.columns.iter().filter_map(rename).collect()
    }

    /// Whether the table has a column with this name.
    pub fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.name == name)
    }

    /// The migration since `old` after which the table must be read again, if there was one.
    pub fn migration_since(&self, old: &Self) -> Option<Migration> {
        if self.oid != old.oid {
            return Some(Migration::Replaced);
        }
        if let Some(gone) = old.columns.iter().find(|it| self.column(it).is_none()) {
            return Some(Migration::ColumnRemoved(gone.name.clone()));
        }

        if !old.partitions_not_in(self).is_empty() {
            return Some(Migration::PartitionChanged);
        }

        // `TRUNCATE`, `CLUSTER` and `VACUUM FULL` also rewrite a table, but alter no column.
        let is_rewritten = self.file != old.file;
        for column in &self.columns {
            let name = || column.name.clone();
            let Some(before) = old.column(column) else {
                if column.has_default || is_rewritten {
                    return Some(Migration::ColumnFilled(name()));
                }
                if old.former_columns.contains(&column.name) {
                    return Some(Migration::ColumnReused(name()));
                }
                continue;
            };
            // The precision of a time decides its unit in records.
            let has_new_unit = column.of != before.of && before.of.is_time();
            // Sinks read the source's types only at a snapshot, and would round to the old scale.
            let has_lost_scale = before.of.precision_and_scale().is_some()
                && column.of.precision_and_scale().is_none();
            let has_new_label = before.labels.iter().any(|label| !column.labels.contains(label));
            let is_converted = is_rewritten && column.version != before.version;
            if has_new_unit || has_lost_scale || has_new_label || is_converted {
                return Some(Migration::ColumnConverted(name()));
            }
        }

        let has_new_key = self.key().next().is_some() && self.key().ne(old.key());
        has_new_key.then_some(Migration::KeyChanged)
    }

    /// The OIDs of the partitions that `other` lacks, or has with another file.
    pub fn partitions_not_in(&self, other: &Self) -> Vec<u32> {
        let Some(others) = &other.partitions else { return Vec::new() };
        let missing = self.partitions.iter().flatten().filter(|it| !others.contains(it));
        missing.map(|(oid, _)| *oid).collect()
    }

    /// Whether no key column was altered since `old`, so that keys still sort in the same way.
    pub fn has_key_of(&self, old: &Self) -> bool {
        self.columns.iter().filter(|it| it.is_key).eq(old.columns.iter().filter(|it| it.is_key))
    }

    fn column(&self, like: &ColumnShape) -> Option<&ColumnShape> {
        self.columns.iter().find(|it| it.number == like.number && it.name == like.name)
    }

    fn key(&self) -> impl Iterator<Item = i16> {
        self.columns.iter().filter(|column| column.is_key).map(|column| column.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(old: &TableShape, columns: &[(i16, &str)]) -> TableShape {
        let column = |&(number, name): &(i16, &str)| ColumnShape {
            number,
            name: name.to_owned(),
            of: Type::TEXT,
            version: 1,
            has_default: false,
            is_key: false,
            labels: Vec::new(),
        };
        let columns = columns.iter().map(column).collect();
        let mut shape = TableShape { columns, ..TableShape::default() };
        shape.inherit_former_columns(old);
        shape
    }

    #[test]
    fn a_new_column_needs_a_snapshot_if_its_name_was_used_before() {
        let first = after(&TableShape::default(), &[(1, "id"), (2, "name")]);
        let dropped = after(&first, &[(1, "id")]);
        let added = after(&dropped, &[(1, "id"), (3, "other")]);
        assert_eq!(added.migration_since(&dropped), None);

        let reused = after(&added, &[(1, "id"), (3, "other"), (4, "name")]);
        assert_eq!(reused.migration_since(&added), Some(Migration::ColumnReused("name".into())));
        assert!(reused.former_columns.is_empty());
    }

    #[test]
    fn a_renamed_column_differs_from_one_that_is_dropped_while_another_is_added() {
        let first = after(&TableShape::default(), &[(1, "a"), (2, "b")]);
        let second = after(&first, &[(1, "c"), (3, "d")]);
        assert_eq!(["a", "b"].map(|it| second.renamed_columns.get(it)), [Some("c"), None]);
    }
}
