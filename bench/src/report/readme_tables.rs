//! Generates the two summary tables of benchmark results in the project's README.
//!
//! No row may come from a run in which a broker was overloaded.

use serde_json::Value;

use super::ScenarioResult;
use super::case_result::{factor, shown};
use super::non_scenario_tables::node_spread;
use crate::metric::{Metric, MetricDirection, metric};

/// A row of the summary table: its label, scenario ID, case name and metric key.
type Headline = (&'static str, &'static str, &'static str, &'static str);

const SMALL_BATCHES: &str = "librdkafka, 64 KiB batches, acks=all";
const LOW_RATE: &str = "librdkafka, 1000 records/s";

/// The README's rows for the `defaults` scenario: a label, the case name and the metric key.
const DEFAULT_ROWS: [(&str, &str, &str); 10] = [
    ("100 B records, 8 connections", "100 B records, 8 connections, 8 partitions", "requests_s"),
    ("100 B records, 64 connections", "100 B records, 64 connections, 64 partitions", "requests_s"),
    ("100 B records, 1 connection, one at a time", "one record at a time", "requests_s"),
    ("Offset commits, 16 groups", "offset commits, 16 groups", "requests_s"),
    ("Idempotent librdkafka, 1 partition", "librdkafka, idempotent, 1 partition", "mb_s"),
    (
        "Idempotent librdkafka, 64 partitions",
        "librdkafka, idempotent, keyed, 64 partitions",
        "mb_s",
    ),
    ("Java producer, 1 partition", "Java producer, 1 partition", "mb_s"),
    ("3 replicas, 16 partitions", "3 replicas, 16 partitions", "mb_s"),
    ("3 replicas, 1 partition", "3 replicas, 1 partition", "mb_s"),
    ("End-to-end latency at 1,000 records/s, p50", "end to end at 1,000 records/s", "p50_ms"),
];

const MATCHED_ROWS: [Headline; 5] = [
    ("Write throughput, page cache (`replicated`)", "produce", SMALL_BATCHES, "mb_s"),
    (
        "Write throughput, synced to disk (`fsync`)",
        "produce-fsync",
        "librdkafka, 64 KiB batches",
        "mb_s",
    ),
    ("Read throughput from the page cache", "catch-up", "page cache, raw driver, 1 MiB", "mb_s"),
    ("End-to-end p50 at 1,000 records/s (`replicated`)", "latency", LOW_RATE, "p50_ms"),
    ("Leader failover time, 3 nodes", "failover", "leader killed (SIGKILL)", "gap_s"),
];

const HEAD: &str = "| Workload | Kafka | Keld | Keld ÷ Kafka |\n|---|---|---|---|\n";

/// Renders the summary table that compares Keld and Kafka with their default settings.
pub(super) fn defaults(all: &[ScenarioResult], node: &[Value]) -> String {
    let mut text = String::from(HEAD);
    let rows = DEFAULT_ROWS.map(|(label, case, key)| (label, "defaults", case, key));
    text.extend(rows.iter().filter_map(|line| row(all, line)));
    for (label, key, unit) in [
        ("Time from start to first response", "start_ms", "ms"),
        ("Memory of an idle node", "resident_mb", "MB"),
    ] {
        let median = |system| node_spread(node, system, key).map(|spread| spread.median);
        if let (Some(kafka), Some(keld)) = (median("kafka"), median("keld")) {
            let ratio = factor(keld / kafka);
            text += &format!("| {label} | {kafka:.0} {unit} | {keld:.0} {unit} | {ratio}× |\n");
        }
    }
    text
}

/// Renders the summary table that compares Keld and Kafka at the same durability.
pub(super) fn matched(all: &[ScenarioResult]) -> String {
    let rows: String = MATCHED_ROWS.iter().filter_map(|line| row(all, line)).collect();
    format!("{HEAD}{rows}")
}

/// Renders the row `headline` of a README summary table from the benchmark case's first comparison,
/// or returns `None` if the case was not measured.
fn row(all: &[ScenarioResult], headline: &Headline) -> Option<String> {
    let (label, scenario, name, key) = *headline;
    let result = all.iter().find(|result| result.scenario.id == scenario)?;
    let case = result.cases.iter().find(|case| case.case.name == name)?;
    let (pair, metric) = (case.first()?, metric(key)?);
    let theirs = case.spread(pair.theirs, key)?.median;
    let ours = case.spread(pair.ours, key)?.median;

    // Not the median of the rounds' ratios, which a reader cannot derive from the row.
    let ratio = ours / theirs;
    let is_worse = (ratio < 1.0) == (metric.better == MetricDirection::Higher);
    let is_noisy = case.noisy.contains(&pair.ours) || case.noisy.contains(&pair.theirs);
    Some(format!(
        "| {label}{} | {} | {} | {}×{} |\n",
        if is_noisy { " †" } else { "" },
        with_unit(metric, theirs),
        with_unit(metric, ours),
        factor(ratio),
        if is_worse { ", **slower**" } else { "" },
    ))
}

/// Formats a value with its unit, which is normally the last word of the metric's title.
fn with_unit(metric: &Metric, value: f64) -> String {
    let unit = metric.title.rsplit(' ').next().unwrap_or_default();
    let unit = if metric.title.contains('%') { "%" } else { unit };
    let unit = if metric.key.ends_with("rss_mb") { "MB" } else { unit };
    format!("{} {unit}", shown(metric, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_headline_has_a_published_result() {
        let repository = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let all = super::super::results(&repository.join(super::super::PUBLISHED)).unwrap();
        assert_eq!(defaults(&all, &[]).lines().count(), 2 + DEFAULT_ROWS.len());
        assert_eq!(matched(&all).lines().count(), 2 + MATCHED_ROWS.len());
    }

    #[test]
    fn units_come_from_headings() {
        let unit = |key: &str, value| with_unit(crate::metric::metric(key).unwrap(), value);
        assert_eq!(unit("mb_s", 557.0), "557 MB/s");
        assert_eq!(unit("p99_ms", 1.5), "1.500 ms");
        assert_eq!(unit("stop_s", 0.2), "0.200 s");
        assert_eq!(unit("loss_percent", 3.0), "3.0 %");
        assert_eq!(unit("rss_mb", 22.0), "22 MB");
    }
}
