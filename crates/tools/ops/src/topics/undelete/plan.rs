//! Chooses the replica from which each partition of a deleted topic comes back.

use std::collections::{BTreeMap, BTreeSet};

use keld_diagnostics::{DeletedPartition, DeletedTopic, KeptReplica};
use keld_types::BrokerId;

/// The replica that leads a partition after the undelete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Source {
    pub(super) broker: BrokerId,
    /// The offsets of the replica that the broker kept after the topic was deleted. All zero if no
    /// broker kept the partition.
    pub(super) kept: KeptReplica,
    /// Whether the replica has every committed record.
    pub(super) is_complete: bool,
}

/// Picks the replica from which partition `index` of a deleted topic is restored: the last leader,
/// else another complete replica, else the longest one.
///
/// `records` holds what each broker has kept of the topic. Returns `None` if it is empty.
pub(super) fn source(
    records: &BTreeMap<BrokerId, DeletedTopic>,
    index: i32,
    partition: &DeletedPartition,
) -> Option<Source> {
    let kept_by = |broker: BrokerId, is_complete: bool| {
        Some(Source { broker, kept: *records.get(&broker)?.replicas.get(&index)?, is_complete })
    };
    let complete = partition.complete.iter().find_map(|id| kept_by(BrokerId::new(*id), true));
    let longest = || {
        let kept = records.keys().filter_map(|broker| kept_by(*broker, false));
        kept.max_by_key(|source| source.kept.end)
    };
    let empty = || {
        let assigned = partition.replicas.iter().map(|id| BrokerId::new(*id));
        let broker = assigned.chain(records.keys().copied()).find(|id| records.contains_key(id))?;
        Some(Source { broker, kept: KeptReplica::default(), is_complete: false })
    };
    complete.or_else(longest).or_else(empty)
}

/// Builds the replica list of each partition to undelete: first the broker whose replica it is
/// restored from, then the brokers that held it before. If `live` is given, only live brokers are
/// used, and other live brokers replace those that are gone.
pub(super) fn assignments(
    partitions: &[DeletedPartition],
    sources: &[Source],
    live: Option<&BTreeSet<BrokerId>>,
) -> Vec<Vec<BrokerId>> {
    // A new topic has one replication factor. A reassignment may have left several.
    let factor = partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(1);
    let assign = |(index, (partition, source)): (usize, (&DeletedPartition, &Source))| {
        let former = partition.replicas.iter().map(|id| BrokerId::new(*id));
        let former = former.filter(|id| live.is_none_or(|live| live.contains(id)));
        let count = live.map_or(0, BTreeSet::len);
        let spare = live.into_iter().flatten().copied().cycle().skip(index % count.max(1));
        let mut replicas = vec![source.broker];
        for broker in former.chain(spare.take(count)) {
            if replicas.len() < factor && !replicas.contains(&broker) {
                replicas.push(broker);
            }
        }
        replicas
    };
    partitions.iter().zip(sources).enumerate().map(assign).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keeping(ends: &[(i32, Option<i64>)]) -> BTreeMap<BrokerId, DeletedTopic> {
        let record = |end: Option<i64>| DeletedTopic {
            replicas: end
                .map(|end| (0, KeptReplica { end, ..Default::default() }))
                .into_iter()
                .collect(),
            ..DeletedTopic::default()
        };
        ends.iter().map(|(broker, end)| (BrokerId::new(*broker), record(*end))).collect()
    }

    fn partition() -> DeletedPartition {
        DeletedPartition { replicas: vec![1, 2, 3], complete: vec![2, 1], leader_epoch: 4 }
    }

    #[test]
    fn only_a_replica_that_was_in_sync_is_complete() {
        let pick = |ends: &[(i32, Option<i64>)]| {
            let source = source(&keeping(ends), 0, &partition()).unwrap();
            (source.broker.get(), source.is_complete)
        };
        assert_eq!(pick(&[(1, Some(5)), (2, Some(5)), (3, Some(9))]), (2, true));
        assert_eq!(pick(&[(1, Some(5)), (2, None), (3, Some(9))]), (1, true));
        assert_eq!(pick(&[(2, None), (3, Some(9))]), (3, false));
        assert_eq!(pick(&[(3, None), (4, None)]), (3, false));
    }

    #[test]
    fn live_brokers_replace_those_that_are_gone() {
        let sources = [source(&keeping(&[(2, Some(5))]), 0, &partition()).unwrap()];
        let assign = |live: Option<&[i32]>| {
            let live = live.map(|live| live.iter().map(|id| BrokerId::new(*id)).collect());
            let assigned = assignments(&[partition()], &sources, live.as_ref()).remove(0);
            assigned.into_iter().map(BrokerId::get).collect::<Vec<_>>()
        };
        assert_eq!(assign(None), [2, 1, 3]);
        assert_eq!(assign(Some(&[2, 3, 4, 5])), [2, 3, 4]);
        assert_eq!(assign(Some(&[2, 3])), [2, 3]);
    }
}
