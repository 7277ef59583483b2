//! Property tests of the partition assignors, with varied members and topics.

use super::{Assignment, Assignor, Subscriber};
use keld_types::{PartitionIndex, TopicId, Uuid};
use proptest::prelude::{ProptestConfig, proptest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn topic(number: u64) -> TopicId {
    TopicId::new(Uuid::from_parts(1, number))
}

fn sizes(sizes: &[i32]) -> BTreeMap<TopicId, i32> {
    (0..).map(topic).zip(sizes.iter().copied()).collect()
}

/// Builds the assignor's input for each group member, from its subscribed `topics` and its previous
/// assignment in `before`.
fn readers<'a>(topics: &[Vec<u64>], before: &'a [Assignment]) -> Vec<Subscriber<'a>> {
    let readers = topics.iter().zip(before).map(|(topics, before)| Subscriber {
        topics: Arc::new(topics.iter().copied().map(topic).collect()),
        before,
    });
    readers.collect()
}

fn counts(assigned: &[Assignment]) -> Vec<usize> {
    assigned.iter().map(|one| one.values().map(BTreeSet::len).sum()).collect()
}

/// Counts the partitions that moved to another member.
fn moved(before: &[Assignment], after: &[Assignment]) -> usize {
    let lost = before.iter().zip(after).map(|(before, after)| {
        let kept = |topic: &TopicId, partition: &PartitionIndex| {
            after.get(topic).is_some_and(|partitions| partitions.contains(partition))
        };
        before
            .iter()
            .flat_map(|(topic, partitions)| partitions.iter().map(move |it| (topic, it)))
            .filter(|(topic, partition)| !kept(topic, partition))
            .count()
    });
    lost.sum()
}

#[test]
fn uniform_moves_the_fewest_partitions_when_a_member_joins() {
    let sizes = sizes(&[4, 4]);
    let both = vec![0, 1];
    let none = vec![Assignment::new(); 2];
    let two = Assignor::Uniform.assign(&readers(&[both.clone(), both.clone()], &none), &sizes);
    assert_eq!(counts(&two), [4, 4]);
    let mut before = two.clone();
    before.push(Assignment::new());
    let three = vec![both; 3];
    let after = Assignor::Uniform.assign(&readers(&three, &before), &sizes);
    assert_eq!(counts(&after), [3, 3, 2]);
    assert_eq!(moved(&before, &after), 2);
}

#[test]
fn range_co_partitions_topics_with_equal_partition_counts() {
    let none = vec![Assignment::new(); 3];
    let all = vec![vec![0, 1]; 3];
    let assigned = Assignor::Range.assign(&readers(&all, &none), &sizes(&[7, 7]));
    assert_eq!(counts(&assigned), [6, 4, 4]);
    for one in &assigned {
        assert_eq!(one.get(&topic(0)), one.get(&topic(1)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn each_partition_is_assigned_to_exactly_one_subscriber(
        topics in proptest::collection::vec(0..9_i32, 1..6),
        members in proptest::collection::vec(proptest::collection::btree_set(0..6_u64, 0..6), 1..8),
        members_then in proptest::collection::vec(proptest::collection::btree_set(0..6_u64, 0..6), 1..8),
    ) {
        let sizes = sizes(&topics);
        let wanted = |members: &[BTreeSet<u64>]| -> Vec<Vec<u64>> {
            let exists = |number: &u64| sizes.contains_key(&topic(*number));
            members.iter().map(|topics| topics.iter().copied().filter(exists).collect()).collect()
        };
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let mut before: Vec<Assignment> = Vec::new();
            for members in [&members, &members_then] {
                before.resize(members.len(), Assignment::new());
                let wanted = wanted(members);
                let after = assignor.assign(&readers(&wanted, &before), &sizes);
                let mut seen = BTreeSet::new();
                for (assigned, topics) in after.iter().zip(&wanted) {
                    for (topic_id, partitions) in assigned {
                        assert!(topics.iter().any(|number| topic(*number) == *topic_id));
                        assert!(!partitions.is_empty());
                        assert!(partitions.iter().all(|it| seen.insert((*topic_id, *it))), "twice");
                    }
                }
                let readable = sizes.iter().filter(|(id, _)| {
                    wanted.iter().flatten().any(|number| topic(*number) == **id)
                });
                let total: i32 = readable.map(|(_, size)| *size).sum();
                assert_eq!(i32::try_from(seen.len()), Ok(total), "all that is read is assigned");
                before = after;
            }
        }
    }

    #[test]
    fn uniform_is_balanced_for_identical_subscriptions(
        topics in proptest::collection::vec(0..9_i32, 1..6),
        first in 1..7_usize,
        then in 1..7_usize,
    ) {
        let sizes = sizes(&topics);
        let all: Vec<u64> = (0..).zip(&topics).map(|(number, _)| number).collect();
        let mut before: Vec<Assignment> = Vec::new();
        for count in [first, then] {
            before.resize(count, Assignment::new());
            let wanted = vec![all.clone(); count];
            let after = Assignor::Uniform.assign(&readers(&wanted, &before), &sizes);
            let counts = counts(&after);
            let (least, most) = (counts.iter().min(), counts.iter().max());
            assert!(most <= least.map(|least| least + 1).as_ref(), "{counts:?}");
            before = after;
        }
    }
}
