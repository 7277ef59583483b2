//! The leader epochs of mirrors.
//!
//! Batches keep the epochs of their source. What this cluster writes after a failover must have epochs
//! that the source never has, whatever becomes of it: then a log's history tells whose records are
//! whose, and the former source finds the common point by its own epochs. So mirrors have leader epochs
//! in a million of their own, above that of the source, and in it a thousand by the cluster's id, as
//! two mirrors of one source may both be failed over.

use keld_types::LeaderEpoch;

const MILLION: i32 = 1_000_000;
const THOUSAND: i32 = 1_000;

/// The least leader epoch of a mirror in cluster `cluster`, whose source is in epoch `source`.
pub fn epoch_above(source: LeaderEpoch, cluster: &str) -> LeaderEpoch {
    let above = (source.get().max(0) / MILLION).saturating_add(1).saturating_mul(MILLION);
    LeaderEpoch::new(above.saturating_add(place(cluster)))
}

/// Whether a partition that has come to this epoch is, or was, that of a mirror.
pub fn has_epochs_of_mirrors(leader: LeaderEpoch) -> bool {
    leader.get() >= MILLION
}

/// The least epoch in which cluster `cluster` itself may have written to a partition that it leads in
/// epoch `leader`, if that was a mirror: older ones are of its source.
pub fn own_epochs(leader: LeaderEpoch, cluster: &str) -> Option<LeaderEpoch> {
    let least = LeaderEpoch::new((leader.get() / MILLION * MILLION).saturating_add(place(cluster)));
    (has_epochs_of_mirrors(leader) && least <= leader).then_some(least)
}

/// Where a cluster's epochs begin in a million.
fn place(cluster: &str) -> i32 {
    // FNV-1a.
    let hash = cluster
        .bytes()
        .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    i32::try_from(hash % 1000).unwrap_or(0) * THOUSAND
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_is_above_its_source_and_apart_from_others() {
        let epoch = |source, cluster| epoch_above(LeaderEpoch::new(source), cluster).get();
        let (west, east) = (epoch(7, "west"), epoch(7, "east"));
        assert!(west != east && west > 7 && west < 2 * MILLION, "{west} {east}");
        assert_eq!(epoch(999_999, "west"), west);
        // There and back again.
        let back = epoch(west + 3, "home");
        assert!(back > west + 3 && back < 3 * MILLION, "{back}");
        assert_eq!(epoch(i32::MAX, "west"), i32::MAX);
    }

    #[test]
    fn what_a_cluster_wrote_itself_is_told_by_the_epoch() {
        let own = |leader: i32| own_epochs(LeaderEpoch::new(leader), "west").map(LeaderEpoch::get);
        let first = epoch_above(LeaderEpoch::new(7), "west").get();
        assert_eq!(own(7), None);
        // After more elections than a thousand has room for, too.
        for later in [0, 1, 1500] {
            assert_eq!(own(first + later), Some(first));
        }
        assert_eq!(own(first + MILLION), Some(first + MILLION));
    }
}
