//! Formats summaries of benchmark runs and cases, to show progress on the terminal.

use crate::measurement::Measurement;
use crate::metric::metric;
use crate::scenario::{Case, Comparison};
use crate::stats::{Ratio, Spread};
use crate::system_under_test::Subject;

/// Formats one measurement for the terminal, showing only the metrics that `case` lists.
pub(crate) fn of_run(case: &Case, measurement: &Measurement) -> String {
    let words: Vec<String> = case
        .metrics
        .iter()
        .filter_map(|key| {
            let value = measurement.figures.get(*key)?;
            let metric = metric(key)?;
            Some(format!("{value:.*} {}", metric.decimals, metric.title))
        })
        .collect();
    words.join(", ")
}

/// Formats a summary of a benchmark case: the medians of each system under test and the ratios
/// between the compared systems.
pub(crate) fn of_case(case: &Case, lines: &[Measurement]) -> String {
    let mut text = format!("== {}\n", case.name);
    for subject in &case.subjects {
        text.push_str(&format!("   {:<16}", subject.name()));
        for key in case.metrics {
            let Some(metric) = metric(key) else { continue };
            let values: Vec<f64> = figures(lines, *subject, key).map(|(_, value)| value).collect();
            let Some(spread) = Spread::of(&values) else { continue };
            let places = metric.decimals;
            text.push_str(&format!(
                " {} {:.places$} [{:.places$}..{:.places$}];",
                metric.title, spread.median, spread.least, spread.most
            ));
        }
        text.push('\n');
    }
    for comparison in &case.comparisons {
        text.push_str(&format!("   {} / {}:", comparison.ours.name(), comparison.theirs.name()));
        for key in case.metrics {
            let (Some(metric), Some(ratio)) = (metric(key), ratio(lines, *comparison, key)) else {
                continue;
            };
            let mark = if ratio.is_significant() { "" } else { "?" };
            text.push_str(&format!(
                " {} {:.2} [{:.2}..{:.2}]{mark};",
                metric.title, ratio.median, ratio.low, ratio.high
            ));
        }
        text.push('\n');
    }
    text
}

/// The ratio of metric `key` between the two systems in `comparison`. Each repetition (round) of
/// the benchmark case gives one pair of values. `lines` must come from one case in one invocation
/// of the benchmark, with one measurement per system and round.
pub(crate) fn ratio(lines: &[Measurement], comparison: Comparison, key: &str) -> Option<Ratio> {
    let theirs: Vec<(u32, f64)> = figures(lines, comparison.theirs, key).collect();
    let pairs: Vec<(f64, f64)> = figures(lines, comparison.ours, key)
        .filter_map(|(round, ours)| {
            let (_, value) = theirs.iter().find(|(other, _)| *other == round)?;
            Some((ours, *value))
        })
        .collect();
    Ratio::of(&pairs)
}

/// The round number and a metric's value for each run of one system under test.
pub(crate) fn figures(
    lines: &[Measurement],
    subject: Subject,
    key: &str,
) -> impl Iterator<Item = (u32, f64)> {
    lines
        .iter()
        .filter(move |line| line.subject == subject)
        .filter_map(move |line| Some((line.round, *line.figures.get(key)?)))
}
