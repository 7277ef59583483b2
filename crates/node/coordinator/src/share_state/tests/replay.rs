//! Randomized test that the share coordinator's in-memory state equals the state rebuilt from its
//! log, with or without the superseded records (invariant I14). Also checks that fenced partition
//! leaders cannot write.

use super::harness::{World, digest, partition};
use crate::ReplyToken;
use crate::share_state::{ShareStateConfig, ShareStateOperation, ShareStateReply, StateBatch};
use keld_types::{ErrorCode, Offset, TopicIdPartition};
use proptest::prelude::{Just, Strategy, prop_oneof, proptest};
use std::collections::BTreeMap;
use std::time::Duration;

const GROUPS: [&str; 2] = ["a", "b"];

#[derive(Clone, Debug)]
enum Event {
    Ask { group: usize, topic: u64, index: i32, call: ShareStateOperation },
    Prune,
    Advance { ms: u64 },
    DeleteTopic { topic: u64 },
    FailNext,
    HoldCommits,
    ReleaseCommits,
    Move,
}

fn batch() -> impl Strategy<Value = StateBatch> {
    (0..40_i64, 1..10_i64, prop_oneof![Just(0_i8), Just(2_i8), Just(4_i8)], 1..4_i16).prop_map(
        |(first, length, delivery_state, delivery_count)| StateBatch {
            first_offset: Offset::new(first),
            last_offset: Offset::new(first + length - 1),
            delivery_state,
            delivery_count,
        },
    )
}

fn call() -> impl Strategy<Value = ShareStateOperation> {
    let batches = proptest::collection::vec(batch(), 0..4);
    prop_oneof![
        2 => (0..4_i32, -1..20_i64).prop_map(|(state_epoch, start)| ShareStateOperation::Initialize {
            state_epoch,
            start_offset: Offset::new(start),
        }),
        2 => (0..4_i32).prop_map(|leader_epoch| ShareStateOperation::Read { leader_epoch }),
        1 => Just(ShareStateOperation::ReadSummary),
        10 => (0..4_i32, 0..4_i32, -1..40_i64, -1..9_i32, batches).prop_map(
            |(state_epoch, leader_epoch, start, delivery_complete_count, batches)| {
                let start_offset = Offset::new(start);
                ShareStateOperation::Write {
                    state_epoch,
                    leader_epoch,
                    start_offset,
                    delivery_complete_count,
                    batches,
                }
            },
        ),
        1 => Just(ShareStateOperation::Delete),
    ]
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        20 => (0..GROUPS.len(), 0..2_u64, 0..2_i32, call())
            .prop_map(|(group, topic, index, call)| Event::Ask { group, topic, index, call }),
        2 => Just(Event::Prune),
        2 => prop_oneof![0..5_000_u64, 0..400_000_u64].prop_map(|ms| Event::Advance { ms }),
        1 => (0..2_u64).prop_map(|topic| Event::DeleteTopic { topic }),
        1 => Just(Event::FailNext),
        1 => Just(Event::HoldCommits),
        2 => Just(Event::ReleaseCommits),
        1 => Just(Event::Move),
    ]
}

/// A request that the test has sent to the share coordinator and that has no reply yet: its group,
/// partition and operation.
type Open = (&'static str, TopicIdPartition, ShareStateOperation);

#[derive(Default)]
struct History {
    open: BTreeMap<ReplyToken, Open>,
    /// For each share partition, the state epoch and leader epoch of the last request that the
    /// share coordinator confirmed to the test.
    told: BTreeMap<(&'static str, TopicIdPartition), (i32, i32)>,
}

impl History {
    /// Consumes the share coordinator's replies and checks that they keep its guarantees.
    fn hear(&mut self, world: &mut World) {
        for (token, reply) in std::mem::take(&mut world.replies) {
            // Skip replies to pruning requests.
            let Some((group, partition, call)) = self.open.remove(&token) else { continue };
            let key = (group, partition);
            let ShareStateReply::Answers(answers) = reply else {
                // A failed write may still be in the log.
                self.told.remove(&key);
                continue;
            };
            let (_, answer) = &answers[0];
            if !answer.error_code.is_none() {
                continue;
            }
            match call {
                ShareStateOperation::Initialize { state_epoch, .. } => {
                    self.told.insert(key, (state_epoch, 0));
                }
                ShareStateOperation::Delete => {
                    self.told.remove(&key);
                }
                ShareStateOperation::ReadSummary => {}
                ShareStateOperation::Read { leader_epoch } => {
                    if let Some((_, leader)) = self.told.get_mut(&key) {
                        assert!(leader_epoch >= *leader, "a fenced leader has read");
                        *leader = leader_epoch;
                    }
                    let mut next = answer.start_offset;
                    for batch in &answer.batches {
                        assert!(
                            batch.first_offset >= next,
                            "before the start, or twice: {answer:?}"
                        );
                        next = batch.last_offset.next();
                    }
                }
                ShareStateOperation::Write { state_epoch, leader_epoch, .. } => {
                    let (state, leader) = self.told.get(&key).copied().unwrap_or((0, 0));
                    assert!(
                        state_epoch >= state && leader_epoch >= leader,
                        "a fenced one has written"
                    );
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(600))]

    #[test]
    fn replaying_the_log_reproduces_the_live_state_after_any_pruning(
        events in proptest::collection::vec(event(), 1..100),
        updates_per_snapshot in 0..5_i32,
    ) {
        let config = ShareStateConfig { updates_per_snapshot, ..ShareStateConfig::default() };
        let mut world = World::new(config);
        let mut history = History::default();
        for event in events {
            match event {
                Event::Ask { group, topic, index, call } => {
                    let (group, partition) = (GROUPS[group], partition(topic, index));
                    let token = world.ask(group, vec![(partition, call.clone())]);
                    history.open.insert(token, (group, partition, call));
                }
                Event::Prune => {
                    world.prune();
                }
                Event::Advance { ms } => world.advance(Duration::from_millis(ms)),
                Event::DeleteTopic { topic } => world.delete_topic(topic),
                Event::FailNext => world.failure = Some(ErrorCode::NOT_ENOUGH_REPLICAS),
                Event::HoldCommits => world.holds_commits = true,
                Event::ReleaseCommits => world.release(),
                Event::Move => world.reload(),
            }
            history.hear(&mut world);
        }
        world.failure = None;
        world.release();
        history.hear(&mut world);
        assert!(history.open.is_empty(), "requests that were never answered: {:?}", history.open);
        let live = digest(&world.shard);
        assert_eq!(live, digest(&world.load()), "replay differs");
        world.prune().expect("all is committed");
        assert_eq!(live, digest(&world.load()), "replay of the pruned log differs");
        // After a new write, idle partitions are snapshotted again and the log prunes to its
        // minimum.
        let call = ShareStateOperation::Initialize { state_epoch: 0, start_offset: Offset::ZERO };
        world.ask("c", vec![(partition(2, 0), call)]);
        world.advance(Duration::from_secs(700));
        world.prune().expect("all is committed");
        assert_eq!(world.log.len(), world.shard.states.len(), "records that say nothing");
        assert_eq!(digest(&world.shard), digest(&world.load()), "replay of snapshots differs");
    }
}
