//! Generates the result tables and plots from the raw results.
//!
//! The pages in `docs/benchmarks` and the project's README are written by hand. A line
//! `<!-- bench: NAME -->` in them starts a generated block, and `<!-- /bench -->` ends it. Results
//! in any other directory go to one page, `results.md`, in that directory.
//!
//! The output is deterministic. It uses each case's latest session and each round's last attempt.
//! Invalid runs are used, and marked, only if a subject has no valid one.

mod case_result;
mod cpu_profiles;
mod non_scenario_tables;
mod plot;
mod readme_tables;
mod table;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use serde_json::Value;

use crate::measurement::Measurement;
use crate::scenario::{Plan, Scenario};
use crate::scenarios;
use case_result::{CaseResult, results_of};

/// The directory of the published raw results, relative to the repository.
const PUBLISHED: &str = "docs/benchmarks/data";

const BLOCK_START: &str = "<!-- bench: ";
const BLOCK_END: &str = "<!-- /bench -->\n";

/// The measured results of one benchmark scenario, prepared for the report.
pub(crate) struct ScenarioResult {
    scenario: Scenario,
    cases: Vec<CaseResult>,
}

/// Writes the plots of the raw results in `directory`, and updates the pages that show them.
pub(crate) fn write(directory: &Path) -> anyhow::Result<()> {
    let all = results(directory)?;
    plot::write(directory, &all)?;
    let blocks = blocks(directory, &all)?;
    if !directory.ends_with(PUBLISHED) {
        let section = |(name, text): &(String, String)| format!("\n## {name}\n\n{text}");
        let sections: String = blocks.iter().map(section).collect();
        return put(&directory.join("results.md"), &format!("# Benchmark results\n{sections}"));
    }
    for page in pages(&directory.join("../../.."))? {
        let text = fill(&fs::read_to_string(&page)?, &blocks);
        put(&page, &text.with_context(|| page.display().to_string())?)?;
    }
    Ok(())
}

/// Lists the performance goals of `scenarios`, and whether the raw results in `directory` meet each
/// of them.
pub(crate) fn goals(directory: &Path, scenarios: &[Scenario]) -> anyhow::Result<String> {
    let mut text = String::new();
    for result in results(directory)? {
        let id = result.scenario.id;
        if scenarios.iter().any(|scenario| scenario.id == id) {
            text.extend(result.cases.iter().map(|case| table::goals(id, case)));
        }
    }
    Ok(text)
}

/// The documentation pages that may contain generated blocks of benchmark results.
fn pages(repository: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut pages = vec![repository.join("README.md")];
    for entry in fs::read_dir(repository.join("docs/benchmarks"))? {
        pages.push(entry?.path());
    }
    pages.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    Ok(pages)
}

/// Renders the generated documentation blocks, such as result tables, as `(name, text)`. Blocks
/// without results are omitted.
fn blocks(directory: &Path, all: &[ScenarioResult]) -> anyhow::Result<Vec<(String, String)>> {
    let node = json_lines(&directory.join("node.jsonl"))?;
    let tools = json_lines(&directory.join("tools.jsonl"))?;
    let mut blocks = vec![
        ("default-headlines".to_owned(), readme_tables::defaults(all, &node)),
        ("matched-headlines".to_owned(), readme_tables::matched(all)),
    ];
    blocks.extend(all.iter().map(|result| (result.scenario.id.to_owned(), table::render(result))));
    blocks
        .extend((!node.is_empty()).then(|| ("node".to_owned(), non_scenario_tables::node(&node))));
    blocks.extend(
        (!tools.is_empty()).then(|| ("tools".to_owned(), non_scenario_tables::tools(&tools))),
    );
    blocks.extend(
        json_lines(&directory.join(crate::cpu_profile::FILE))?.iter().map(cpu_profiles::block),
    );
    Ok(blocks)
}

/// Replaces the content of each generated block in a documentation page with the text of the same
/// name in `blocks`.
fn fill(page: &str, blocks: &[(String, String)]) -> anyhow::Result<String> {
    let (mut filled, mut rest) = (String::new(), page);
    while let Some((before, block)) = rest.split_once(BLOCK_START) {
        let (name, block) = block.split_once(" -->\n").context("a block has no name")?;
        let Some((_, text)) = blocks.iter().find(|(known, _)| known == name) else {
            bail!("there are no results for the block `{name}`");
        };
        filled += &format!("{before}{BLOCK_START}{name} -->\n\n{text}\n{BLOCK_END}");
        rest = block.split_once(BLOCK_END).with_context(|| format!("`{name}` does not end"))?.1;
    }
    Ok(filled + rest)
}

/// Loads the results of every scenario that has any.
fn results(directory: &Path) -> anyhow::Result<Vec<ScenarioResult>> {
    let mut all = Vec::new();
    for scenario in scenarios::all() {
        let path = directory.join(format!("{}.jsonl", scenario.id));
        let runs = parse_lines(&path, Measurement::from_line)?;
        let quick = runs.iter().all(|run| run.quick);
        let plan = Plan { quick, rounds: 1, minutes: 1, within: None, only: None };
        let cases = (scenario.cases)(plan).into_iter();
        let cases: Vec<CaseResult> = cases.filter_map(|case| results_of(case, &runs)).collect();
        if !cases.is_empty() {
            all.push(ScenarioResult { scenario, cases });
        }
    }
    Ok(all)
}

fn put(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

fn json_lines(path: &Path) -> anyhow::Result<Vec<Value>> {
    parse_lines(path, |line| Ok(serde_json::from_str(line)?))
}

/// Parses each line of a file. A missing file has no lines.
fn parse_lines<T>(path: &Path, parse: fn(&str) -> anyhow::Result<T>) -> anyhow::Result<Vec<T>> {
    let text = match fs::read_to_string(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        other => other.with_context(|| format!("read {}", path.display()))?,
    };
    let parse = |(index, line): (usize, &str)| {
        parse(line).with_context(|| format!("line {} of {}", index + 1, path.display()))
    };
    text.lines().enumerate().map(parse).collect()
}

#[cfg(test)]
mod tests;
