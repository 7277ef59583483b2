//! The assignment algorithms: range, round-robin, sticky, colocated and failover.

use super::Subscription;
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

type Members = BTreeMap<String, Subscription>;
type Assignment = BTreeMap<String, Vec<TopicPartition>>;

/// Assigns each member a consecutive range of each topic's partitions. If the partitions do not
/// divide evenly, the first members get one extra partition each.
pub(super) fn range(members: &Members, counts: &BTreeMap<TopicName, i32>) -> Assignment {
    let order = in_order(members);
    let mut assignment = empty(members);
    for topic in topics(members) {
        let count = usize::try_from(counts.get(topic).copied().unwrap_or(0)).unwrap_or(0);
        let readers: Vec<&str> =
            order.iter().copied().filter(|m| members[*m].topics.contains(topic)).collect();
        let (each, extra) = (count / readers.len().max(1), count % readers.len().max(1));
        let mut next = 0;
        for (place, member) in readers.iter().enumerate() {
            let share = each + usize::from(place < extra);
            let partitions = assignment.entry((*member).to_owned()).or_default();
            partitions.extend((next..next + share).filter_map(|index| partition(topic, index)));
            next += share;
        }
    }
    assignment
}

/// Assigns each partition, in order, to the next member that subscribes to its topic.
pub(super) fn round_robin(members: &Members, counts: &BTreeMap<TopicName, i32>) -> Assignment {
    let order = in_order(members);
    let mut assignment = empty(members);
    let mut turn = 0;
    for partition in all(members, counts) {
        // The loop terminates because `all` returns only topics with a subscriber.
        while !members[order[turn % order.len()]].topics.contains(&partition.topic) {
            turn += 1;
        }
        assignment.entry(order[turn % order.len()].to_owned()).or_default().push(partition);
        turn += 1;
    }
    assignment
}

/// Assigns each partition to the first member that subscribes to its topic.
pub(super) fn failover(members: &Members, counts: &BTreeMap<TopicName, i32>) -> Assignment {
    let order = in_order(members);
    let mut assignment = empty(members);
    for partition in all(members, counts) {
        if let Some(first) = order.iter().find(|it| members[**it].topics.contains(&partition.topic))
        {
            assignment.entry((*first).to_owned()).or_default().push(partition);
        }
    }
    assignment
}

/// Computes a sticky partition assignment. Members first keep the partitions that they own, and
/// unowned partitions go to the members with the fewest. Partitions then move from the most to the
/// least loaded member until no move improves the balance.
pub(super) fn sticky(members: &Members, counts: &BTreeMap<TopicName, i32>) -> Assignment {
    let order = in_order(members);
    let owners = valid_owners(members);
    let mut assignment = empty(members);
    let mut open = Vec::new();
    for partition in all(members, counts) {
        let owner = owners.get(&partition).copied();
        match owner.filter(|owner| members[*owner].topics.contains(&partition.topic)) {
            Some(owner) => assignment.entry(owner.to_owned()).or_default().push(partition),
            None => open.push(partition),
        }
    }
    let reads = |member: &str, partition: &TopicPartition| {
        members[member].topics.contains(&partition.topic)
    };
    // Assign the partitions with the fewest subscribers first, so that the rest can even out the
    // load.
    open.sort_by_key(|p| members.values().filter(|m| m.topics.contains(&p.topic)).count());
    for partition in open {
        let least = order
            .iter()
            .filter(|member| reads(member, &partition))
            .min_by_key(|member| assignment[**member].len());
        if let Some(member) = least {
            assignment.entry((*member).to_owned()).or_default().push(partition);
        }
    }
    while let Some((from, to, index)) = helpful_move(&order, &assignment, reads) {
        let moved = assignment.entry(from).or_default().remove(index);
        assignment.entry(to).or_default().push(moved);
    }
    for partitions in assignment.values_mut() {
        partitions.sort_unstable();
    }
    assignment
}

/// Computes an assignment that keeps co-partitioned topics together: among topics with the same
/// subscribers, all partitions with the same index go to one member. Each member keeps the indexes
/// that it already owns, up to an even share. The remaining indexes go to the least loaded members.
pub(super) fn colocated(members: &Members, counts: &BTreeMap<TopicName, i32>) -> Assignment {
    let owners = valid_owners(members);
    let mut shared: BTreeMap<Vec<&str>, Vec<&TopicName>> = BTreeMap::new();
    for topic in topics(members) {
        let readers = in_order(members).into_iter().filter(|m| members[*m].topics.contains(topic));
        shared.entry(readers.collect()).or_default().push(topic);
    }
    let mut assignment = empty(members);
    for (readers, topics) in shared {
        let count = |topic: &&TopicName| counts.get(*topic).copied().unwrap_or(0).max(0);
        let pieces = topics.iter().map(count).max().unwrap_or(0);
        let all = usize::try_from(pieces).unwrap_or(0);
        // Every member gets `each` units, and `more` members get one extra.
        let (each, mut more) = (all / readers.len().max(1), all % readers.len().max(1));
        let mut loads: BTreeMap<&str, usize> = readers.iter().map(|reader| (*reader, 0)).collect();
        let of_piece = |piece: i32| {
            let of_topic = topics.iter().filter(move |topic| piece < count(topic));
            of_topic
                .map(move |topic| TopicPartition::new((*topic).clone(), PartitionIndex::new(piece)))
        };
        let mut open = Vec::new();
        for piece in 0..pieces {
            let owner = of_piece(piece).find_map(|partition| owners.get(&partition).copied());
            match owner.and_then(|owner| Some((owner, loads.get_mut(owner)?))) {
                Some((owner, load)) if *load < each || *load == each && more > 0 => {
                    more -= usize::from(*load == each);
                    *load += 1;
                    assignment.entry(owner.to_owned()).or_default().extend(of_piece(piece));
                }
                _ => open.push(piece),
            }
        }
        for piece in open {
            let least = readers.iter().min_by_key(|reader| loads.get(**reader));
            let Some(reader) = least else { break };
            *loads.entry(reader).or_default() += 1;
            assignment.entry((*reader).to_owned()).or_default().extend(of_piece(piece));
        }
    }
    assignment
}

/// Finds a partition to move from its owner to a member that has at least two partitions fewer.
/// Each such move lowers the sum of the squared partition counts, so balancing terminates.
fn helpful_move(
    order: &[&str],
    assignment: &Assignment,
    reads: impl Fn(&str, &TopicPartition) -> bool,
) -> Option<(String, String, usize)> {
    let mut by_load: Vec<&str> = order.to_vec();
    by_load.sort_by_key(|member| assignment[*member].len());
    for to in &by_load {
        for from in by_load.iter().rev() {
            if assignment[*from].len() < assignment[*to].len() + 2 {
                break;
            }
            if let Some(index) = assignment[*from].iter().rposition(|p| reads(to, p)) {
                return Some(((*from).to_owned(), (*to).to_owned(), index));
            }
        }
    }
    None
}

/// Maps each partition to the group member that owns it. If several members claim a partition, the
/// one with the latest group generation wins. A tie leaves the partition without an owner.
pub(super) fn valid_owners(members: &Members) -> BTreeMap<TopicPartition, &str> {
    let mut claims: BTreeMap<TopicPartition, (i32, Option<&str>)> = BTreeMap::new();
    for (member, subscription) in members {
        for partition in &subscription.owned {
            let claim = (subscription.generation, Some(member.as_str()));
            claims
                .entry(partition.clone())
                .and_modify(|known| match known.0.cmp(&claim.0) {
                    std::cmp::Ordering::Less => *known = claim,
                    std::cmp::Ordering::Equal => known.1 = None,
                    std::cmp::Ordering::Greater => {}
                })
                .or_insert(claim);
        }
    }
    claims.into_iter().filter_map(|(partition, (_, owner))| Some((partition, owner?))).collect()
}

/// Returns the group's member IDs in assignment order: static members first, sorted by instance ID,
/// then the others, sorted by member ID.
fn in_order(members: &Members) -> Vec<&str> {
    let mut order: Vec<&str> = members.keys().map(String::as_str).collect();
    order.sort_by_key(|member| {
        let instance_id = members[*member].instance_id.as_deref();
        (instance_id.is_none(), instance_id, *member)
    });
    order
}

fn empty(members: &Members) -> Assignment {
    members.keys().map(|member| (member.clone(), Vec::new())).collect()
}

fn topics(members: &Members) -> BTreeSet<&TopicName> {
    members.values().flat_map(|member| &member.topics).collect()
}

/// All partitions of all subscribed topics, sorted.
fn all(members: &Members, counts: &BTreeMap<TopicName, i32>) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for topic in topics(members) {
        let count = usize::try_from(counts.get(topic).copied().unwrap_or(0)).unwrap_or(0);
        partitions.extend((0..count).filter_map(|index| partition(topic, index)));
    }
    partitions
}

fn partition(topic: &TopicName, index: usize) -> Option<TopicPartition> {
    let index = i32::try_from(index).ok()?;
    Some(TopicPartition::new(topic.clone(), PartitionIndex::new(index)))
}
