//! Generates sequences from seeds, and shrinks the first one that fails.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::model::Model;
use crate::operations::{self, Operation, Step};
use crate::pairs::Pairs;
use crate::run::{Outcome, Run};

/// The number of operations per seed.
const STEPS: usize = 40;

/// No further attempt to shrink starts after this time.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(15 * 60);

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

/// Runs `first_seed` and the following seeds until `duration` has passed or a rule is broken.
pub(crate) fn search(first_seed: u64, duration: Duration) -> Result<()> {
    let start = Instant::now();
    let mut pairs = Pairs::default();
    let mut seed = first_seed;

    while start.elapsed() < duration {
        println!("\nseed {seed}");
        let mut lines = Vec::new();
        if let Err(error) = run_seed(seed, start + duration, &mut lines, &mut pairs) {
            let seconds = start.elapsed().as_secs();
            pairs.print();

            // The full sequence is saved first, because shrinking is slow and may be interrupted.
            let file = save(seed, &error, &lines)?;
            println!("\nsaved {file}; shrinking");
            let deadline = Instant::now() + SHRINK_TIMEOUT;
            let lines = shrink(lines, |candidate| {
                Instant::now() < deadline && fails_alike(candidate, &error)
            });
            save(seed, &error, &lines)?;
            println!("\n{}", fs::read_to_string(&file)?);
            bail!("seed {seed} failed after {seconds} s: cargo xtask endurance --replay {file}");
        }
        seed = seed.wrapping_add(1);
    }

    pairs.print();
    Ok(())
}

/// Runs one sequence. Each line is added to `lines` before it is executed.
fn run_seed(seed: u64, end: Instant, lines: &mut Vec<String>, pairs: &mut Pairs) -> Result<()> {
    let mut random = Random(seed);
    let nodes = random.pick(&[1, 3]);
    let acls = random.pick(&["off", "on"]);
    let all = operations::ALL.iter();
    let subset: Vec<&Operation> =
        all.filter(|operation| operation.name == "topic-create" || random.below(3) > 0).collect();

    let mut run = Run::default();
    let line = format!("cluster nodes={nodes} acls={acls}");
    lines.push(line.clone());
    run.execute_line(&line)?;
    pairs.start_sequence();

    while lines.len() <= STEPS && Instant::now() < end {
        let Some((operation, step)) = choose(&mut random, &subset, &run.model) else { break };
        let line = format!("{}{step}", operation.name);
        lines.push(line.clone());
        if run.execute_line(&line)? == Outcome::Done {
            pairs.record(operation.name, &step, &run.model);
        }
    }
    Ok(())
}

/// Draws operations and arguments until a precondition holds.
fn choose(
    random: &mut Random,
    subset: &[&'static Operation],
    model: &Model,
) -> Option<(&'static Operation, Step)> {
    (0..1000).find_map(|_| {
        let operation = random.pick(subset);
        let arguments = operation.arguments.iter();
        let step = Step(arguments.map(|&(name, values)| (name, random.pick(values))).collect());
        (operation.precondition)(model, &step).then_some((operation, step))
    })
}

/// Whether `lines` break the same rule as `original` on a new cluster.
fn fails_alike(lines: &[String], original: &anyhow::Error) -> bool {
    println!("\ntrying {} lines", lines.len());
    let mut run = Run::default();
    let error = lines.iter().find_map(|line| run.execute_line(line).err());
    error.is_some_and(|error| error.to_string() == original.to_string())
}

/// Removes ever smaller runs of lines while `fails` holds. The first and the last line stay.
fn shrink(mut lines: Vec<String>, mut fails: impl FnMut(&[String]) -> bool) -> Vec<String> {
    let mut size = lines.len() / 2;
    while size > 0 {
        let mut start = 1;
        while start + 1 < lines.len() {
            let end = (start + size).min(lines.len() - 1);
            let candidate = [&lines[..start], &lines[end..]].concat();
            if fails(&candidate) {
                lines = candidate;
            } else {
                start = end;
            }
        }
        size /= 2;
    }
    lines
}

/// Writes a scenario file, and returns its path.
fn save(seed: u64, error: &anyhow::Error, lines: &[String]) -> Result<String> {
    let heading = format!("Seed {seed}: {error:#}");
    let comments = heading.lines().map(|line| format!("# {line}"));
    let content: Vec<String> = comments.chain(lines.iter().cloned()).collect();

    let file = format!("target/endurance/seed-{seed}.txt");
    fs::create_dir_all("target/endurance")?;
    fs::write(&file, format!("{}\n----\n", content.join("\n")))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::shrink;

    #[test]
    fn shrinking_keeps_only_the_lines_that_cause_the_failure() {
        let lines = ["cluster", "a", "b", "cause", "c", "d", "e", "last"].map(str::to_owned);
        let shrunk = shrink(lines.to_vec(), |lines| lines.iter().any(|line| line == "cause"));
        assert_eq!(shrunk, ["cluster", "cause", "last"]);
    }
}
