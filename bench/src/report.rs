//! Generates the report's tables and plots from the raw results.
//!
//! It writes `<scenario>.md` for each scenario with results, an overview `README.md` with plots,
//! `profiles.md`, and the summary in the project's README. Hand-written text comes from `notes.md`.
//! The output is deterministic. It uses each case's latest session and each round's last attempt.
//! Invalid runs are used, and marked, only if a subject has no valid one.

mod figures;
mod notes;
mod overview;
mod page;
mod plot;
mod profiles;
mod short;

use std::fs;
use std::path::Path;

use anyhow::Context;

use crate::measurement::Measurement;
use crate::scenario::{Plan, Scenario};
use crate::scenarios;
use figures::{CaseResult, results_of};
use notes::Notes;

/// The directory of the official results, which the project's README summarizes.
const DIRECTORY: &str = "docs/benchmarks";

/// The results of one scenario.
pub(crate) struct Results {
    scenario: Scenario,
    cases: Vec<CaseResult>,
}

/// Writes all pages and plots of the raw lines in `directory`.
pub(crate) fn write(directory: &Path) -> anyhow::Result<()> {
    let all = results(directory)?;
    let notes = Notes::read(directory)?;
    for results in &all {
        let path = directory.join(format!("{}.md", results.scenario.id));
        put(&path, &page::of(results, &notes))?;
    }
    let profiles = profiles::of(directory, &notes)?;
    if let Some(page) = &profiles {
        put(&directory.join("profiles.md"), page)?;
    }
    let plots = plot::write(directory, &all)?;
    let beside = Beside { node: directory.join("node.md").is_file(), profiles: profiles.is_some() };
    put(&directory.join("README.md"), &overview::of(&all, &plots, beside, &notes))?;
    let readme = Path::new("README.md");
    if directory.ends_with(DIRECTORY)
        && let Some(text) = short::filled(&fs::read_to_string(readme)?, &all)
    {
        put(readme, &text)?;
    }
    Ok(())
}

/// Loads the results of every scenario, sorted by number rather than run order.
fn results(directory: &Path) -> anyhow::Result<Vec<Results>> {
    let mut all = Vec::new();
    for scenario in scenarios::all() {
        let Some(lines) = read(&directory.join(format!("{}.jsonl", scenario.id)))? else {
            continue;
        };
        let plan = Plan {
            quick: lines.iter().all(|line| line.quick),
            rounds: 1,
            minutes: 1,
            within: None,
            only: None,
        };
        let cases: Vec<CaseResult> = (scenario.cases)(plan)
            .into_iter()
            .filter_map(|case| results_of(case, &lines))
            .collect();
        if !cases.is_empty() {
            all.push(Results { scenario, cases });
        }
    }
    all.sort_by_key(|results| number(results.scenario.id));
    Ok(all)
}

/// Which optional pages exist.
#[derive(Clone, Copy, Debug)]
struct Beside {
    node: bool,
    profiles: bool,
}

/// `p10` comes after `p9`, `p1f` after `p1`.
fn number(id: &str) -> (u32, &str) {
    let rest = id.trim_start_matches('p');
    let end = rest.find(|one: char| !one.is_ascii_digit()).unwrap_or(rest.len());
    (rest[..end].parse().unwrap_or(u32::MAX), &rest[end..])
}

/// A scenario's display name, such as `P1f`.
fn code(results: &Results) -> String {
    let id = results.scenario.id;
    id.strip_prefix('p').map_or_else(|| id.to_owned(), |rest| format!("P{rest}"))
}

fn put(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

/// The raw lines of a file, if it is there.
fn read(path: &Path) -> anyhow::Result<Option<Vec<Measurement>>> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
    };
    text.lines()
        .enumerate()
        .map(|(at, line)| {
            Measurement::from_line(line)
                .with_context(|| format!("line {} of {}", at + 1, path.display()))
        })
        .collect::<anyhow::Result<Vec<_>>>()
        .map(Some)
}

#[cfg(test)]
mod tests;
