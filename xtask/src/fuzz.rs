//! `cargo xtask fuzz [--minutes N] [--seed N]`: nonsense for everything that reads what others write, for
//! a minute or for hours.
//!
//! These are the tests that `cargo xtask test` runs, `hostile` of the protocol and `fuzz` of the rest,
//! with another seed each pass and more cases. The first failure ends it; its seed and case are told.

use crate::cargo;
use crate::test::say;
use anyhow::{Context, Result, bail, ensure};
use std::time::{Duration, Instant};

/// Cases of each kind in one pass.
const CASES: &str = "100000";

/// Package, and which of its tests.
const TESTS: [[&str; 2]; 2] = [["keld-wire", "hostile::"], ["keld-testkit", "fuzz::"]];

/// Passes until the time is over; at least one.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let (minutes, first) = parsed(arguments)?;
    #[expect(clippy::disallowed_methods, reason = "a person says how long it may take")]
    let begun = Instant::now();
    let mut seed = first;
    loop {
        say(&format!("\n== seed {seed}"));
        for [package, filter] in TESTS {
            let mut command = cargo::command();
            command.args(["test", "--quiet", "--package", package, "--test", "it", "--", filter]);
            command.env("KELD_FUZZ_SEED", seed.to_string()).env("KELD_FUZZ_CASES", CASES);
            let status = command.status().context("start cargo test")?;
            ensure!(status.success(), "{package}: `cargo xtask fuzz --seed {seed}` shows it again");
        }
        seed += 1;
        if begun.elapsed() >= Duration::from_secs(minutes * 60) {
            say(&format!("\nseeds {first} to {}: nothing found", seed - 1));
            return Ok(());
        }
    }
}

/// How many minutes, and the first seed.
fn parsed(arguments: &[String]) -> Result<(u64, u64)> {
    let (mut minutes, mut seed) = (1, 1);
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        let number = words.next().with_context(|| format!("{word} needs a number"))?;
        let number = number.parse().with_context(|| format!("{word} {number}"))?;
        match word.as_str() {
            "--minutes" => minutes = number,
            "--seed" => seed = number,
            _ => bail!("unknown option `{word}`: --minutes, --seed"),
        }
    }
    Ok((minutes, seed))
}

#[cfg(test)]
mod tests {
    use super::parsed;

    #[test]
    fn time_and_seed_are_read() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<String>>();
        assert_eq!(parsed(&[]).expect("reads"), (1, 1));
        assert_eq!(parsed(&words("--minutes 600 --seed 7")).expect("reads"), (600, 7));
        for wrong in ["--minutes", "--minutes x", "--hours 1"] {
            assert!(parsed(&words(wrong)).is_err(), "{wrong}");
        }
    }
}
