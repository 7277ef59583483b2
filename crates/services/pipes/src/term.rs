//! Says which cluster may write the destinations of an application's pipes (`docs/design/failover.md`).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A cluster's turn as the primary. The default is that of a cluster that has taken over from none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Term {
    /// Grows with each promotion and failover.
    pub number: u64,
    /// The ID of the cluster.
    pub cluster: String,
    /// The IDs of the clusters that have had earlier terms.
    pub predecessors: BTreeSet<String>,
}

impl Term {
    /// The term of `cluster`, which had this one, after it has taken over from `source` in `theirs`.
    #[must_use]
    pub fn after(&self, cluster: &str, (source, theirs): (&str, &Self)) -> Self {
        let mut predecessors = theirs.predecessors.clone();
        predecessors.insert(source.to_owned());
        // A repeated takeover keeps its term.
        let is_repeated = self.number > theirs.number && self.predecessors == predecessors;
        let number = if is_repeated { self.number } else { self.number.max(theirs.number) + 1 };
        Self { number, cluster: cluster.to_owned(), predecessors }
    }

    /// Whether `cluster`, which has this term, must not write a destination that `found` has claimed.
    /// An unrelated cluster may, such as one that was restored from a backup.
    pub fn is_replaced_by(&self, cluster: &str, found: &Self) -> bool {
        let is_related = found.predecessors.contains(cluster)
            || !found.predecessors.is_disjoint(&self.predecessors);
        found.cluster != cluster && found.number >= self.number && is_related
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_of_related_clusters_writes() {
        let first = Term::default();
        let standby = Term::default().after("b", ("a", &first));
        assert_eq!(standby.after("b", ("a", &first)), standby);
        assert!(first.is_replaced_by("a", &standby) && !standby.is_replaced_by("b", &standby));
        assert!(!first.is_replaced_by("restored", &standby));

        let rival = Term::default().after("c", ("a", &first));
        assert!(rival.is_replaced_by("c", &standby));

        let home = first.after("a", ("b", &standby));
        assert!(standby.is_replaced_by("b", &home) && !home.is_replaced_by("a", &standby));
        let again = standby.after("b", ("a", &home));
        assert!(home.is_replaced_by("a", &again) && !again.is_replaced_by("b", &home));
    }
}
