//! The endurance test: random operations on real processes, checked against a reference model.
//!
//! `docs/design/endurance.md` describes the rules and how to add an operation.
#![allow(
    clippy::disallowed_methods,
    reason = "the test drives real processes, so it runs in real time"
)]

mod advice;
mod checks;
mod clients;
mod commands;
mod coverage;
mod database;
mod generator;
mod model;
mod operations;
mod pairs;
mod process;
mod rules;
mod run;
mod search;
mod world;

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::coverage::Coverage;
use crate::run::Run;
use crate::search::Search;

const USAGE: &str = "usage: cargo xtask endurance --seed N --minutes M [--no-shrink] [--pairs FILE]
       cargo xtask endurance --report [--pairs FILE]
       cargo xtask endurance --replay FILE
--timeout SECONDS limits the wait for the expected state after an operation (default: 90)";

/// The directory for failing sequences, node logs and the default file of pairs.
const OUTPUT_DIRECTORY: &str = "target/endurance";

fn main() -> Result<()> {
    let (mut seed, mut minutes, mut scenario) = (None, None, None);
    let (mut shrinks, mut only_reports) = (true, false);
    let mut pairs_file = PathBuf::from(OUTPUT_DIRECTORY).join("pairs.txt");

    let mut arguments = std::env::args().skip(1);
    while let Some(option) = arguments.next() {
        let mut value = || arguments.next().context(USAGE);
        let number = |text: String| text.parse::<u32>().context("expected a whole number");
        match option.as_str() {
            "--seed" => seed = Some(number(value()?)?),
            "--minutes" => minutes = Some(number(value()?)?),
            "--replay" => scenario = Some(value()?),
            "--pairs" => pairs_file = value()?.into(),
            "--timeout" => rules::TIMEOUT_S.store(number(value()?)?, Ordering::Relaxed),
            "--no-shrink" => shrinks = false,
            "--report" => only_reports = true,
            _ => bail!(USAGE),
        }
    }

    match (seed, minutes, scenario, only_reports) {
        (None, None, Some(file), false) => replay(&file),
        (None, None, None, true) => Coverage::read(&pairs_file).map(|coverage| coverage.print()),
        (Some(seed), Some(minutes), None, false) => {
            ensure!(minutes > 0, "--minutes must be at least 1");
            let duration = Duration::from_secs(u64::from(minutes) * 60);
            Search { seed, duration, shrinks, pairs_file }.run()
        }
        _ => bail!(USAGE),
    }
}

fn replay(file: &str) -> Result<()> {
    let text = fs::read_to_string(file).with_context(|| format!("read {file}"))?;
    let lines = text.lines().map(str::trim).take_while(|line| *line != "----");

    let mut run = Run::default();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        run.execute_line(line).inspect_err(|_| run.save_logs("replay"))?;
    }
    Ok(())
}

#[cfg(test)]
mod replay {
    use std::path::Path;

    use crate::run::Run;

    #[test]
    fn fixed_sequences_keep_the_four_rules() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
        keld_scenario::check(&directory, 2, Run::default);
    }
}
