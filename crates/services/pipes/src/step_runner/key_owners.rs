//! Remembers which input row was the last to get each recent key of a `key` step.
//!
//! In `UPDATE t SET place = place + 1`, a row takes a key before the row that had it gives it up. The
//! delete of that row's former key must then be left out.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use crate::pipe_record::Item;

/// The keys per generation, which take about 8 MiB.
const KEYS_MAX: usize = 1 << 18;

/// The hash of each key, with that of its row's topic and input key.
#[derive(Debug, Default)]
pub(super) struct KeyOwners {
    newer: BTreeMap<u64, u64>,
    older: BTreeMap<u64, u64>,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl KeyOwners {
    pub(super) fn note(&mut self, key: &[u8], input: &Item) {
        if input.key.is_none() {
            return;
        }
        if self.newer.len() >= KEYS_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(hash(key), hash((&input.topic, &input.key)));
    }

    /// Whether another row than that of `input` has got `key` last.
    pub(super) fn is_taken(&self, key: &[u8], input: &Item) -> bool {
        let key = hash(key);
        let owner = self.newer.get(&key).or_else(|| self.older.get(&key));
        owner.is_some_and(|owner| *owner != hash((&input.topic, &input.key)))
    }
}
