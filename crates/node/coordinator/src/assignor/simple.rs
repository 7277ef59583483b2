//! The share group assignor. If members outnumber partitions, several members share a partition.
//!
//! Every subscribed partition gets a member, and the members are spread as evenly as possible.
//! Members keep their previous partitions where balance allows.

use super::{Assignment, Subscriber};
use keld_types::{PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};

type PartitionKey = (TopicId, PartitionIndex);

/// Assigns `partitions` to the members of a share group. Returns one assignment per member, in the
/// order in which the members are given.
pub(crate) fn assign_shared(
    readers: &[Subscriber<'_>],
    partitions: &BTreeMap<TopicId, &BTreeSet<PartitionIndex>>,
) -> Vec<Assignment> {
    let mut assigned = vec![Assignment::new(); readers.len()];
    let Some(first) = readers.first() else { return assigned };
    let places = |topic: &TopicId| -> Vec<PartitionKey> {
        let partitions = partitions.get(topic).into_iter().copied().flatten();
        partitions.map(|partition| (*topic, *partition)).collect()
    };
    if readers.iter().all(|reader| reader.topics == first.topics) {
        // With identical subscriptions, balance across all topics together.
        let places: Vec<PartitionKey> = first.topics.iter().flat_map(places).collect();
        let all: Vec<usize> = (0..readers.len()).collect();
        distribute(readers, &all, &places, &mut assigned);
        return assigned;
    }
    for topic in partitions.keys() {
        let takers = readers.iter().enumerate().filter(|(_, it)| it.topics.contains(topic));
        let takers: Vec<usize> = takers.map(|(place, _)| place).collect();
        distribute(readers, &takers, &places(topic), &mut assigned);
    }
    assigned
}

/// Spreads the partitions in `places` evenly over some of a share group's members, and adds the
/// result to `assigned`. `readers` lists all members, and `takers` has the indexes of those that
/// get partitions. Every partition gets the same number of members.
fn distribute(
    readers: &[Subscriber<'_>],
    takers: &[usize],
    places: &[PartitionKey],
    assigned: &mut [Assignment],
) {
    if takers.is_empty() || places.is_empty() {
        return;
    }
    let each = takers.len().div_ceil(places.len());
    let seats = each * places.len();
    let mut taken: BTreeMap<PartitionKey, usize> = places.iter().map(|place| (*place, 0)).collect();
    // Each member's quota, as even as integer division allows.
    let part = |index: usize| {
        (seats * (index + 1)).div_ceil(takers.len()) - (seats * index).div_ceil(takers.len())
    };
    let mut wanting = Vec::with_capacity(takers.len());
    for (index, taker) in takers.iter().enumerate() {
        let mut held: BTreeSet<PartitionKey> = BTreeSet::new();
        for (topic, partitions) in readers[*taker].before {
            for partition in partitions {
                let place = (*topic, *partition);
                let Some(count) = taken.get_mut(&place).filter(|count| **count < each) else {
                    continue;
                };
                if held.len() < part(index) {
                    *count += 1;
                    held.insert(place);
                }
            }
        }
        wanting.push((*taker, part(index), held));
    }
    // Fill the partitions with the fewest members first.
    let mut free: BTreeSet<(usize, PartitionKey)> =
        taken.iter().map(|(place, count)| (*count, *place)).collect();
    for (taker, part, mut held) in wanting {
        let room = part.saturating_sub(held.len());
        let fitting = free.iter().filter(|(count, place)| *count < each && !held.contains(place));
        let chosen: Vec<(usize, PartitionKey)> = fitting.take(room).copied().collect();
        for (count, place) in chosen {
            free.remove(&(count, place));
            free.insert((count + 1, place));
            held.insert(place);
        }
        for (topic, partition) in held {
            assigned[taker].entry(topic).or_default().insert(partition);
        }
    }
}
