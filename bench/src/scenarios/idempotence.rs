//! Benchmarks the overhead of the idempotent producer.

use super::produce_workloads::{Java, Librdkafka, METRICS};
use crate::metric::Metrics;
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};

/// The idempotent producer scenario.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "idempotence", title: "Idempotent producers", cases };

const PLAIN: &[(&str, &str)] = &[
    ("acks", "all"),
    ("linger.ms", "5"),
    ("batch.size", "65536"),
    ("enable.idempotence", "false"),
];
const IDEMPOTENT: &[(&str, &str)] =
    &[("acks", "all"), ("linger.ms", "5"), ("batch.size", "65536"), ("enable.idempotence", "true")];

fn cases(plan: Plan) -> Vec<Case> {
    let load = move |properties| Librdkafka {
        partitions: 1,
        records: plan.amount(600_000),
        size: 1024,
        properties,
        arguments: &[],
    };
    let mut cases = Vec::new();
    for (name, properties) in [("idempotence off", PLAIN), ("idempotence on", IDEMPOTENT)] {
        let load = load(properties);
        let mut case = case(name, true, &DEFAULTS, METRICS, move |testbed, subject| {
            load.run(testbed, subject)
        })
        .memory(load.bytes());
        if properties == IDEMPOTENT {
            case = case.goal("cpu_s_gb", 0.4).second_goal("mb_s", 1.2).headline();
        } else {
            case = case.half_the_rounds(plan);
        }
        cases.push(case);
    }
    let both = move |testbed: &mut crate::testbed::Testbed, subject| {
        let plain = load(PLAIN).run(testbed, subject)?;
        testbed.clean()?;
        let mut figures = load(IDEMPOTENT).run(testbed, subject)?;
        figures.insert("loss_percent".to_owned(), loss(&plain, &figures));
        Ok(figures)
    };
    cases.push(
        case("cost of idempotence", false, &DEFAULTS, &["loss_percent", "mb_s", "cpu_s_gb"], both)
            .goal("loss_percent", 0.5)
            .rounds_at_least(3)
            .takes(10)
            .memory(load(PLAIN).bytes()),
    );
    let java = Java { records: plan.amount(900_000) };
    let by_java = move |testbed: &mut crate::testbed::Testbed, subject| {
        let address = testbed.address(subject)?;
        java.run(testbed, subject, address, &[])
    };
    cases.push(
        case("Java producer, default settings", false, &DEFAULTS, METRICS, by_java)
            .second_goal("mb_s", 1.2)
            .headline()
            .takes(15)
            .memory(java.bytes()),
    );
    cases
}

/// The throughput that the `idempotent` run loses relative to the `plain` run, in percent. A gain
/// counts as 0.
pub(super) fn loss(plain: &Metrics, idempotent: &Metrics) -> f64 {
    let rate = |figures: &Metrics| figures.get("mb_s").copied().unwrap_or(0.0);
    ((1.0 - rate(idempotent) / rate(plain).max(1e-9)) * 100.0).max(0.0)
}

#[cfg(test)]
mod tests {
    use super::{Metrics, loss};

    #[test]
    fn throughput_loss_is_a_percentage_of_the_non_idempotent_rate() {
        let rate = |value: f64| Metrics::from([("mb_s".to_owned(), value)]);
        assert!((loss(&rate(400.0), &rate(300.0)) - 25.0).abs() < 1e-9);
        assert_eq!(loss(&rate(400.0), &rate(410.0)), 0.0);
    }
}
