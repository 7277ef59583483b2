//! Generates the two summary tables of benchmark results in the project's README.
//!
//! No row may come from a run in which a broker was overloaded.

use serde_json::Value;

use super::ScenarioResult;
use super::case_result::{factor, shown};
use super::non_scenario_tables::node_spread;
use crate::metric::{Metric, MetricDirection, metric};
use crate::scenario::{Comparison, DEFAULTS};

/// A row of the summary table: its label, scenario ID, case name and metric key.
type Headline = (&'static str, &'static str, &'static str, &'static str);

const SMALL_BATCHES: &str = "librdkafka, 64 KiB batches, acks=all";
const LOW_RATE: &str = "librdkafka, 1000 records/s";

const DEFAULT_ROWS: [Headline; 7] = [
    ("Write throughput: 1 node, 1 partition, 64 KiB batches", "produce", SMALL_BATCHES, "mb_s"),
    (
        "Write throughput: 3 replicas, 16 partitions",
        "replication",
        "16 partitions, 1 MB batches",
        "mb_s",
    ),
    (
        "Write throughput: 3 replicas, 1 partition",
        "replication",
        "1 partition, 1 MB batches",
        "mb_s",
    ),
    ("Write throughput: idempotent librdkafka producer", "idempotence", "idempotence on", "mb_s"),
    ("Write throughput: TLS, limited by the client", "tls", "produce, librdkafka", "mb_s"),
    ("End-to-end latency at 1,000 records/s, p50", "latency", LOW_RATE, "p50_ms"),
    (
        "Offset commits on 16 connections (the worst result)",
        "admin",
        "OffsetCommit, 16 connections",
        "requests_s",
    ),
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
    text.extend(DEFAULT_ROWS.iter().filter_map(|line| row(all, line, Some(DEFAULTS[1]))));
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
    let rows: String = MATCHED_ROWS.iter().filter_map(|line| row(all, line, None)).collect();
    format!("{HEAD}{rows}")
}

/// Renders the row `headline` of a README summary table, or returns `None` if it was not measured.
/// `pair` names the two systems to compare, and defaults to the first pair that the benchmark case
/// compares.
fn row(all: &[ScenarioResult], headline: &Headline, pair: Option<Comparison>) -> Option<String> {
    let (label, scenario, name, key) = *headline;
    let result = all.iter().find(|result| result.scenario.id == scenario)?;
    let case = result.cases.iter().find(|case| case.case.name == name)?;
    let (pair, metric) = (pair.or(case.first())?, metric(key)?);
    let median = |subject| Some(with_unit(metric, case.spread(subject, key)?.median));
    let ratio = case.ratio(pair, key)?.median;
    let is_worse = (ratio < 1.0) == (metric.better == MetricDirection::Higher);
    let is_noisy = case.noisy.contains(&pair.ours) || case.noisy.contains(&pair.theirs);
    Some(format!(
        "| {label}{} | {} | {} | {}×{} |\n",
        if is_noisy { " †" } else { "" },
        median(pair.theirs)?,
        median(pair.ours)?,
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
