//! `cargo xtask guard [--renew]`: checks the instruction counts of a produce, a fetch and a commit.
//!
//! Runs the steps of `bench/guard` under Callgrind and compares each with
//! `bench/guard/baseline.tsv`. A step more than 2 % above its baseline fails. `--renew` writes the
//! current counts as the new baselines, to be committed with the change that caused them. Counts
//! depend on the toolchain and CPU family, which the file records. On any other they are shown but
//! not compared, and the guard counts as skipped.

use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::test::SKIP_PREFIX;

const BASELINE: &str = "bench/guard/baseline.tsv";

/// The allowed increase of an operation's instruction count over its baseline, in percent.
const PERCENT_MAX: u64 = 2;

const HEAD: &str = "\
# Instructions of a produce, a fetch and a commit, step by step: name, count. Written by `cargo xtask guard --renew`.
";

/// Instruction counts by the name of the measured operation.
type Counts = BTreeMap<String, u64>;

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let renew = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => false,
        ["--renew"] => true,
        _ => bail!("{arguments:?}: nothing, or --renew"),
    };
    let toolchain = toolchain()?;
    let counts = count()?;
    if renew {
        fs::write(BASELINE, write(&toolchain, &counts)).context(BASELINE)?;
        println!("{} steps written to {BASELINE}", counts.len());
        return Ok(());
    }
    let text = fs::read_to_string(BASELINE)
        .with_context(|| format!("{BASELINE}: write it with `cargo xtask guard --renew`"))?;
    let (of, baseline) = read(&text)?;
    let (table, failures) = compare(&baseline, &counts);
    print!("{table}");
    if of != toolchain {
        println!(
            "{SKIP_PREFIX}the baselines were counted with {of}, these with {toolchain}\n\
             counts depend on the toolchain and CPU; `cargo xtask guard --renew` on the \
             commit before a change gives baselines for this machine"
        );
        return Ok(());
    }
    ensure!(
        failures.is_empty(),
        "{}\nif this is intended, run `cargo xtask guard --renew`, and commit {BASELINE}",
        failures.join("\n")
    );
    Ok(())
}

/// Builds `bench/guard` and counts the instructions of each of its operations with Callgrind.
fn count() -> Result<Counts> {
    let program = build()?;
    let names = output(Command::new(&program))?;
    let counts: Result<Counts> =
        names.lines().map(|name| Ok((name.to_owned(), count_of(&program, name)?))).collect();
    let counts = counts?;
    ensure!(!counts.is_empty(), "{} names no steps", program.display());
    Ok(counts)
}

/// Builds the instruction-count benchmark in `bench/guard` with the `bench` profile, and returns
/// the executable's path.
fn build() -> Result<PathBuf> {
    let mut cargo = crate::cargo::command();
    cargo.args(["bench", "--quiet", "--package", "keld-guard", "--bench", "guard", "--no-run"]);
    // Incremental compilation inlines less.
    cargo.env("CARGO_INCREMENTAL", "0");
    let messages = crate::cargo::messages(cargo.arg("--message-format=json"))?;
    let mut executables =
        messages.iter().filter_map(|message| message["executable"].as_str().map(PathBuf::from));
    executables.next_back().context("cargo bench built no program")
}

/// Counts the instructions that the operation `name` executes inside the benchmark's `counted`
/// function. Memory addresses and environment variables are fixed, because both affect the count.
fn count_of(program: &Path, name: &str) -> Result<u64> {
    let file = program.with_extension("callgrind");
    let mut out_file = OsString::from("--callgrind-out-file=");
    out_file.push(&file);
    let mut command = Command::new("setarch");
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.args(["--addr-no-randomize", "valgrind", "--quiet", "--tool=callgrind"]);
    command.args(["--toggle-collect=*guard*counted*"]).arg(out_file).arg(program).arg(name);
    output(command).with_context(|| format!("count {name}"))?;
    let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
    let count = total(&text).filter(|count| *count > 0);
    count.with_context(|| format!("Callgrind counted no instructions for {name}"))
}

/// Parses the total instruction count from the text of a Callgrind output file.
fn total(text: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix("totals: "))?.trim().parse().ok()
}

/// Returns a command's standard output, or an error with its standard error.
fn output(mut command: Command) -> Result<String> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} ended with {}:\n{errors}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn toolchain() -> Result<String> {
    let line = |program: &str| -> Result<String> {
        let output = Command::new(program).arg("--version").output();
        let output = output.with_context(|| format!("run {program} --version"))?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    Ok(format!("{}, {}, {}", line("rustc")?, line("valgrind")?, std::env::consts::ARCH))
}

fn write(toolchain: &str, counts: &Counts) -> String {
    let mut text = format!("{HEAD}# {toolchain}\n");
    for (name, count) in counts {
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "{name}\t{count}");
    }
    text
}

/// Parses the stored baseline file into the toolchain it was recorded with and the instruction
/// counts.
fn read(text: &str) -> Result<(String, Counts)> {
    let mut toolchain = String::new();
    let mut counts = Counts::new();
    for line in text.lines() {
        if let Some(comment) = line.strip_prefix("# ") {
            comment.clone_into(&mut toolchain);
            continue;
        }
        let (name, count) = line.split_once('\t').with_context(|| format!("no tab in {line:?}"))?;
        let count = count.parse().with_context(|| format!("no count in {line:?}"))?;
        counts.insert(name.to_owned(), count);
    }
    Ok((toolchain, counts))
}

/// Compares instruction counts with their baseline. Returns a table of the changes, and one message
/// for each operation that grew too much or is missing on either side.
fn compare(baseline: &Counts, counts: &Counts) -> (String, Vec<String>) {
    let mut table = String::new();
    let mut failures = Vec::new();
    for (name, count) in counts {
        let Some(before) = baseline.get(name) else {
            failures.push(format!("{name}: {count} instructions, and no baseline"));
            continue;
        };
        let percent = (*count as f64 / (*before).max(1) as f64 - 1.0) * 100.0;
        let row = format!("{name}: {before} -> {count} instructions ({percent:+.1} %)");
        let _ = writeln!(table, "  {row}");
        if count.saturating_mul(100) > before.saturating_mul(100 + PERCENT_MAX) {
            failures.push(format!("{row}, more than {PERCENT_MAX} % above the baseline"));
        }
    }
    for (name, before) in baseline.iter().filter(|(name, _)| !counts.contains_key(*name)) {
        failures.push(format!("{name}: {before} instructions before, and not counted any more"));
    }
    (table, failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(pairs: &[(&str, u64)]) -> Counts {
        pairs.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
    }

    #[test]
    fn a_regression_above_two_percent_fails_and_reports_both_counts() {
        let baseline = counts(&[("a one", 10_000), ("b one", 10_000), ("c one", 10_000)]);
        let now = counts(&[("a one", 10_201), ("b one", 10_200), ("c one", 5_000)]);
        let (table, failures) = compare(&baseline, &now);
        assert_eq!(table.lines().count(), 3);
        assert_eq!(
            failures,
            ["a one: 10000 -> 10201 instructions (+2.0 %), more than 2 % above the baseline"]
        );
    }

    #[test]
    fn steps_missing_from_the_baseline_or_the_current_run_fail() {
        let (_, failures) = compare(&counts(&[("old", 1)]), &counts(&[("new", 2)]));
        assert_eq!(
            failures,
            [
                "new: 2 instructions, and no baseline",
                "old: 1 instructions before, and not counted any more"
            ]
        );
    }

    #[test]
    fn the_baseline_table_round_trips() {
        let held = counts(&[("a one", 1), ("b two", 22)]);
        let (toolchain, back) = read(&write("rustc 1", &held)).unwrap();
        assert_eq!((toolchain.as_str(), back), ("rustc 1", held));
        assert!(read("a one 5").is_err());
    }

    #[test]
    fn the_total_is_parsed_from_callgrind_output() {
        assert_eq!(total("version: 1\nevents: Ir\n\ntotals: 2171\n"), Some(2171));
        assert_eq!(total("events: Ir\n"), None);
    }
}
