//! Renders the result table of one benchmark scenario, with a note on the command and the hardware
//! that produced it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::ScenarioResult;
use super::case_result::{CaseResult, Verdict, ratio_text, shown};
use crate::measurement::Measurement;
use crate::metric::metric;
use crate::scenario::Comparison;
use crate::system_under_test::Subject;

/// The keys of the metrics that appear only in the raw results, to keep the report's tables short.
const DETAILS: [&str; 9] = [
    "user_s_gb",
    "sys_s_gb",
    "client_s_gb",
    "client_us_record",
    "p90_ms",
    "p9999_ms",
    "max_ms",
    "threads",
    "descriptors",
];

/// Renders a scenario's result table: one row per case and metric, with a column for each system
/// under test and then for each ratio.
pub(super) fn render(result: &ScenarioResult) -> String {
    let measured =
        |subject: &Subject| result.cases.iter().any(|case| case.subjects().contains(subject));
    let subjects: Vec<Subject> = Subject::ALL.into_iter().filter(measured).collect();
    let mut comparisons: Vec<Comparison> = Vec::new();
    for pair in result.cases.iter().flat_map(|case| &case.case.comparisons) {
        let is_measured =
            pair.ours != pair.theirs && measured(&pair.ours) && measured(&pair.theirs);
        if is_measured && !comparisons.contains(pair) {
            comparisons.push(*pair);
        }
    }
    let mut head = vec!["Case".to_owned(), "Metric".to_owned()];
    head.extend(subjects.iter().map(|subject| subject.label().to_owned()));
    let ratio = |pair: &Comparison| format!("{} ÷ {}", pair.ours.label(), pair.theirs.label());
    head.extend(comparisons.iter().map(ratio));
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));
    text.extend(result.cases.iter().map(|case| rows(case, &subjects, &comparisons)));
    text + &footer(result)
}

fn rows(case: &CaseResult, subjects: &[Subject], comparisons: &[Comparison]) -> String {
    let (mut text, mut name) = (String::new(), case.case.name.clone());
    let keys = case.case.metrics.iter().filter(|key| !DETAILS.contains(key));
    for metric in keys.filter_map(|key| metric(key)) {
        let median = |subject: &Subject| {
            let mark = if case.noisy.contains(subject) { " †" } else { "" };
            let spread = case.spread(*subject, metric.key);
            spread.map_or(String::new(), |spread| shown(metric, spread.median) + mark)
        };
        let mut cells: Vec<String> = subjects.iter().map(median).collect();
        if cells.iter().all(String::is_empty) {
            continue;
        }
        let ratio = |pair: &Comparison| case.ratio(*pair, metric.key).map(ratio_text);
        cells.extend(comparisons.iter().map(|pair| ratio(pair).unwrap_or_default()));
        let name = std::mem::take(&mut name);
        text += &format!("| {name} | {} | {} |\n", metric.title, cells.join(" | "));
    }
    text
}

/// Renders the note below a result table: the command, the machine, and any reason to distrust a
/// result.
fn footer(result: &ScenarioResult) -> String {
    let runs = || result.cases.iter().flat_map(|case| &case.lines);
    let distinct = |describe: fn(&Measurement) -> String, separator: &str| {
        Vec::from_iter(runs().map(describe).collect::<BTreeSet<_>>()).join(separator)
    };
    let mut text = format!(
        "\n`cargo xtask bench {}`, {}: {}.\n",
        result.scenario.id,
        distinct(|run| run.session.chars().take("YYYY-MM-DD".len()).collect(), " and "),
        distinct(machine, "; ")
    );
    if runs().any(|run| run.quick) {
        text += "These results are from `--quick`, a smoke test. They are not measurements.\n";
    }
    if result.cases.iter().any(|case| !case.noisy.is_empty()) {
        text += "† Other load disturbed every run, so the value is only indicative.\n";
    }
    for case in &result.cases {
        for (subject, round, reason) in &case.failed {
            let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
            let (subject, name) = (subject.label(), &case.case.name);
            text += &format!("{subject} failed in round {round} of \"{name}\": {reason}\n");
        }
    }
    text
}

fn machine(run: &Measurement) -> String {
    let [cores, cpu, kafka] =
        ["processors", "processor", "kafka"].map(|key| match run.environment.get(key) {
            Some(Value::String(text)) if !text.is_empty() => text.clone(),
            Some(Value::Number(number)) => number.to_string(),
            _ => "unknown".to_owned(),
        });
    format!("{cores} cores ({cpu}), Apache Kafka {kafka}")
}

/// Formats the performance goals of a benchmark case and their results for the terminal, one line
/// per goal.
pub(super) fn goals(scenario: &str, case: &CaseResult) -> String {
    let mut text = String::new();
    for goal in case.goal_results() {
        let verdict = goal.verdict.map_or("not measured", Verdict::word);
        let (name, title) = (&case.case.name, goal.title());
        text += &format!("goal of {scenario}, {name}: {title} {}: {verdict}\n", goal.wanted);
    }
    text
}
