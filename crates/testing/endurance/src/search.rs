//! Runs random sequences, and shrinks the first one that fails.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::coverage::Coverage;
use crate::generator::{Generator, STEPS};
use crate::pairs::History;
use crate::run::{Outcome, Run};
use crate::scenario_file::END;
use crate::{OUTPUT_DIRECTORY, interrupt};

/// No further attempt to shrink starts after this time.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Searches with different seeds can run at the same time, and share `pairs_file`.
pub(crate) struct Search {
    pub(crate) seed: u32,
    pub(crate) duration: Duration,
    pub(crate) shrinks: bool,
    pub(crate) pairs_file: PathBuf,
}

impl Search {
    /// Runs sequences until the duration has passed or a rule is broken.
    pub(crate) fn run(&self) -> Result<()> {
        fs::create_dir_all(OUTPUT_DIRECTORY)?;
        if self.pairs_file.exists() {
            // A file of another kind is refused before anything is written to it.
            Coverage::read(&self.pairs_file)?;
        }
        Coverage::append(&self.pairs_file, "", Duration::ZERO)?;

        let (seed, start) = (self.seed, Instant::now());
        let mut lines = Vec::new();
        let (mut sequence, mut result) = (0, Ok(()));
        while result.is_ok() && start.elapsed() < self.duration {
            sequence += 1;
            println!("\nseed {seed}, sequence {sequence}");
            lines.clear();
            let mut run = Run::default();
            result = self.run_sequence(sequence, start + self.duration, &mut run, &mut lines);
            interrupt::check()?;
            if result.is_err() {
                run.save_logs(&format!("seed-{seed}"));
            }
        }

        let seconds = start.elapsed().as_secs();
        println!();
        Coverage::read(&self.pairs_file)?.print();
        let Err(error) = result else {
            println!("seed {seed} ran for {seconds} s, and found no failure");
            return Ok(());
        };

        // The full sequence is saved first, because shrinking is slow and may be interrupted.
        let file = save(seed, &error, &lines)?;
        if self.shrinks {
            println!("\nsaved {file}; shrinking");
            let deadline = Instant::now() + SHRINK_TIMEOUT;
            let fails = |lines: &[String]| {
                let has_time = Instant::now() < deadline && interrupt::check().is_ok();
                has_time.then(|| failing_lines(lines, &error)).flatten()
            };
            save(seed, &error, &shrink(lines, fails))?;
        }
        println!("\n{}", fs::read_to_string(&file)?);
        let total = start.elapsed().as_secs();
        println!("seed {seed} ran for {total} s, and found a failure after {seconds} s");
        bail!("replay it with `cargo xtask endurance --replay {file}`");
    }

    /// Runs one sequence. Each line is added to `lines` before it is executed.
    fn run_sequence(
        &self,
        sequence: u64,
        end: Instant,
        run: &mut Run,
        lines: &mut Vec<String>,
    ) -> Result<()> {
        let mut last_append = Instant::now();
        let mut generator = Generator::new(u64::from(self.seed) << 32 | sequence);
        let (nodes, has_acls) = generator.cluster();
        let line = format!("cluster nodes={nodes} acls={}", if has_acls { "on" } else { "off" });
        lines.push(line.clone());
        run.execute_line(&line)?;

        let mut history = History::default();
        while lines.len() <= STEPS && Instant::now() < end {
            let mut seen = Coverage::read(&self.pairs_file)?.seen;
            let Some((operation, step)) = generator.choose(&run.model, &history, &seen) else {
                break;
            };
            let line = format!("{}{step}", operation.name);
            lines.push(line.clone());

            run.execute_line(&line)?;
            let pairs = history.record(operation, &step, &run.model, &mut seen);
            Coverage::append(&self.pairs_file, &pairs, last_append.elapsed())?;
            last_append = Instant::now();
        }
        Ok(())
    }
}

/// Runs `lines` on a new cluster. If they break the same rule as `original`, returns those that ran.
fn failing_lines(lines: &[String], original: &anyhow::Error) -> Option<Vec<String>> {
    println!("\ntrying {} lines", lines.len());
    let mut run = Run::default();
    let mut executed = Vec::new();
    for line in lines {
        let result = run.execute_line(line);
        if !matches!(result, Ok(Outcome::Skipped)) {
            executed.push(line.clone());
        }
        if let Err(error) = result {
            return (error.to_string() == original.to_string()).then_some(executed);
        }
    }
    None
}

/// Removes ever smaller runs of lines between the first and the last, while the rest still `fails`.
fn shrink(
    mut lines: Vec<String>,
    mut fails: impl FnMut(&[String]) -> Option<Vec<String>>,
) -> Vec<String> {
    let mut size = lines.len() / 2;
    while size > 0 {
        let mut start = 1;
        while start + 1 < lines.len() {
            let end = (start + size).min(lines.len() - 1);
            let candidate = [&lines[..start], &lines[end..]].concat();
            if let Some(executed) = fails(&candidate) {
                lines = executed;
            } else {
                start = end;
            }
        }
        size /= 2;
    }
    lines
}

/// Writes a scenario file, and returns its path.
fn save(seed: u32, error: &anyhow::Error, lines: &[String]) -> Result<String> {
    let heading = format!("Seed {seed}: {error:#}");
    let comments = heading.lines().map(|line| format!("# {line}"));
    let content: Vec<String> = comments.chain(lines.iter().cloned()).collect();

    let file = format!("{OUTPUT_DIRECTORY}/seed-{seed}.txt");
    fs::write(&file, format!("{}\n{END}\n", content.join("\n")))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::shrink;

    #[test]
    fn shrinking_keeps_only_the_lines_that_cause_the_failure() {
        let lines = ["cluster", "a", "b", "cause", "c", "d", "e", "last"].map(str::to_owned);
        let shrunk = shrink(lines.to_vec(), |lines| {
            lines.iter().any(|line| line == "cause").then(|| lines.to_vec())
        });
        assert_eq!(shrunk, ["cluster", "cause", "last"]);
    }
}
