//! Generates the result tables and charts from the raw results.
//!
//! The project's README and `docs/benchmarks/README.md` are written by hand. A line
//! `<!-- bench: NAME -->` in them starts a generated block, and `<!-- /bench -->` ends it. Results
//! in any other directory than [`PUBLISHED`] go to one page, `results.md`, in that directory.
//! Only that page compares Keld with a baseline.
//!
//! The output is deterministic. It uses each case's latest session and each round's last attempt.
//! No figure comes from an invalid run.

mod case_result;
mod charts;
mod table;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, ensure};

use self::case_result::CaseResult;
pub(crate) use self::case_result::shown;
use self::charts::Chart;
use crate::measurement::Measurement;
use crate::scenarios;
use crate::setup::Plan;
use crate::system_under_test::Subject;

/// The directory of the published raw results, relative to the repository.
pub(crate) const PUBLISHED: &str = "docs/benchmarks/data";

/// The pages with generated blocks, each with the path from it to [`PUBLISHED`].
const PAGES: [(&str, &str); 2] = [("README.md", PUBLISHED), ("docs/benchmarks/README.md", "data")];

const BLOCK_START: &str = "<!-- bench: ";
const BLOCK_END: &str = "<!-- /bench -->\n";
const NO_RESULTS: &str = "\nThis scenario has no published results.\n\n";

/// A generated part of a page.
struct Block {
    name: String,
    /// Empty if there are no results.
    table: String,
    chart: Option<Chart>,
}

impl Block {
    /// The text between the markers. `chart_directory` is relative to the page.
    fn text(&self, chart_directory: &str) -> String {
        if self.table.is_empty() {
            return NO_RESULTS.to_owned();
        }
        let image = self.chart.as_ref().map_or(String::new(), |chart| {
            format!("![{}]({chart_directory}/{})\n\n", chart.description, chart.file)
        });
        format!("\n{}\n{image}", self.table)
    }
}

/// The directory for a session's results. `out` is the value of `--out`.
pub(crate) fn directory(
    out: Option<PathBuf>,
    plan: Plan,
    has_baseline: bool,
) -> anyhow::Result<PathBuf> {
    let default = match (plan.quick, has_baseline) {
        (true, _) => "target/bench/quick",
        (false, true) => "target/bench/comparison",
        (false, false) => PUBLISHED,
    };
    let directory = absolute(out.unwrap_or_else(|| default.into()))?;
    ensure!(
        !(has_baseline && directory.ends_with(PUBLISHED)),
        "the tables of {PUBLISHED} show no baseline; choose another --out"
    );
    Ok(directory)
}

/// Writes the charts of the raw results in `directory`, and updates the pages that show them.
pub(crate) fn write(directory: &Path) -> anyhow::Result<()> {
    let runs = read_runs(directory)?;
    let is_published = directory.ends_with(PUBLISHED);
    let blocks = if is_published { published_blocks(runs) } else { blocks(&runs) };
    for chart in blocks.iter().filter_map(|block| block.chart.as_ref()) {
        put(&directory.join(chart.file), &chart.svg)?;
    }

    if !is_published {
        let measured = blocks.iter().filter(|block| !block.table.is_empty());
        let sections: String =
            measured.map(|block| format!("## {}\n{}", block.name, block.text("."))).collect();
        return put(&directory.join("results.md"), &format!("# Benchmark results\n\n{sections}"));
    }
    for (page, chart_directory) in PAGES {
        let path = directory.join("../../..").join(page);
        let text = fs::read_to_string(&path).with_context(|| format!("read {page}"))?;
        put(&path, &fill(&text, &blocks, chart_directory).context(page)?)?;
    }
    Ok(())
}

/// The blocks of [`PAGES`], which show Keld beside a peer or alone.
fn published_blocks(mut runs: Vec<Measurement>) -> Vec<Block> {
    runs.retain(|run| !run.subject.is_baseline());
    blocks(&runs)
}

/// The README's block, and one for each scenario. A scenario that has both Kafka and the baseline
/// shows the baseline in a second block, `ID-baseline`, which may be from a later session.
fn blocks(runs: &[Measurement]) -> Vec<Block> {
    let with_kafka = sessions_with_kafka(runs);
    let mut blocks = Vec::new();
    let mut all_cases = Vec::new();
    for scenario in scenarios::ALL {
        let cases = scenario.cases.iter().filter_map(|case| CaseResult::of(scenario, case, runs));
        let mut cases: Vec<CaseResult<'_>> = cases.collect();
        let mut baseline = None;
        if [Subject::Kafka, Subject::BaselineFsync].iter().all(|it| scenario.subjects.contains(it))
        {
            let name = format!("{}-baseline", scenario.id);
            let table = table::of_baseline(&cases);
            baseline = (!table.is_empty()).then_some(Block { name, table, chart: None });

            let compared = cases
                .into_iter()
                .map(|latest| CaseResult::of(scenario, latest.case, &with_kafka).unwrap_or(latest));
            cases = compared.filter_map(|result| result.only(|it| !it.is_baseline())).collect();
        }

        let chart = cases.first().and_then(charts::memory);
        let name = scenario.id.to_owned();
        blocks.push(Block { name, table: table::of_scenario(&cases), chart });
        blocks.extend(baseline);
        all_cases.extend(cases);
    }

    all_cases.retain(|result| result.case.headlines > 0);
    let (table, chart) = (table::headlines(&all_cases), charts::ratios(&all_cases));
    blocks.insert(0, Block { name: "headlines".to_owned(), table, chart });
    blocks
}

/// The runs of the sessions in which Kafka was measured.
fn sessions_with_kafka(runs: &[Measurement]) -> Vec<Measurement> {
    let of_kafka = runs.iter().filter(|run| run.subject == Subject::Kafka);
    let sessions: BTreeSet<&String> = of_kafka.map(|run| &run.session).collect();
    runs.iter().filter(|run| sessions.contains(&run.session)).cloned().collect()
}

/// Replaces the content of each generated block in `page`.
fn fill(page: &str, blocks: &[Block], chart_directory: &str) -> anyhow::Result<String> {
    let mut filled = String::new();
    let mut rest = page;
    while let Some((before, marked)) = rest.split_once(BLOCK_START) {
        let (name, content) = marked.split_once(" -->\n").context("a block has no name")?;
        let block = blocks.iter().find(|block| block.name == name);
        let text = block.with_context(|| format!("unknown block `{name}`"))?.text(chart_directory);
        filled += &format!("{before}{BLOCK_START}{name} -->\n{text}{BLOCK_END}");
        rest = content.split_once(BLOCK_END).with_context(|| format!("`{name}` does not end"))?.1;
    }
    Ok(filled + rest)
}

/// Reads all raw results in `directory`.
pub(crate) fn read_runs(directory: &Path) -> anyhow::Result<Vec<Measurement>> {
    let mut runs = Vec::new();
    let files = |id| crate::measurement::files(directory, id).take_while(|path| path.exists());
    for path in scenarios::ALL.iter().flat_map(|scenario| files(scenario.id)) {
        let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        for (index, line) in text.lines().enumerate() {
            let run = Measurement::from_line(line);
            runs.push(run.with_context(|| format!("line {} of {}", index + 1, path.display()))?);
        }
    }
    Ok(runs)
}

fn put(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

#[cfg(test)]
mod tests;
