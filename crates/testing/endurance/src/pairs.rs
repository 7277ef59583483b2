//! Counts the pairs of operations that have occurred on one topic name.
//!
//! A pair is *possible* if the preconditions allow a sequence that has it. [`possible`] finds those
//! pairs by running the generator against the model alone.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::generator::{Generator, STEPS};
use crate::model::{Model, Observed};
use crate::operations::{ALL, Operation, Step};

/// The search for possible pairs ends after this many sequences in a row without a new one.
const IDLE_SEQUENCES_MAX: u32 = 300;

/// A set of operations, with one bit for each index of [`ALL`].
type OperationSet = u128;

fn index_of(name: &str) -> Option<usize> {
    ALL.iter().position(|operation| operation.name == name)
}

/// A set of unordered pairs of different operations: the partners of each operation.
#[derive(Clone, Debug)]
pub(crate) struct Pairs(Vec<OperationSet>);

impl Default for Pairs {
    fn default() -> Self {
        Self(vec![0; ALL.len()])
    }
}

impl Pairs {
    fn insert(&mut self, first: usize, second: usize) {
        self.0[first] |= 1 << second;
        self.0[second] |= 1 << first;
    }

    fn contains(&self, first: usize, second: usize) -> bool {
        self.0[first] & (1 << second) != 0
    }

    fn count(&self) -> u32 {
        self.0.iter().map(|partners| partners.count_ones()).sum::<u32>() / 2
    }
}

/// The operations on each topic name in one sequence. One without a topic counts for every topic
/// that exists.
#[derive(Default, Debug)]
pub(crate) struct History(BTreeMap<String, OperationSet>);

impl History {
    fn topics<'a>(step: &Step, model: &'a Model) -> Vec<&'a str> {
        match (step.topic(), step.text("to")) {
            ("", _) => model.topics.keys().map(String::as_str).collect(),
            (topic, "") => vec![topic],
            (topic, to) => vec![topic, to],
        }
    }

    fn new_partners(&self, index: usize, step: &Step, model: &Model, seen: &Pairs) -> OperationSet {
        let earlier = Self::topics(step, model).into_iter().filter_map(|topic| self.0.get(topic));
        earlier.fold(0, |all, set| all | set) & !seen.0[index] & !(1 << index)
    }

    /// Returns the number of pairs that a step would add to `seen`.
    pub(crate) fn count_new(
        &self,
        operation: &Operation,
        step: &Step,
        model: &Model,
        seen: &Pairs,
    ) -> u32 {
        let index = index_of(operation.name);
        index.map_or(0, |index| self.new_partners(index, step, model, seen).count_ones())
    }

    /// Records a step that was done. Returns the pairs that it adds to `seen`, one per line.
    pub(crate) fn record(
        &mut self,
        operation: &Operation,
        step: &Step,
        model: &Model,
        seen: &mut Pairs,
    ) -> String {
        let mut lines = String::new();
        let Some(index) = index_of(operation.name) else { return lines };

        let partners = self.new_partners(index, step, model, seen);
        for partner in (0..ALL.len()).filter(|partner| partners & (1 << partner) != 0) {
            seen.insert(index, partner);
            lines += &format!("{} {}\n", ALL[partner].name, operation.name);
        }
        for topic in Self::topics(step, model) {
            *self.0.entry(topic.to_owned()).or_default() |= 1 << index;
        }
        lines
    }
}

/// The content of a file of pairs. Searches only append lines, each a pair or `ms RUN_TIME`, so
/// they can share a file, and `cat` merges two.
#[derive(Default, Debug)]
pub(crate) struct Coverage {
    pub(crate) seen: Pairs,
    run_time: Duration,
}

impl Coverage {
    pub(crate) fn read(file: &Path) -> Result<Self> {
        let mut coverage = Self::default();
        let text = if file.exists() { fs::read_to_string(file)? } else { String::new() };
        for (first, second) in text.lines().filter_map(|line| line.split_once(' ')) {
            if let ("ms", Ok(milliseconds)) = (first, second.parse()) {
                coverage.run_time += Duration::from_millis(milliseconds);
            } else if let (Some(first), Some(second)) = (index_of(first), index_of(second)) {
                coverage.seen.insert(first, second);
            }
        }
        Ok(coverage)
    }

    /// Appends in one write, so that the lines of parallel searches do not mix.
    pub(crate) fn append(file: &Path, pairs: &str, run_time: Duration) -> Result<()> {
        let text = format!("{pairs}ms {}\n", run_time.as_millis());
        let opened = File::options().create(true).append(true).open(file);
        let written = opened.and_then(|mut opened| opened.write_all(text.as_bytes()));
        written.with_context(|| format!("write {}", file.display()))
    }

    /// Prints the possible pairs that have not occurred, and the share of those that have.
    pub(crate) fn print(&self) {
        let possible = possible(self.seen.clone());
        for (first, operation) in ALL.iter().enumerate() {
            let is_missing = |&second: &usize| {
                possible.contains(first, second) && !self.seen.contains(first, second)
            };
            let missing = (first + 1..ALL.len()).filter(is_missing).map(|second| ALL[second].name);
            let missing: Vec<&str> = missing.collect();
            if !missing.is_empty() {
                println!("{} never met: {}", operation.name, missing.join(", "));
            }
        }

        let (seen, possible) = (self.seen.count(), possible.count());
        let percent = f64::from(seen) * 100.0 / f64::from(possible);
        let impossible = ALL.len() * (ALL.len() - 1) / 2 - possible as usize;
        let minutes = self.run_time.as_secs() / 60;
        println!(
            "{seen} of {possible} possible pairs ({percent:.1} %) have occurred in {minutes} min \
             of search; {impossible} other pairs are impossible"
        );
    }
}

/// Adds the pairs of simulated sequences to `found`, until no new ones appear.
fn possible(mut found: Pairs) -> Pairs {
    let (mut seed, mut idle_sequences) = (0, 0);
    while idle_sequences < IDLE_SEQUENCES_MAX {
        let count = found.count();
        simulate(seed, &mut found);
        idle_sequences = if found.count() == count { idle_sequences + 1 } else { 0 };
        seed += 1;
    }
    found
}

/// Runs a sequence on the model alone. Every operation succeeds, and every topic gets a record.
fn simulate(seed: u64, found: &mut Pairs) {
    let mut generator = Generator::new(seed);
    let (nodes, has_acls) = generator.cluster();
    let mut model = Model::new(nodes, has_acls);
    let mut history = History::default();

    for number in 0..STEPS as u64 {
        let Some((operation, step)) = generator.choose(&model, &history, found) else { return };
        model.steps += 1;
        let written = operation.topics_with_traffic(&model, &step).into_keys();
        let record = |topic: &str| Observed {
            topic: topic.to_owned(),
            partition: 0,
            number,
            offset: Some(number),
        };
        let sent: Vec<Observed> = written.map(record).collect();
        model = operation.apply(&model, &step, &sent);
        history.record(operation, &step, &model, found);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Coverage, Pairs, index_of, simulate};

    fn contains(pairs: &Pairs, first: &str, second: &str) -> bool {
        pairs.contains(index_of(first).unwrap(), index_of(second).unwrap())
    }

    #[test]
    fn a_file_merges_the_pairs_and_run_times_of_searches() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("pairs.txt");
        let second = Duration::from_secs(1);
        Coverage::append(&file, "topic-create topic-grow\n", second).unwrap();
        Coverage::append(&file, "topic-grow topic-create\nretired topic-trim\n", second).unwrap();

        let coverage = Coverage::read(&file).unwrap();
        assert_eq!((coverage.seen.count(), coverage.run_time), (1, second * 2));
    }

    #[test]
    fn operations_for_different_node_counts_are_not_a_possible_pair() {
        let mut pairs = Pairs::default();
        (0..50).for_each(|seed| simulate(seed, &mut pairs));

        assert!(contains(&pairs, "topic-create", "node-add"));
        assert!(!contains(&pairs, "node-upgrade", "node-add"));
    }
}
