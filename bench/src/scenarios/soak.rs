//! A soak test: a long-running benchmark at half of the broker's maximum throughput.

use std::time::Duration;

use anyhow::Context;

use super::support::BATCH;
use crate::metric::Metrics;
use crate::raw_driver::{Client, NewTopic, Replicas};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::Server;
use crate::stats::median;
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, run_client};

/// The soak test: a long-running benchmark that looks for drift in performance and resource use.
pub(crate) const SCENARIO: Scenario = Scenario { id: "soak", title: "Soak test", cases };

const METRICS: &[&str] = &[
    "minutes",
    "mb_s",
    "p50_ms",
    "p99_ms",
    "p999_ms",
    "max_ms",
    "p999_drift_percent",
    "rss_drift_percent",
    "descriptors_spread",
    "rss_mb",
    "peak_rss_mb",
    "cpu_s_gb",
];

const TOPIC: &str = "soak";

/// How much the number of open files may vary during the soak test. It varies because segments are
/// rolled and deleted: each five-second retention check finds about fifteen segments to delete.
const DESCRIPTORS: f64 = 24.0;

fn cases(plan: Plan) -> Vec<Case> {
    let alone = [Comparison { ours: Subject::KeldFsync, theirs: Subject::Kafka }];
    let minutes = plan.minutes;
    let run = move |testbed: &mut Testbed, subject| soak(testbed, subject, minutes);
    vec![
        case("half of the maximum rate", false, &alone, METRICS, run)
            .only(Subject::KeldFsync)
            .limit("p999_drift_percent", 10.0)
            .limit("rss_drift_percent", 10.0)
            .limit("descriptors_spread", DESCRIPTORS)
            .rounds_at_most(1)
            .takes(u64::from(minutes) * 60 + 20)
            .with_own_servers()
            .memory(1 << 30),
    ]
}

fn soak(testbed: &mut Testbed, subject: Subject, minutes: u32) -> anyhow::Result<Metrics> {
    let options = [("log.retention.check.interval.ms", "5000")];
    let mut server = Server::start(subject.program(), testbed.tools(), &options)?;
    let own = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let configs = subject
        .topic_options()
        .iter()
        .copied()
        .chain([("segment.bytes", "67108864"), ("retention.bytes", "1073741824")])
        .map(own)
        .collect();
    let mut client = Client::connect(server.address())?;
    client
        .create_topics(&[NewTopic {
            name: TOPIC.to_owned(),
            partitions: 1,
            replicas: Replicas::Count(1),
            configs,
        }])?
        .none()?;
    client.wait_for_leaders(&[TOPIC.to_owned()], Duration::from_mins(1))?;
    client.wait_until_served(TOPIC, 1, Duration::from_mins(1))?;
    let top = load(testbed, &server, None, testbed.plan().seconds(12))?;
    let rate = top.get("requests_s").copied().context("no rate")? / 2.0;
    let seconds = u64::from(minutes) * 60;
    let window = 60.min(seconds / 6).max(1);
    let before = server.cpu()?;
    let mut windows = Vec::new();
    for _ in 0..seconds / window {
        let mut figures = load(testbed, &server, Some(rate), window)?;
        let footprint = server.footprint()?;
        figures.insert("rss_mb".to_owned(), footprint.memory.resident as f64 / 1e6);
        figures.insert("descriptors".to_owned(), footprint.descriptors as f64);
        windows.push(figures);
    }
    let used = server.cpu()? - before;
    let mut figures = summary(&windows);
    figures.insert("minutes".to_owned(), f64::from(minutes));
    crate::testbed::describe(server.footprint()?, used, &mut figures);
    crate::testbed::derive(&mut figures);
    server.kill()?;
    Ok(figures)
}

/// Produces with `acks=all`, at the fixed `rate` if one is given and otherwise as fast as possible.
fn load(
    testbed: &Testbed,
    server: &Server,
    rate: Option<f64>,
    seconds: u64,
) -> anyhow::Result<Metrics> {
    let mut client = testbed.tools().raw("produce", server.address(), TOPIC)?;
    client.args(["--records", &BATCH.to_string(), "--acks", "-1"]);
    client.args(["--seconds", &seconds.to_string()]);
    match rate {
        Some(rate) => client.args(["--rate", &rate.to_string(), "--depth", "64"]),
        None => client.args(["--depth", "5"]),
    };
    run_client(client)
}

/// Combines the metrics of the soak test's time windows into totals, medians and drift over time,
/// and also keeps each window's own metrics.
fn summary(windows: &[Metrics]) -> Metrics {
    let column = |key: &str| -> Vec<f64> {
        windows.iter().filter_map(|window| window.get(key).copied()).collect()
    };
    let mut figures = Metrics::new();
    for key in ["bytes", "records", "requests", "seconds"] {
        figures.insert(key.to_owned(), column(key).iter().sum());
    }
    for key in ["p50_ms", "p99_ms", "p999_ms"] {
        figures.extend(median(&column(key)).map(|value| (key.to_owned(), value)));
    }
    figures.insert("max_ms".to_owned(), column("max_ms").iter().copied().fold(0.0, f64::max));
    figures.extend(drift(&column("p999_ms")).map(|value| ("p999_drift_percent".to_owned(), value)));
    figures.extend(drift(&column("rss_mb")).map(|value| ("rss_drift_percent".to_owned(), value)));
    let files = column("descriptors");
    let most = files.iter().copied().fold(f64::MIN, f64::max);
    let least = files.iter().copied().fold(f64::MAX, f64::min);
    figures.insert("descriptors_spread".to_owned(), (most - least).max(0.0));
    for (at, window) in windows.iter().enumerate() {
        for key in ["p50_ms", "p99_ms", "p999_ms", "max_ms", "rss_mb", "descriptors"] {
            let Some(value) = window.get(key) else { continue };
            figures.insert(format!("window_{:02}_{key}", at + 1), *value);
        }
    }
    figures
}

/// How much a series of measurements grew over time, in percent. It compares the median of the last
/// third of `values` with the median of the first third. The first value is ignored.
fn drift(values: &[f64]) -> Option<f64> {
    let rest = values.get(1..)?;
    let third = (rest.len() / 3).max(1);
    let first = median(rest.get(..third)?)?;
    let last = median(rest.get(rest.len() - third..)?)?;
    Some((last / first - 1.0) * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drift_compares_early_and_late_windows_and_skips_the_first() {
        let near = |left: Option<f64>, right: f64| (left.unwrap() - right).abs() < 1e-9;
        assert!(near(drift(&[90.0, 10.0, 10.0, 10.0, 11.0, 11.0, 11.0]), 10.0));
        assert!(near(drift(&[1.0, 5.0]), 0.0));
        assert_eq!(drift(&[1.0]), None);
    }

    #[test]
    fn summary_aggregates_windows_and_keeps_per_window_metrics() {
        let window = |p999: f64, files: f64| {
            Metrics::from([
                ("bytes".to_owned(), 10.0),
                ("p999_ms".to_owned(), p999),
                ("descriptors".to_owned(), files),
            ])
        };
        let figures = summary(&[window(5.0, 100.0), window(2.0, 103.0), window(3.0, 101.0)]);
        assert_eq!(figures["bytes"], 30.0);
        assert_eq!(figures["p999_ms"], 3.0);
        assert_eq!(figures["p999_drift_percent"], 50.0);
        assert_eq!(figures["descriptors_spread"], 3.0);
        assert_eq!(figures["window_02_p999_ms"], 2.0);
    }
}
