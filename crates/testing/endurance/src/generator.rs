//! Chooses clusters and operations. It prefers an operation that forms new pairs.

use crate::model::Model;
use crate::operations::{self, Operation, Step};
use crate::pairs::{History, Pairs};

/// The number of operations per sequence.
pub(crate) const STEPS: usize = 40;

/// The number of steps that are drawn for a guided choice.
const CANDIDATES: usize = 12;

/// The share of the operations that a sequence uses. With a small one, the same few operations meet
/// in many orders. A large one reaches those that need several others first.
const SUBSET_PERCENTS: [usize; 3] = [35, 55, 80];

/// The starts of the names of the operations that change a topic's identity or its stored copies.
/// One sequence in three uses only these, so that such changes form long chains.
const HISTORY_OPERATIONS: [&str; 15] = [
    "cluster-take-over",
    "overlap-",
    "rolling-",
    "store-",
    "topic-cleanup",
    "topic-create",
    "topic-delete",
    "topic-durability",
    "topic-erase",
    "topic-purge",
    "topic-rename",
    "topic-restore",
    "topic-rewind",
    "topic-tier",
    "topic-undelete",
];

pub(crate) struct Generator {
    random: Random,
    /// The random subset of the operations that this sequence uses.
    operations: Vec<&'static Operation>,
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let percent = random.pick(&SUBSET_PERCENTS);
        let is_of_history = seed.is_multiple_of(3);
        let is_used = |operation: &&Operation| {
            if is_of_history {
                return HISTORY_OPERATIONS.iter().any(|start| operation.name.starts_with(start));
            }
            operation.name == "topic-create" || random.below(100) < percent
        };
        let operations = operations::ALL.iter().filter(is_used).collect();
        Self { random, operations }
    }

    pub(crate) fn exclude(&mut self, names: &[String]) {
        self.operations.retain(|operation| names.iter().all(|name| name != operation.name));
    }

    /// Returns the node count, and whether ACLs are on.
    pub(crate) fn cluster(&mut self) -> (u8, bool) {
        (self.random.pick(&[1, 3]), self.random.pick(&[false, true]))
    }

    /// Returns a step whose precondition holds. One choice in three is not guided, because some
    /// operations need a state that only known pairs lead to.
    pub(crate) fn choose(
        &mut self,
        model: &Model,
        history: &History,
        seen: &Pairs,
    ) -> Option<(&'static Operation, Step)> {
        let count = self.random.pick(&[1, CANDIDATES, CANDIDATES]);
        let candidates = (0..count).filter_map(|_| self.draw(model));
        // The second part makes a sequence without topics create one.
        candidates.max_by_key(|(operation, step)| {
            (history.count_new(operation, step, model, seen), !step.topic().is_empty())
        })
    }

    fn draw(&mut self, model: &Model) -> Option<(&'static Operation, Step)> {
        (0..1000).find_map(|_| {
            let operation = self.random.pick(&self.operations);
            let arguments = operation.arguments.iter();
            let step = Step(arguments.map(|&(name, all)| (name, self.random.pick(all))).collect());
            (operation.precondition)(model, &step).then_some((operation, step))
        })
    }
}

/// The SplitMix64 generator, so that a seed means the same on every machine.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut value = self.0;
        value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((value ^ (value >> 31)) % limit as u64) as usize
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }
}
