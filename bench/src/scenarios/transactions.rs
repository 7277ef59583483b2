//! Transaction overhead and commit latency.

use std::time::Duration;

use super::idempotence::loss;
use crate::metric::Metrics;
use crate::raw_driver::{Client, CoordinatorKey};
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};
use crate::stats::median;
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, derive};

/// The benchmark scenario for transaction overhead and commit latency.
pub(crate) const SCENARIO: Scenario = Scenario { id: "transactions", title: "Transactions", cases };

const PACED: &[&str] =
    &["commit_p50_ms", "commit_p99_ms", "p50_ms", "p99_ms", "operations_s", "cpu_us_operation"];

const FAST: &[&str] =
    &["loss_percent", "mb_s", "plain_mb_s", "operations_s", "commit_p50_ms", "cpu_s_gb"];

/// The number of records in each small transaction. `TXN_INTERVAL_MS` is the interval between those
/// transactions.
const RECORDS_PER_TXN: u64 = 10;
const TXN_INTERVAL_MS: u64 = 10;

/// The commit interval in milliseconds in the benchmark case that measures maximum transactional
/// throughput.
const EVERY_MS: u64 = 100;

const SIZE: u64 = 1024;

fn cases(plan: Plan) -> Vec<Case> {
    let transactions = plan.amount(700);
    let paced = move |testbed: &mut Testbed, subject| {
        set_transaction_log_durability(testbed, subject)?;
        let load = Load {
            records: transactions * RECORDS_PER_TXN,
            every_ms: TXN_INTERVAL_MS,
            each: RECORDS_PER_TXN,
        };
        load.run(testbed, subject)
    };
    let records = plan.amount(400_000);
    let fast = move |testbed: &mut Testbed, subject| with_and_without(testbed, subject, records);
    vec![
        case("ten records per transaction", false, &DEFAULTS, PACED, paced)
            .goal("commit_p50_ms", 0.5)
            .takes(10)
            .memory(64 << 20),
        case("maximum throughput", false, &DEFAULTS, FAST, fast).takes(12).memory(records * SIZE),
    ]
}

/// A producer workload of the transaction benchmark, which librdkafka runs against a newly created
/// topic.
#[derive(Clone, Copy, Debug)]
struct Load {
    records: u64,
    /// The commit interval in milliseconds, or 0 to produce without transactions.
    every_ms: u64,
    /// The number of records per transaction, or 0 for as many as fit in the commit interval.
    each: u64,
}

impl Load {
    fn run(self, testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
        let topic = testbed.fresh_topic(subject, 1, &[])?;
        let address = testbed.address(subject)?;
        let mut client = testbed.tools().client("transactions", address, &topic);
        client.args(["--records", &self.records.to_string(), "--size", &SIZE.to_string()]);
        client.args(["--every", &self.every_ms.to_string(), "--each", &self.each.to_string()]);
        for property in [
            "acks=all",
            "enable.idempotence=true",
            "linger.ms=5",
            "queue.buffering.max.kbytes=16384",
        ] {
            client.args(["-X", property]);
        }
        if self.every_ms > 0 {
            client.args(["-X", &format!("transactional.id={topic}")]);
        }
        testbed.measure(subject, client)
    }
}

/// Measures the throughput cost of transactions with four runs of the same records. The middle two
/// use transactions and the outer two do not, so that drift in the machine's speed favours neither
/// kind.
fn with_and_without(
    testbed: &mut Testbed,
    subject: Subject,
    records: u64,
) -> anyhow::Result<Metrics> {
    set_transaction_log_durability(testbed, subject)?;
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for (at, every_ms) in [0, EVERY_MS, EVERY_MS, 0].into_iter().enumerate() {
        if at > 0 {
            testbed.clean()?;
        }
        let figures = Load { records, every_ms, each: 0 }.run(testbed, subject)?;
        if every_ms > 0 { with.push(figures) } else { without.push(figures) }
    }
    let (mut figures, plain) = (joined(&with), joined(&without));
    figures.insert("loss_percent".to_owned(), loss(&plain, &figures));
    figures.extend(plain.get("mb_s").map(|rate| ("plain_mb_s".to_owned(), *rate)));
    Ok(figures)
}

/// Combines the metrics of several benchmark runs: sums their totals, derives the rates, and takes
/// the median of their p50 commit latencies.
fn joined(runs: &[Metrics]) -> Metrics {
    let column =
        |key: &str| -> Vec<f64> { runs.iter().filter_map(|run| run.get(key).copied()).collect() };
    let mut figures = Metrics::new();
    for key in [
        "bytes",
        "records",
        "operations",
        "seconds",
        "user_s",
        "sys_s",
        "client_user_s",
        "client_sys_s",
    ] {
        figures.insert(key.to_owned(), column(key).iter().sum());
    }
    figures.extend(median(&column("commit_p50_ms")).map(|ms| ("commit_p50_ms".to_owned(), ms)));
    derive(&mut figures);
    figures
}

/// Configures `__transaction_state` with the durability of the system under test. Kafka does not
/// fsync that topic, but Keld does by default.
fn set_transaction_log_durability(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<()> {
    let mut client = Client::connect(testbed.address(subject)?)?;
    client.wait_for_coordinator(CoordinatorKey::Producer("bench"), Duration::from_mins(1))?;
    match subject.topic_options() {
        [] => Ok(()),
        options => client.alter_topic("__transaction_state", options),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_runs_compute_throughput_from_total_bytes_and_time() {
        let run = |seconds: f64, commit: f64| {
            Metrics::from([
                ("bytes".to_owned(), 3e8),
                ("seconds".to_owned(), seconds),
                ("commit_p50_ms".to_owned(), commit),
            ])
        };
        let figures = joined(&[run(1.0, 2.0), run(2.0, 4.0)]);
        assert!((figures["mb_s"] - 200.0).abs() < 1e-9);
        assert_eq!(figures["commit_p50_ms"], 3.0);
        assert!(!figures.contains_key("operations_s"));
    }
}
