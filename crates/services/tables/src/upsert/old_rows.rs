//! Finds the row that an update or a delete without a key replaces, by the values of its old image.
//!
//! Equal rows are indistinguishable, so any one of them is deleted. The order of changes does not
//! matter within a commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::column_mapping::{Layout, OTHER};
use crate::datum::Datum;
use crate::iceberg_schema::Schema;
use crate::key_positions::{KeyHash, key_hash};
use crate::packed_values::pack;
use crate::row_encoding::RowEncoder;
use crate::row_stages::{PendingRow, Row, StoredValues};

/// The old rows that have yet to be found.
#[derive(Debug, Default)]
pub(super) struct OldRows {
    /// For each column, whether it has the row's content instead of its position.
    is_compared: Vec<bool>,
    /// The number of wanted rows, by the hash of their content.
    wanted: BTreeMap<KeyHash, usize>,
}

impl OldRows {
    /// Looks for the old rows of `changes` among the new `rows`, and removes them there.
    pub(super) fn new(
        layout: &Layout,
        schema: &Schema,
        changes: &[Arc<Row>],
        rows: &mut Vec<PendingRow>,
    ) -> Self {
        let names = schema.fields.iter().map(|field| &field.name);
        let is_compared = names.map(|name| name == OTHER || !layout.is_own(name)).collect();
        let mut old = Self { is_compared, wanted: BTreeMap::new() };

        let stored = StoredValues::default();
        let mut encoder = RowEncoder::new(layout, schema, &stored);
        for row in changes {
            let hash = old.hash(&encoder.encode_old(row));
            *old.wanted.entry(hash).or_default() += 1;
        }
        rows.retain(|it| {
            it.row.key().is_some() || old.is_empty() || !old.take(&encoder.encode(it))
        });
        old
    }

    pub(super) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Whether the row with `values` in all columns is wanted. It then counts as found.
    pub(super) fn take(&mut self, values: &[Datum]) -> bool {
        let hash = self.hash(values);
        let Some(count) = self.wanted.get_mut(&hash) else { return false };
        *count -= 1;
        if *count == 0 {
            self.wanted.remove(&hash);
        }
        true
    }

    fn hash(&self, values: &[Datum]) -> KeyHash {
        let mut bytes = Vec::new();
        for (value, _) in values.iter().zip(&self.is_compared).filter(|(_, is)| **is) {
            pack(std::slice::from_ref(value), &mut bytes);
        }
        key_hash(&bytes)
    }
}
