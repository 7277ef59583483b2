//! Random sequences of valid, stale and invalid group and transaction requests. Kafka and Keld
//! receive the same sequence, which ends at the first difference between their responses.

mod classic;
mod consumers;
mod share_groups;
mod transactions;

use super::comparison_runner::{Pair, Side};
use super::topics::{create, topic};
use crate::seeded_random::Seeded;
use keld_types::Uuid;
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use keld_wire::messages::{DeleteGroupsRequest, OffsetCommitRequest, OffsetFetchRequest};
use keld_wire::{Response, Str};

/// How many random request sequences of each kind are sent to both Kafka and Keld.
const HISTORIES: u64 = 50;
/// The number of steps in each random request sequence.
const STEPS: usize = 16;
/// The name and partition count of each topic that the random request sequences use.
const TOPICS: [(&str, i32); 2] = [("history-one", 3), ("history-two", 2)];

/// One random request sequence in progress: its name, its random generator, and the Kafka and Keld
/// brokers that receive it.
struct History<'a> {
    pair: &'a mut Pair,
    dice: Seeded,
    name: String,
}

impl History<'_> {
    /// Picks a random element.
    fn one<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.dice.below(of.len())]
    }

    /// Returns a random topic subscription: both test topics, one of them or none.
    fn topics(&mut self) -> Vec<Str> {
        let both = TOPICS.map(|(name, _)| Str::from(name));
        match self.dice.below(8) {
            0 => Vec::new(),
            1 => vec![both[1].clone()],
            2..=4 => both.to_vec(),
            _ => vec![both[0].clone()],
        }
    }

    fn commit(&mut self, member: &str, epoch: i32) {
        let offset = i64::try_from(self.dice.below(5)).unwrap_or_default();
        let (group, member) = (Str::from(&*self.name), Str::from(member));
        self.pair.ask(&format!("{} commits", self.name), 9, |_| OffsetCommitRequest {
            group_id: group.clone(),
            generation_id_or_member_epoch: epoch,
            member_id: member.clone(),
            topics: vec![OffsetCommitRequestTopic {
                name: TOPICS[0].0.into(),
                partitions: vec![OffsetCommitRequestPartition {
                    partition_index: 1,
                    committed_offset: offset,
                    committed_metadata: Some("".into()),
                    ..OffsetCommitRequestPartition::default()
                }],
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        });
    }

    fn fetch_offsets(&mut self) {
        let group = Str::from(&*self.name);
        self.pair.ask(&format!("{} offsets", self.name), 9, |_| OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                group_id: group.clone(),
                topics: Some(vec![OffsetFetchRequestTopics {
                    name: TOPICS[0].0.into(),
                    partition_indexes: vec![0, 1],
                    ..OffsetFetchRequestTopics::default()
                }]),
                ..OffsetFetchRequestGroup::default()
            }],
            ..OffsetFetchRequest::default()
        });
    }

    fn delete(&mut self) {
        let group = Str::from(&*self.name);
        self.pair.ask(&format!("{} deleted", self.name), 2, |_| DeleteGroupsRequest {
            groups_names: vec![group.clone()],
            ..DeleteGroupsRequest::default()
        });
    }
}

/// A function that sends one random request sequence to both Kafka and Keld.
type Tell = fn(&mut History<'_>);

/// Encodes the assigned partitions of the two test topics as a bit mask.
fn as_number<'a>(side: &Side, assigned: impl Iterator<Item = (Uuid, &'a [i32])>) -> i64 {
    let mut number = 0;
    for (id, partitions) in assigned {
        let place = TOPICS.iter().position(|(name, _)| side.uuid(&id_of(name)) == id);
        let shift = 8 * place.expect("a topic of these histories");
        partitions.iter().for_each(|partition| number |= 1 << (shift + *partition as usize));
    }
    number
}

/// Decodes the bit mask `number` into the assigned partitions of each of the two test topics.
fn partitions_of(side: &Side, number: i64) -> Vec<(Uuid, Vec<i32>)> {
    let each = TOPICS.iter().enumerate().map(|(place, (name, count))| {
        let has = |partition: &i32| number >> (8 * place + *partition as usize) & 1 == 1;
        (side.uuid(&id_of(name)), (0..*count).filter(has).collect::<Vec<i32>>())
    });
    each.filter(|(_, partitions)| !partitions.is_empty()).collect()
}

fn id_of(topic: &str) -> String {
    format!("id of {topic}")
}

pub(crate) fn run(pair: &mut Pair) {
    let wanted = TOPICS.map(|(name, partitions)| topic(name, partitions));
    pair.ask_then(
        "topics of histories",
        7,
        |_| create(wanted.to_vec()),
        |side, response| {
            if let Response::CreateTopics(found) = response {
                for topic in &found.topics {
                    side.keep_uuid(&id_of(topic.name.as_str()), topic.topic_id);
                }
            }
        },
    );
    let kinds: [(&str, Tell); 4] = [
        ("classic", classic::tell),
        ("consumers", consumers::tell),
        ("sharing", share_groups::tell),
        ("transacted", transactions::tell),
    ];
    for (kind, tell) in kinds {
        for seed in 0..HISTORIES {
            let name = format!("{kind}-history-{seed}");
            tell(&mut History { pair, dice: Seeded::of(kind, seed), name });
        }
    }
}
