//! End-to-end latency, from a record's scheduled send until it is consumed.

use crate::scenario::{Case, Comparison, DEFAULTS, Plan, Scenario, case};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The end-to-end latency scenario.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "latency", title: "End-to-end latency", cases };

const METRICS: &[&str] =
    &["p50_ms", "p90_ms", "p99_ms", "p999_ms", "p9999_ms", "max_ms", "cpu_us_record"];

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

fn cases(plan: Plan) -> Vec<Case> {
    let mut cases = Vec::new();
    // Five rounds of 20 recorded seconds give 100,000 samples at the lowest rate.
    for (rate, seconds, p99) in [(1_000, 22, 0.3), (10_000, 12, 0.15), (50_000, 12, 0.1)] {
        let seconds = plan.seconds(seconds);
        let run = move |testbed: &mut Testbed, subject| {
            let topic = testbed.fresh_topic(subject, 1, &[])?;
            let address = testbed.address(subject)?;
            let mut client = testbed.tools().client("latency", address, &topic);
            client.args(["--rate", &rate.to_string(), "--seconds", &seconds.to_string()]);
            client.args(["--size", "1024", "-X", "acks=1", "-X", "linger.ms=0"]);
            client.args(["-C", "fetch.wait.max.ms=500", "-C", "fetch.min.bytes=1"]);
            testbed.measure(subject, client)
        };
        let case = case(format!("librdkafka, {rate} records/s"), false, &DEFAULTS, METRICS, run)
            .goal("p50_ms", 0.6)
            .goal("p99_ms", p99)
            .takes(seconds + 4)
            .memory(rate * seconds * 1024 + (64 << 20));
        cases.push(match rate {
            10_000 => case.goal("cpu_us_record", 0.3).limit("p99_ms", 1.0).headline(),
            _ => case.goal("cpu_us_record", 0.4),
        });
    }
    for (rate, seconds) in [(1_000, 12), (10_000, 12)] {
        let seconds = plan.seconds(seconds);
        let run = move |testbed: &mut Testbed, subject| {
            let topic = testbed.fresh_topic(subject, 1, &[])?;
            let address = testbed.address(subject)?;
            let mut client = testbed.tools().raw("end-to-end", address, &topic)?;
            client.args(["--rate", &rate.to_string(), "--seconds", &seconds.to_string()]);
            client.args(["--depth", "64", "--warm-seconds", "1"]);
            testbed.measure(subject, client)
        };
        let mut case =
            case(format!("raw driver, {rate} records/s"), false, &SAME_DURABILITY, METRICS, run)
                .takes(seconds + 4)
                .half_the_rounds(plan)
                .memory(rate * seconds * 1024 + (64 << 20));
        if rate == 10_000 {
            case = case.limit("p50_ms", 0.15).limit("p99_ms", 1.0);
        }
        cases.push(case);
    }
    cases
}
