//! Randomized test that the transaction coordinator's in-memory state equals the state rebuilt from
//! its log (invariant I14), and that old producers are fenced.
//!
//! Random histories of three transactional IDs cover new, retrying and zombie producers, epoch
//! exhaustion, failed appends, late commits, late markers and coordinator failovers. A violation
//! prints the history.

use super::harness::{World, compact, digest};
use crate::transactions::transaction::{Transaction, TransactionStatus};
use crate::transactions::{
    AddPartitions, EndTransaction, Initialize, Producer, TransactionConfig, TransactionReply,
    TransactionVersion, record,
};
use crate::{ReplyToken, transactions};
use keld_types::{
    ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionalId,
};
use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A randomly generated test event. The numbers in it are indexes into the producers or
/// transactions that exist when the event runs, so every sequence of events is valid.
#[derive(Clone, Debug)]
enum Event {
    Initialize { name: usize, as_of: Option<usize> },
    Add { name: usize, as_of: usize, partition: i32 },
    End { name: usize, as_of: usize, committed: bool },
    Markers { count: usize },
    Advance { ms: u64 },
    FailNext,
    HoldCommits,
    ReleaseCommits,
    Move { compacts: bool },
}

fn event() -> impl Strategy<Value = Event> {
    let name = 0..NAMES.len();
    // 0 selects the newest producer that a client of this transactional ID knows.
    let as_of = prop_oneof![6 => Just(0_usize), 1 => 1..4_usize];
    prop_oneof![
        3 => (name.clone(), proptest::option::of(as_of.clone()))
            .prop_map(|(name, as_of)| Event::Initialize { name, as_of }),
        8 => (name.clone(), as_of.clone(), 0..3_i32)
            .prop_map(|(name, as_of, partition)| Event::Add { name, as_of, partition }),
        8 => (name, as_of, any::<bool>())
            .prop_map(|(name, as_of, committed)| Event::End { name, as_of, committed }),
        6 => (0..3_usize).prop_map(|count| Event::Markers { count }),
        2 => prop_oneof![0..5_000_u64, 0..200_000_u64].prop_map(|ms| Event::Advance { ms }),
        1 => Just(Event::FailNext),
        1 => Just(Event::HoldCommits),
        2 => Just(Event::ReleaseCommits),
        1 => any::<bool>().prop_map(|compacts| Event::Move { compacts }),
    ]
}

/// A request that the test has sent to the transaction coordinator and that has no reply yet.
#[derive(Clone, Copy, Debug)]
enum Open {
    Initialize { name: usize, expected: Option<Producer> },
    Add { name: usize, producer: Producer },
    End { name: usize, producer: Producer, committed: bool },
}

struct History {
    world: World,
    version: TransactionVersion,
    open: BTreeMap<ReplyToken, Open>,
    /// Every producer ID and epoch returned for each transactional ID, in order.
    told: [Vec<Producer>; 3],
    /// For each transaction whose EndTxn succeeded, whether it was a commit (`true`) or an abort.
    /// The key is the index of the test's transactional ID, with the producer's ID and epoch.
    promised: BTreeMap<(usize, Producer), bool>,
    /// Whether each transaction committed (`true`) or aborted. The key is the transactional ID, and
    /// the producer ID and epoch in the transaction's markers.
    outcomes: BTreeMap<(String, Producer), bool>,
}

impl History {
    fn new(level: i16, first_epoch: i16) -> Self {
        let config = TransactionConfig { level, ..TransactionConfig::default() };
        let mut world = World::new(config);
        let mut told = [Vec::new(), Vec::new(), Vec::new()];
        if first_epoch > 0 {
            for (index, name) in NAMES.iter().enumerate() {
                let id = ProducerId::new(i64::try_from(index).expect("there are three"));
                let producer = Producer { id, epoch: ProducerEpoch::new(first_epoch) };
                let given = Transaction {
                    producer,
                    previous_id: id,
                    next_id: ProducerId::NONE,
                    last_epoch: ProducerEpoch::NONE,
                    timeout_ms: 30_000,
                    status: TransactionStatus::Empty,
                    partitions: BTreeSet::new(),
                    started_ms: -1,
                    updated_ms: world.now.wall_ms,
                    version: TransactionVersion::V1,
                };
                let id = TransactionalId::new(*name);
                world.foreign(record::transaction(&id, &given, level));
                told[index].push(producer);
            }
        }
        let version = TransactionVersion::of_level(level);
        let (open, promised, outcomes) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { world, version, open, told, promised, outcomes }
    }

    fn producer(&self, name: usize, as_of: usize) -> Producer {
        let told = &self.told[name];
        told.iter().rev().nth(as_of.min(told.len().max(1) - 1)).copied().unwrap_or(Producer::NONE)
    }

    fn happen(&mut self, event: &Event) {
        match *event {
            Event::Initialize { name, as_of } => {
                let expected = as_of.map(|as_of| self.producer(name, as_of));
                let expected = expected.filter(|it| *it != Producer::NONE);
                let request = Initialize {
                    transactional_id: TransactionalId::new(NAMES[name]),
                    timeout_ms: 30_000,
                    expected,
                };
                let ask = |shard: &mut transactions::TransactionShard, fresh, token, now| {
                    shard.initialize(request.clone(), fresh, token, now)
                };
                self.ask(Open::Initialize { name, expected }, ask);
            }
            Event::Add { name, as_of, partition } => {
                let producer = self.producer(name, as_of);
                let index = PartitionIndex::new(partition);
                let request = AddPartitions {
                    transactional_id: TransactionalId::new(NAMES[name]),
                    producer,
                    partitions: vec![TopicPartition::new(TopicName::new("t"), index)],
                    version: self.version,
                };
                let ask = |shard: &mut transactions::TransactionShard, _, token, now| {
                    shard.add_partitions(request.clone(), token, now)
                };
                self.ask(Open::Add { name, producer }, ask);
            }
            Event::End { name, as_of, committed } => {
                let producer = self.producer(name, as_of);
                let request = EndTransaction {
                    transactional_id: TransactionalId::new(NAMES[name]),
                    producer,
                    committed,
                    version: self.version,
                };
                let ask = |shard: &mut transactions::TransactionShard, fresh, token, now| {
                    shard.end(request.clone(), fresh, token, now)
                };
                self.ask(Open::End { name, producer, committed }, ask);
            }
            Event::Markers { count } => self.write_markers(count),
            Event::Advance { ms } => self.world.advance(Duration::from_millis(ms)),
            Event::FailNext => self.world.failure = Some(ErrorCode::NOT_ENOUGH_REPLICAS),
            Event::HoldCommits => self.world.holds_commits = true,
            Event::ReleaseCommits => self.world.release(),
            Event::Move { compacts } => {
                let prefix = if compacts { self.world.log.len() } else { 0 };
                let log = compact(&self.world.log, prefix, true);
                self.world.reload(&log);
            }
        }
        self.hear();
    }

    fn ask(
        &mut self,
        open: Open,
        request: impl Fn(
            &mut transactions::TransactionShard,
            Option<ProducerId>,
            ReplyToken,
            crate::Now,
        ) -> transactions::TransactionStep,
    ) {
        let token = self.world.ask(request);
        self.open.insert(token, open);
    }

    fn write_markers(&mut self, count: usize) {
        let count = count.min(self.world.ended.len());
        let ended: Vec<_> = self.world.ended.drain(..count).collect();
        for ended in ended {
            let key = (ended.transactional_id.to_string(), ended.producer);
            let before = self.outcomes.insert(key, ended.committed);
            if self.version == TransactionVersion::V2 {
                assert!(
                    before.is_none_or(|before| before == ended.committed),
                    "markers of one epoch say both: {ended:?}"
                );
            }
            self.world.finish(&ended);
        }
    }

    /// Consumes the transaction coordinator's replies and checks that they keep its guarantees.
    fn hear(&mut self) {
        for (token, reply) in std::mem::take(&mut self.world.replies) {
            let Some(open) = self.open.remove(&token) else { panic!("{token:?} answered twice") };
            match (open, reply) {
                (Open::Initialize { name, expected }, TransactionReply::Producer(producer)) => {
                    let is_known = self.told[name].contains(&producer);
                    assert!(!is_known || expected.is_some(), "two producers are {producer:?}");
                    self.tell(name, producer);
                }
                (Open::Add { name, producer }, TransactionReply::Done) => {
                    self.assert_newest(name, producer);
                }
                (Open::End { name, producer, committed }, TransactionReply::Producer(next)) => {
                    if self.version == TransactionVersion::V2 {
                        assert_ne!(producer, next, "an end without a new epoch");
                        let before = self.promised.insert((name, producer), committed);
                        assert!(before.is_none_or(|it| it == committed), "both were promised");
                        self.tell(name, next);
                    } else {
                        self.assert_newest(name, producer);
                    }
                }
                (_, TransactionReply::Error(_)) => {}
                (open, reply) => panic!("{reply:?} to {open:?}"),
            }
        }
    }

    fn tell(&mut self, name: usize, producer: Producer) {
        assert!(producer.epoch < ProducerEpoch::new(i16::MAX), "the fencing epoch was given away");
        self.told[name].retain(|it| *it != producer);
        self.told[name].push(producer);
    }

    /// Asserts that only the newest producer of a transactional ID writes.
    fn assert_newest(&self, name: usize, producer: Producer) {
        assert_eq!(self.told[name].last(), Some(&producer), "a fenced producer wrote");
    }
}

/// Asserts that the running coordinator's state equals the state rebuilt by replaying its log, with
/// and without compaction. The first `prefix` records are compacted, and `drops_tombstones` says
/// whether that removes tombstones.
fn check(world: &World, prefix: usize, drops_tombstones: bool) {
    let live = digest(&world.shard);
    assert_eq!(live, digest(&world.load(&world.log)), "replay differs");
    let cleaned = compact(&world.log, prefix, drops_tombstones);
    assert_eq!(live, digest(&world.load(&cleaned)), "replay of the compacted log differs");
    let twice = compact(&cleaned, cleaned.len(), drops_tombstones);
    assert_eq!(live, digest(&world.load(&twice)), "second compaction differs");
}

proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(600))]

    #[test]
    fn replaying_the_log_reproduces_the_live_state_after_any_compaction(
        events in proptest::collection::vec(event(), 1..100),
        level in 0..3_i16,
        first_epoch in prop_oneof![2 => Just(0_i16), 1 => 32_750..32_767_i16],
        cut in 0..100_usize,
        drops_tombstones in any::<bool>(),
    ) {
        let mut history = History::new(level, first_epoch);
        for event in &events {
            history.happen(event);
        }
        history.world.failure = None;
        history.world.release();
        history.hear();
        assert!(history.open.is_empty(), "requests that were never answered: {:?}", history.open);
        let prefix = history.world.log.len() * cut / 100;
        check(&history.world, prefix, drops_tombstones);
        // Once clients go silent, every transaction ends.
        history.world.advance(Duration::from_secs(60));
        while !history.world.ended.is_empty() {
            history.write_markers(1);
        }
        let is_open = |status| !matches!(
            status,
            TransactionStatus::Empty
                | TransactionStatus::CompleteCommit
                | TransactionStatus::CompleteAbort
        );
        for (id, info) in history.world.shard.list() {
            assert!(!is_open(info.status), "{id} is still {}", info.status.name());
        }
        check(&history.world, history.world.log.len(), drops_tombstones);
    }
}
