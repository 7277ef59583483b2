//! The range assignor: splits each topic's partitions into one range per subscriber.
//!
//! Topics with the same subscribers and partition count get the same ranges, which keeps
//! co-partitioned topics on one member.

use super::{Assignment, Subscriber};
use keld_types::{PartitionIndex, TopicId};
use std::collections::BTreeMap;

pub(super) fn assign(
    readers: &[Subscriber<'_>],
    sizes: &BTreeMap<TopicId, i32>,
) -> Vec<Assignment> {
    let mut assigned = vec![Assignment::new(); readers.len()];
    for (topic, size) in sizes {
        let mut takers: Vec<&mut Assignment> = assigned
            .iter_mut()
            .zip(readers)
            .filter(|(_, reader)| reader.topics.contains(topic))
            .map(|(assignment, _)| assignment)
            .collect();
        let Some(count) = i32::try_from(takers.len()).ok().filter(|count| *count > 0) else {
            continue;
        };
        let (each, extra) = (size / count, size % count);
        let mut next = 0;
        for (place, taker) in (0..).zip(&mut takers) {
            let end = next + each + i32::from(place < extra);
            if end > next {
                taker.insert(*topic, (next..end).map(PartitionIndex::new).collect());
            }
            next = end;
        }
    }
    assigned
}
