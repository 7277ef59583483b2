//! The uniform assignor, balanced and sticky. Members first keep their previous partitions.
//! Unassigned partitions then go to the least loaded members, and finally partitions move from more
//! loaded to less loaded members.

use super::{Assignment, Subscriber};
use keld_types::{PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of passes that the uniform assignor makes over the topics. Moving a partition can
/// unbalance a topic that was already visited. Members with identical subscriptions are balanced
/// after two passes.
const ROUNDS_MAX: usize = 16;

/// The uniform assignor's working state for one topic: the members that subscribe to it, and the
/// member that owns each partition. Members are given as indexes into the group's member list.
struct TopicOwners {
    topic: TopicId,
    readers: Vec<usize>,
    owners: Vec<Option<usize>>,
}

pub(super) fn assign(
    readers: &[Subscriber<'_>],
    sizes: &BTreeMap<TopicId, i32>,
) -> Vec<Assignment> {
    let mut loads = vec![0; readers.len()];
    let mut divisions = keep(readers, sizes, &mut loads);
    // Assign the topics with the fewest subscribers first.
    divisions.sort_by_key(|division| division.readers.len());
    for division in &mut divisions {
        division.fill(&mut loads);
    }
    for _ in 0..ROUNDS_MAX {
        let mut has_moved = false;
        for division in &mut divisions {
            while division.move_one(&mut loads) {
                has_moved = true;
            }
        }
        if !has_moved {
            break;
        }
    }
    let mut assigned = vec![Assignment::new(); readers.len()];
    for division in divisions {
        for (index, owner) in (0..).zip(division.owners) {
            if let Some(owner) = owner {
                let partitions = assigned[owner].entry(division.topic).or_default();
                partitions.insert(PartitionIndex::new(index));
            }
        }
    }
    assigned
}

/// Starts an assignment from the previous one: each group member keeps its partitions of the topics
/// that it still subscribes to.
fn keep(
    readers: &[Subscriber<'_>],
    sizes: &BTreeMap<TopicId, i32>,
    loads: &mut [usize],
) -> Vec<TopicOwners> {
    let mut divisions: BTreeMap<TopicId, TopicOwners> = sizes
        .iter()
        .map(|(topic, size)| {
            let owners = vec![None; usize::try_from(*size).unwrap_or(0)];
            (*topic, TopicOwners { topic: *topic, readers: Vec::new(), owners })
        })
        .collect();
    for (place, reader) in readers.iter().enumerate() {
        for topic in reader.topics.iter() {
            let Some(division) = divisions.get_mut(topic) else { continue };
            division.readers.push(place);
            for partition in reader.before.get(topic).into_iter().flatten() {
                let index = usize::try_from(partition.get()).ok();
                let owner = index.and_then(|index| division.owners.get_mut(index));
                if let Some(owner) = owner.filter(|owner| owner.is_none()) {
                    *owner = Some(place);
                    loads[place] += 1;
                }
            }
        }
    }
    divisions.into_values().collect()
}

impl TopicOwners {
    /// Assigns each of the topic's unassigned partitions to the subscribed member with the fewest
    /// partitions. `loads` holds each member's partition count.
    fn fill(&mut self, loads: &mut [usize]) {
        if self.owners.iter().all(Option::is_some) {
            return;
        }
        let mut queue: BTreeSet<(usize, usize)> =
            self.readers.iter().map(|place| (loads[*place], *place)).collect();
        for owner in self.owners.iter_mut().filter(|owner| owner.is_none()) {
            let Some((load, place)) = queue.pop_first() else { return };
            *owner = Some(place);
            loads[place] = load + 1;
            queue.insert((load + 1, place));
        }
    }

    /// Moves one of the topic's partitions to another member if that improves the balance. `loads`
    /// holds each member's partition count. Returns whether a partition moved.
    fn move_one(&mut self, loads: &mut [usize]) -> bool {
        let Some(taker) = self.readers.iter().copied().min_by_key(|place| loads[*place]) else {
            return false;
        };
        let held = self.owners.iter_mut().filter_map(Option::as_mut);
        let Some(owner) = held.max_by_key(|place| loads[**place]) else { return false };
        if loads[*owner] < loads[taker] + 2 {
            return false;
        }
        loads[*owner] -= 1;
        loads[taker] += 1;
        *owner = taker;
        true
    }
}
