//! Remembers which input row was the last to get each recent key of a `key` step.
//!
//! In `UPDATE t SET place = place + 1`, a row takes a key before the row that had it gives it up. The
//! delete of that row's former key must then be left out.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use crate::commit_order::RecordOrder;
use crate::pipe_record::Item;

/// The number of recent keys whose rows a [`StepRunner`](super::StepRunner) remembers at least.
/// Twice as many take about 40 MiB.
pub const OWNED_KEYS_MIN: usize = 1 << 18;

/// The row of each key, by the key's hash.
#[derive(Debug, Default)]
pub(super) struct KeyOwners {
    newer: BTreeMap<u64, Owner>,
    older: BTreeMap<u64, Owner>,
}

/// The input record that gave a row its key.
#[derive(Clone, Copy, Debug)]
struct Owner {
    topic_hash: u64,
    key_hash: u64,
    partition: i32,
    order: RecordOrder,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl Owner {
    fn of(input: &Item) -> Self {
        let estimated =
            RecordOrder::Estimated { time_ms: input.timestamp_ms, lsn: None, has_old_key: false };
        Self {
            topic_hash: hash(&input.topic),
            key_hash: hash(&input.key),
            partition: input.partition,
            order: RecordOrder::numbered(input).unwrap_or(estimated),
        }
    }

    /// Whether it is the later change of one table. Within a partition, the offsets decide instead.
    fn follows(&self, other: &Self) -> bool {
        self.topic_hash == other.topic_hash
            && self.partition != other.partition
            && self.order > other.order
    }
}

impl KeyOwners {
    pub(super) fn note(&mut self, key: &[u8], input: &Item) {
        if input.key.is_some() {
            self.insert(hash(key), Owner::of(input));
        }
    }

    /// Adds the owners that `other` has found in records which are already written.
    pub(super) fn adopt(&mut self, other: Self) {
        for (key, owner) in other.newer.into_iter().chain(other.older) {
            if self.get(key).is_none_or(|known| owner.follows(known)) {
                self.insert(key, owner);
            }
        }
    }

    /// Whether another row than that of `input` has got `key` last.
    pub(super) fn is_taken(&self, key: &[u8], input: &Item) -> bool {
        let row = (hash(&input.topic), hash(&input.key));
        self.get(hash(key)).is_some_and(|owner| (owner.topic_hash, owner.key_hash) != row)
    }

    /// Whether a later change than `input`, in another partition, has got `key` already.
    pub(super) fn is_overtaken(&self, key: &[u8], input: &Item) -> bool {
        self.get(hash(key)).is_some_and(|owner| owner.follows(&Owner::of(input)))
    }

    fn get(&self, key: u64) -> Option<&Owner> {
        self.newer.get(&key).or_else(|| self.older.get(&key))
    }

    fn insert(&mut self, key: u64, owner: Owner) {
        if self.newer.len() >= OWNED_KEYS_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, owner);
    }
}
