//! Decides which catalogs a restore could mean, when several have records for it.
//!
//! A catalog is superseded by one that was restored from it and carried on in its place. The newest
//! catalog need not be the right one: it can be that of a drill, or of topics that a deployment
//! created again.

use crate::stored_id::Id;
use std::collections::BTreeSet;

/// What one catalog has of the topics to restore.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// The IDs of the topics that have records.
    pub topics: BTreeSet<Id>,
    /// The IDs of the topics from which the catalog's topics were restored or undeleted.
    pub ancestors: BTreeSet<Id>,
    /// The time of the catalog's oldest mark, in Unix milliseconds.
    pub oldest_ms: i64,
    /// The time of the catalog's newest mark, in Unix milliseconds.
    pub newest_ms: i64,
    /// Whether the catalog's cluster owns the store's prefix.
    pub is_owner: bool,
    /// Whether the catalog is that of the cluster that restores.
    pub is_current: bool,
}

impl History {
    fn supersedes(&self, earlier: &Self) -> bool {
        // A drill leaves the prefix to the cluster that it was restored from.
        (self.is_current || !earlier.is_owner)
            && earlier.newest_ms < self.oldest_ms
            && earlier.topics.is_subset(&self.ancestors)
    }
}

/// Returns the positions of the `histories` that no other supersedes.
pub fn current_histories(histories: &[History]) -> Vec<usize> {
    let is_current = |history: &History| !histories.iter().any(|it| it.supersedes(history));
    histories.iter().enumerate().filter(|(_, it)| is_current(it)).map(|(at, _)| at).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::Uuid;

    fn history(topics: &[u64], ancestors: &[u64], oldest_ms: i64) -> History {
        let ids = |numbers: &[u64]| numbers.iter().map(|it| Id(Uuid::from_parts(1, *it))).collect();
        History {
            topics: ids(topics),
            ancestors: ids(ancestors),
            oldest_ms,
            newest_ms: oldest_ms + 9,
            ..History::default()
        }
    }

    #[test]
    fn only_a_complete_successor_supersedes_a_catalog() {
        let lost = history(&[1, 2], &[], 0);
        let restored = history(&[3, 4], &[1, 2], 10);
        let chain = [history(&[5], &[3, 4], 20), restored.clone(), lost.clone()];
        assert_eq!(current_histories(&chain), [0]);

        let created_again = history(&[3, 4], &[], 10);
        let restored_in_part = history(&[3], &[1], 10);
        let beside = history(&[3, 4], &[1, 2], 5);
        for other in [created_again, restored_in_part, beside] {
            assert_eq!(current_histories(&[other, lost.clone()]), [0, 1]);
        }
        assert_eq!(current_histories(&[restored, History { is_owner: true, ..lost }]), [0, 1]);
    }
}
