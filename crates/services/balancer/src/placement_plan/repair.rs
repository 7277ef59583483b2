//! Plans the moves that protect data: replacing the replicas on dead and drained brokers and on
//! failed disks, and spreading replicas across racks. Also plans the moves into leader racks.

use std::collections::BTreeMap;

use keld_types::{BrokerId, TopicPartition};

use super::Policy;
use super::reason::{Obstacle, Reason};
use super::working_layout::Draft;

/// Replaces the replicas of dead and drained brokers and failed disks, then spreads each partition
/// over as many racks as there are. Returns the replicas that cannot leave their broker.
pub(super) fn repair(draft: &mut Draft<'_>, policy: &Policy) -> Vec<Obstacle> {
    let brokers: Vec<(BrokerId, Option<Reason>)> =
        draft.brokers.iter().map(|broker| (broker.id, policy.leaving(broker.id))).collect();
    let leaving = |name: &TopicPartition, broker: usize| {
        let (id, reason) = brokers[broker];
        let is_lost = || !policy.lost.is_empty() && policy.lost.contains(&(name.clone(), id));
        reason.or_else(|| is_lost().then_some(Reason::FailedDisk(id)))
    };
    let is_broken = |index: &usize| {
        let name = draft.partitions[*index].name;
        let mut replicas = draft.partitions[*index].replicas.iter();
        replicas
            .any(|broker| leaving(name, *broker).is_some() || shares_rack(draft, *index, *broker))
    };
    let mut broken: Vec<usize> = (0..draft.partitions.len()).filter(is_broken).collect();
    // Placing the largest first leaves the small ones to fill the gaps.
    broken.sort_by(|a, b| draft.partitions[*b].bytes.total_cmp(&draft.partitions[*a].bytes));
    let mut stranded: BTreeMap<usize, Vec<&TopicPartition>> = BTreeMap::new();
    for index in broken {
        let name = draft.partitions[index].name;
        let has_source = draft.partitions[index].current.leader.is_some();
        let replicas = draft.partitions[index].replicas.clone();
        for from in replicas.iter().copied() {
            let Some(reason) = leaving(name, from) else { continue };
            match destination(draft, index, from).filter(|_| has_source) {
                Some(to) => draft.replace(index, from, to, reason),
                None => stranded.entry(from).or_default().push(name),
            }
        }
        // Backwards, so that a follower moves rather than the leader.
        for from in replicas.into_iter().rev().filter(|from| leaving(name, *from).is_none()) {
            if has_source
                && shares_rack(draft, index, from)
                && let Some(to) = destination(draft, index, from)
                && !draft.uses_rack(index, from, draft.brokers[to].rack)
            {
                let (old, new) = (draft.brokers[from].id, draft.brokers[to].id);
                draft.replace(index, from, to, Reason::SharedRack { from: old, to: new });
            }
        }
    }
    let obstacle = |(broker, partitions): (usize, Vec<&TopicPartition>)| {
        Some(Obstacle::stranded(
            leaving(partitions.first()?, broker)?,
            draft.brokers[broker].id,
            &partitions,
        ))
    };
    stranded.into_iter().filter_map(obstacle).collect()
}

/// Puts the first replica of each partition in its topic's leader rack. If no replica is there, one
/// moves. That cannot lower the number of racks, because the partition did not use this one.
pub(super) fn lead_from_racks(draft: &mut Draft<'_>) {
    for index in 0..draft.partitions.len() {
        let partition = &draft.partitions[index];
        let Some(rack) = partition.leader_rack else { continue };
        let Some(&first) = partition.replicas.first() else { continue };
        // A repair must end in the order that the controller would give the replicas.
        let must_stay = partition.is_pinned && partition.reasons.is_empty();
        if must_stay || draft.may_lead(index, first) {
            continue;
        }

        let in_rack = || draft.members.iter().copied().filter(|it| draft.brokers[*it].rack == rack);
        let reason = |to: usize| Reason::LeaderRack(draft.brokers[to].id);
        if let Some(to) = in_rack().find(|it| partition.replicas.contains(it)) {
            draft.promote(index, to, reason(to));
        } else if !partition.is_pinned && !draft.uses_rack(index, first, rack) {
            let load = |it: &usize| draft.disk.ratio(*it) + draft.replicas.ratio(*it);
            let with_room = in_rack().filter(|it| draft.can_take(index, *it));
            if let Some(to) = with_room.min_by(|a, b| load(a).total_cmp(&load(b))) {
                draft.replace(index, first, to, reason(to));
            }
        }
    }
}

fn shares_rack(draft: &Draft<'_>, partition: usize, broker: usize) -> bool {
    draft.uses_rack(partition, broker, draft.brokers[broker].rack)
}

/// Chooses the broker that takes over a replica: one in an unused rack if possible, among those one
/// in the leader rack if the partition needs it, and then the least loaded.
fn destination(draft: &Draft<'_>, partition: usize, from: usize) -> Option<usize> {
    let mut best: Option<((bool, bool, f64), usize)> = None;
    let needed_rack = draft.partitions[partition].leader_rack;
    let needed_rack = needed_rack.filter(|rack| !draft.uses_rack(partition, from, *rack));
    for to in draft.members.iter().copied() {
        let load = draft.disk.ratio(to) + draft.replicas.ratio(to);
        if best.is_some_and(|(rank, _)| rank <= (false, false, load))
            || !draft.can_take(partition, to)
        {
            continue;
        }
        let rack = draft.brokers[to].rack;
        let is_elsewhere = needed_rack.is_some_and(|needed| needed != rack);
        let rank = (draft.uses_rack(partition, from, rack), is_elsewhere, load);
        if best.is_none_or(|(best, _)| rank < best) {
            best = Some((rank, to));
        }
    }
    best.map(|(_, to)| to)
}
