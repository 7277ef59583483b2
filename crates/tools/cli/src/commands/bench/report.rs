//! Prints benchmark results: clusters side by side in a table, or one JSON row each.

use indicatif::HumanCount;
use serde_json::{Value, json};

use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::stdio::Terminal;

/// The width in characters of each cluster's column in the benchmark's result table. A longer
/// cluster name is printed on its own line.
const COLUMN: usize = 24;

/// The benchmark results for one cluster.
#[derive(Clone, Debug)]
pub(super) struct ClusterResult {
    pub(super) cluster: String,
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) seconds: f64,
    /// The p50, p99, p99.9 and maximum latency in milliseconds. `None` if no latency was measured.
    pub(super) latencies_ms: Option<[f64; 4]>,
}

impl ClusterResult {
    fn per_second(&self) -> f64 {
        self.records as f64 / self.seconds
    }

    fn megabytes_per_second(&self) -> f64 {
        self.bytes as f64 / 1e6 / self.seconds
    }
}

pub(super) fn print(
    terminal: &mut Terminal,
    all: &[ClusterResult],
    title: &str,
    form: OutputFormat,
) {
    match form {
        OutputFormat::Json => rows(all).print(terminal, form),
        OutputFormat::Table => {
            terminal.line(title);
            table(all).iter().for_each(|line| terminal.line(line.trim_end()));
            if let [one, two] = all {
                terminal.line(compared(one, two));
            }
        }
    }
}

fn rows(all: &[ClusterResult]) -> ReportTable {
    let mut rows = ReportTable::new(&[
        "cluster",
        "records",
        "per_second",
        "mb_s",
        "p50_ms",
        "p99_ms",
        "p999_ms",
        "max_ms",
    ]);
    let rounded = |number: f64, scale: f64| json!((number * scale).round() / scale);
    for result in all {
        let mut row = vec![
            json!(result.cluster),
            json!(result.records),
            json!(result.per_second().round() as u64),
            rounded(result.megabytes_per_second(), 10.0),
        ];
        match result.latencies_ms {
            Some(times) => row.extend(times.map(|ms| rounded(ms, 100.0))),
            None => row.extend([const { Value::Null }; 4]),
        }
        rows.push(row);
    }
    rows
}

fn table(all: &[ClusterResult]) -> Vec<String> {
    type Metric = fn(&ClusterResult) -> Option<String>;
    const METRICS: [(&str, Metric); 7] = [
        ("records", |it| Some(HumanCount(it.records).to_string())),
        ("records/s", |it| Some(HumanCount(it.per_second().round() as u64).to_string())),
        ("MB/s", |it| Some(format!("{:.1}", it.megabytes_per_second()))),
        ("p50 latency", |it| Some(format!("{:.2} ms", it.latencies_ms?[0]))),
        ("p99 latency", |it| Some(format!("{:.2} ms", it.latencies_ms?[1]))),
        ("p99.9 latency", |it| Some(format!("{:.2} ms", it.latencies_ms?[2]))),
        ("max latency", |it| Some(format!("{:.2} ms", it.latencies_ms?[3]))),
    ];
    let mut lines = vec![String::new()];
    if all.iter().all(|result| result.cluster.chars().count() < COLUMN) {
        let names: String = all.iter().map(|it| format!("{:>COLUMN$}", it.cluster)).collect();
        lines.push(format!("{:<14}{names}", ""));
    } else {
        lines.extend(all.iter().map(|it| it.cluster.clone()));
    }
    for (name, metric) in METRICS {
        let values: Option<String> =
            all.iter().map(|it| Some(format!("{:>COLUMN$}", metric(it)?))).collect();
        lines.extend(values.map(|values| format!("{name:<14}{values}")));
    }
    lines
}

fn compared(one: &ClusterResult, two: &ClusterResult) -> String {
    let ratio = one.per_second() / two.per_second().max(0.001);
    let times = one.latencies_ms.zip(two.latencies_ms);
    let times =
        times.map(|(one, two)| format!(", {:.2}x the p99 latency", one[1] / two[1].max(0.001)));
    format!("\nfirst vs. second: {ratio:.2}x the throughput{}", times.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_clusters_side_by_side_fit_a_terminal() {
        let result = |cluster: &str, records, latencies_ms| ClusterResult {
            cluster: cluster.to_owned(),
            records,
            bytes: records * 1000,
            seconds: 10.0,
            latencies_ms: Some(latencies_ms),
        };
        let all = [
            result("broker-1.example.com:9092", 7_123_456, [0.41, 1.9, 12.25, 31.0]),
            result("127.0.0.1:9092", 3_561_728, [0.92, 3.8, 40.5, 212.75]),
        ];
        let (mut terminal, out, _) = Terminal::buffers("");
        print(
            &mut terminal,
            &all[1..],
            "produce throughput, 1000-byte records, 10 s",
            OutputFormat::Table,
        );
        terminal.line("");
        print(
            &mut terminal,
            &all,
            "produce throughput, 1000-byte records, 10 s",
            OutputFormat::Table,
        );
        let text = out.text();
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(text, include_str!("screen.txt"));
    }
}
