//! The leader epochs of a cluster link's mirror topics.
//!
//! Mirrored batches keep the source's leader epochs. Batches that this cluster writes after a
//! failover need epochs that the source will never use. The log then shows which cluster wrote each
//! record, and the former source can find the divergence point. A mirror's epochs therefore start
//! above the next multiple of one million. A hash of the cluster ID selects a range of a thousand
//! epochs from there, because two mirrors of one source may both be failed over.

use keld_types::LeaderEpoch;

const MILLION: i32 = LeaderEpoch::PER_CLUSTER;
const THOUSAND: i32 = 1_000;

/// The amount by which a topic's leader epochs rise when it gets another name. Leaders recognize
/// the producer state of the earlier name by it (`docs/design/rename.md`).
pub const RENAME_EPOCH_STEP: i32 = 500;

/// The highest accepted value of `keld.mirror.epoch`, the topic option that sets a mirror's lowest
/// leader epoch. A leader epoch that reaches `i32::MAX` stops increasing and no longer fences old
/// leaders; this limit leaves room for 147 million elections.
pub(crate) const MIRROR_EPOCH_MAX: i32 = 2_000 * MILLION;

/// Returns the minimum leader epoch for a mirror topic whose source topic is in leader epoch
/// `source`. It is the next multiple of one million above `source`, plus an amount derived from the
/// ID of the mirroring `cluster`.
pub fn epoch_above(source: LeaderEpoch, cluster: &str) -> LeaderEpoch {
    let above = (source.get().max(0) / MILLION).saturating_add(1).saturating_mul(MILLION);
    LeaderEpoch::new(above.saturating_add(cluster_offset(cluster)))
}

/// Whether a partition with leader epoch `leader` is or was a cluster link's mirror. Mirrors use
/// leader epochs of one million and above.
pub fn has_epochs_of_mirrors(leader: LeaderEpoch) -> bool {
    leader.get() >= MILLION
}

/// Returns the lowest leader epoch that the cluster with ID `cluster` can have used for its own
/// writes to a former mirror partition, after its last failover. Batches mirrored before that
/// failover have lower epochs. `leader` is the partition's current leader epoch. Returns `None` if
/// the partition never was a mirror.
pub fn own_epochs(leader: LeaderEpoch, cluster: &str) -> Option<LeaderEpoch> {
    let least = LeaderEpoch::new(
        (leader.get() / MILLION * MILLION).saturating_add(cluster_offset(cluster)),
    );
    (has_epochs_of_mirrors(leader) && least <= leader).then_some(least)
}

/// Whether a batch of `epoch` was written in the cluster with ID `cluster`, after a failover.
pub fn is_own_epoch(epoch: LeaderEpoch, cluster: &str) -> bool {
    own_epochs(epoch, cluster).is_some_and(|least| epoch.get() - least.get() < THOUSAND)
}

/// Returns the start of the range of leader epochs that the cluster with ID `cluster` uses for its
/// mirror topics, relative to a multiple of one million. Each cluster uses a range of a thousand
/// epochs, chosen by a hash of its ID, so that two mirrors of one source are unlikely to use the
/// same epochs.
fn cluster_offset(cluster: &str) -> i32 {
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
    fn mirror_epoch_exceeds_the_source_epoch_and_differs_per_cluster() {
        let epoch = |source, cluster| epoch_above(LeaderEpoch::new(source), cluster).get();
        let (west, east) = (epoch(7, "west"), epoch(7, "east"));
        assert!(west != east && west > 7 && west < 2 * MILLION, "{west} {east}");
        assert_eq!(epoch(999_999, "west"), west);
        // A failback after a failover.
        let back = epoch(west + 3, "home");
        assert!(back > west + 3 && back < 3 * MILLION, "{back}");
        assert_eq!(epoch(i32::MAX, "west"), i32::MAX);
    }

    #[test]
    fn the_epoch_identifies_batches_written_since_the_failover() {
        let own = |leader: i32| own_epochs(LeaderEpoch::new(leader), "west").map(LeaderEpoch::get);
        let first = epoch_above(LeaderEpoch::new(7), "west").get();
        assert_eq!(own(7), None);
        // Also after more than a thousand elections.
        for later in [0, 1, 1500] {
            assert_eq!(own(first + later), Some(first));
        }
        assert_eq!(own(first + MILLION), Some(first + MILLION));
    }
}
