//! Finds what records reveal about a table's columns: which of them the topic fills, and the unit of
//! those that store counts of times. The sink stores both before it writes such a record.

use std::collections::BTreeMap;

use keld_schemas::TypeTree;

use super::TargetTable;
use super::envelope::{self, Fields, Operation};
use crate::pipe_record::Item;

impl TargetTable {
    /// The columns for which `items` have the first field or the first count, each with the
    /// nanoseconds in the unit of that count.
    pub fn new_fields(&self, items: &[Item]) -> BTreeMap<String, Option<i64>> {
        let mut found: BTreeMap<String, Option<i64>> = BTreeMap::new();
        for item in items {
            let Ok(Operation::Upsert(row, types)) = envelope::operation(item) else { continue };
            for (name, unit_ns) in self.new_fields_of(item, &row, &types) {
                let first = found.entry(name.to_owned()).or_default();
                *first = first.or(unit_ns);
            }
        }
        found
    }

    /// Like [`Self::new_fields`], for the `row` of one `item`.
    pub(super) fn new_fields_of<'a>(
        &'a self,
        item: &'a Item,
        row: &'a Fields,
        types: &'a TypeTree,
    ) -> impl Iterator<Item = (&'a str, Option<i64>)> {
        let has_counts = types.has_leaves() || item.key_types.has_leaves();
        self.columns.iter().filter_map(move |column| {
            let may_gain_unit = has_counts && column.unit_ns.is_none() && !column.is_verbatim;
            if column.is_filled && !may_gain_unit {
                return None;
            }

            let types = match row.get(&column.name) {
                Some(value) if value.is_null() => None,
                Some(_) => Some(types.field(&column.name)),
                None if !self.keys.contains(&column.name) => return None,
                None if item.key_types.leaf().is_some() => Some(&item.key_types),
                None => Some(item.key_types.field(&column.name)),
            };
            let unit_ns = types.filter(|_| may_gain_unit).and_then(|it| column.count_unit(it));
            (!column.is_filled || unit_ns.is_some()).then_some((column.name.as_str(), unit_ns))
        })
    }
}
