//! Stores the pairs of operations that searches have covered, and reports the missing ones.
//!
//! A pair is *possible* if the preconditions allow a sequence that has it. [`possible`] finds those
//! pairs by running the generator against the model alone.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::generator::{Generator, STEPS};
use crate::model::{Model, Observed};
use crate::operations::ALL;
use crate::pairs::{History, Pairs, index_of};

/// The search for possible pairs ends after this many sequences in a row without a new one.
const IDLE_SEQUENCES_MAX: u32 = 300;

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
        let name = file.display();
        let text = fs::read_to_string(file).with_context(|| format!("read {name}"))?;

        // Another search may be writing the last line.
        for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            let words = line.split_once(' ').filter(|(_, second)| !second.contains(' '));
            let (first, second) =
                words.with_context(|| format!("{name} is not a file of pairs: `{line}`"))?;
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
    let mut model = Model { has_lasting_producers: true, ..Model::new(nodes, has_acls) };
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
