//! For share groups: partitions have several readers where there are more members than partitions.
//!
//! Every partition has a reader as long as anybody reads its topic, all have equally many as far as that
//! goes, and members keep what they had where that leaves the others their part.

use super::{Assignment, Reader};
use keld_types::{PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// A partition of a topic.
type Place = (TopicId, PartitionIndex);

/// What each reader is to have, in their order, of these partitions.
pub(crate) fn assign_shared(
    readers: &[Reader<'_>],
    partitions: &BTreeMap<TopicId, &BTreeSet<PartitionIndex>>,
) -> Vec<Assignment> {
    let mut assigned = vec![Assignment::new(); readers.len()];
    let Some(first) = readers.first() else { return assigned };
    let places = |topic: &TopicId| -> Vec<Place> {
        let partitions = partitions.get(topic).into_iter().copied().flatten();
        partitions.map(|partition| (*topic, *partition)).collect()
    };
    if readers.iter().all(|reader| reader.topics == first.topics) {
        // All read the same: what counts is how many partitions each has of all topics together.
        let places: Vec<Place> = first.topics.iter().flat_map(places).collect();
        let all: Vec<usize> = (0..readers.len()).collect();
        share_out(readers, &all, &places, &mut assigned);
        return assigned;
    }
    for topic in partitions.keys() {
        let takers = readers.iter().enumerate().filter(|(_, it)| it.topics.contains(topic));
        let takers: Vec<usize> = takers.map(|(place, _)| place).collect();
        share_out(readers, &takers, &places(topic), &mut assigned);
    }
    assigned
}

/// Gives each place equally many of the takers.
fn share_out(
    readers: &[Reader<'_>],
    takers: &[usize],
    places: &[Place],
    assigned: &mut [Assignment],
) {
    if takers.is_empty() || places.is_empty() {
        return;
    }
    let each = takers.len().div_ceil(places.len());
    let seats = each * places.len();
    let mut taken: BTreeMap<Place, usize> = places.iter().map(|place| (*place, 0)).collect();
    // The part of each: the whole is cut as evenly as integers allow.
    let part = |index: usize| {
        (seats * (index + 1)).div_ceil(takers.len()) - (seats * index).div_ceil(takers.len())
    };
    let mut wanting = Vec::with_capacity(takers.len());
    for (index, taker) in takers.iter().enumerate() {
        let mut held: BTreeSet<Place> = BTreeSet::new();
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
    // Where nobody is comes first.
    let mut free: BTreeSet<(usize, Place)> =
        taken.iter().map(|(place, count)| (*count, *place)).collect();
    for (taker, part, mut held) in wanting {
        let room = part.saturating_sub(held.len());
        let fitting = free.iter().filter(|(count, place)| *count < each && !held.contains(place));
        let chosen: Vec<(usize, Place)> = fitting.take(room).copied().collect();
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
