//! The endurance test: random operations on real processes, checked against a reference model.
//!
//! `docs/design/endurance.md` describes the rules and how to add an operation.
#![allow(
    clippy::disallowed_methods,
    reason = "the test drives real processes, so it runs in real time"
)]

mod checks;
mod clients;
mod model;
mod operations;
mod pairs;
mod run;
mod search;
mod world;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::run::Run;

const USAGE: &str = "usage: cargo xtask endurance --seed N --minutes M, or --replay FILE";

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();

    match arguments[..] {
        ["--replay", file] => replay(file),
        ["--seed", seed, "--minutes", minutes] | ["--minutes", minutes, "--seed", seed] => {
            let seed: u64 = seed.parse().context("--seed takes a whole number")?;
            let minutes: u32 = minutes.parse().context("--minutes takes a whole number")?;
            ensure!(minutes > 0, "--minutes must be at least 1");
            search::search(seed, Duration::from_secs(u64::from(minutes) * 60))
        }
        _ => bail!(USAGE),
    }
}

fn replay(file: &str) -> Result<()> {
    let text = fs::read_to_string(file).with_context(|| format!("read {file}"))?;
    let lines = text.lines().map(str::trim).take_while(|line| *line != "----");

    let mut run = Run::default();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        run.execute_line(line)?;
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
