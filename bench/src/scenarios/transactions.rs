//! Transaction overhead and commit latency.

use std::time::Duration;

use super::idempotence::loss;
use crate::arena::{Arena, derive};
use crate::metric::Figures;
use crate::raw::{Client, Coordinated};
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};
use crate::stats::median;
use crate::subject::Subject;

/// The transactions scenario.
pub(crate) const SCENARIO: Scenario = Scenario { id: "transactions", title: "Transactions", cases };

const PACED: &[&str] =
    &["commit_p50_ms", "commit_p99_ms", "p50_ms", "p99_ms", "operations_s", "cpu_us_operation"];

const FAST: &[&str] =
    &["loss_percent", "mb_s", "plain_mb_s", "operations_s", "commit_p50_ms", "cpu_s_gb"];

/// Records per small transaction, and the interval between transactions.
const EACH: u64 = 10;
const EACH_MS: u64 = 10;

/// Transaction duration in the maximum throughput case.
const EVERY_MS: u64 = 100;

const SIZE: u64 = 1024;

fn cases(plan: Plan) -> Vec<Case> {
    let transactions = plan.amount(700);
    let paced = move |arena: &mut Arena, subject| {
        keep_transactions_as(arena, subject)?;
        let load = Load { records: transactions * EACH, every_ms: EACH_MS, each: EACH };
        load.run(arena, subject)
    };
    let records = plan.amount(400_000);
    let fast = move |arena: &mut Arena, subject| with_and_without(arena, subject, records);
    vec![
        case("ten records per transaction", false, &DEFAULTS, PACED, paced)
            .goal("commit_p50_ms", 0.5)
            .takes(10)
            .memory(64 << 20),
        case("maximum throughput", false, &DEFAULTS, FAST, fast).takes(12).memory(records * SIZE),
    ]
}

/// A librdkafka workload on a fresh topic.
#[derive(Clone, Copy, Debug)]
struct Load {
    records: u64,
    /// The commit interval, or 0 for no transactions.
    every_ms: u64,
    /// Records per transaction, or 0 for as many as fit in the interval.
    each: u64,
}

impl Load {
    fn run(self, arena: &mut Arena, subject: Subject) -> anyhow::Result<Figures> {
        let topic = arena.fresh_topic(subject, 1, &[])?;
        let address = arena.address(subject)?;
        let mut client = arena.tools().client("transactions", address, &topic);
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
        arena.measure(subject, client)
    }
}

/// Sends the same records without, with, with and without transactions, so that drift in the
/// machine's speed favours neither.
fn with_and_without(arena: &mut Arena, subject: Subject, records: u64) -> anyhow::Result<Figures> {
    keep_transactions_as(arena, subject)?;
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for (at, every_ms) in [0, EVERY_MS, EVERY_MS, 0].into_iter().enumerate() {
        if at > 0 {
            arena.clean()?;
        }
        let figures = Load { records, every_ms, each: 0 }.run(arena, subject)?;
        if every_ms > 0 { with.push(figures) } else { without.push(figures) }
    }
    let (mut figures, plain) = (joined(&with), joined(&without));
    figures.insert("loss_percent".to_owned(), loss(&plain, &figures));
    figures.extend(plain.get("mb_s").map(|rate| ("plain_mb_s".to_owned(), *rate)));
    Ok(figures)
}

/// Combines runs: sums their totals, derives the rates, and takes the median commit p50.
fn joined(runs: &[Figures]) -> Figures {
    let column =
        |key: &str| -> Vec<f64> { runs.iter().filter_map(|run| run.get(key).copied()).collect() };
    let mut figures = Figures::new();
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

/// Gives `__transaction_state` the subject's durability. Kafka does not fsync it, but Keld does by
/// default.
fn keep_transactions_as(arena: &mut Arena, subject: Subject) -> anyhow::Result<()> {
    let mut client = Client::connect(arena.address(subject)?)?;
    client.wait_for_coordinator(Coordinated::Producer("bench"), Duration::from_mins(1))?;
    match subject.topic_options() {
        [] => Ok(()),
        options => client.alter_topic("__transaction_state", options),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_joined_by_their_sums() {
        let run = |seconds: f64, commit: f64| {
            Figures::from([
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
