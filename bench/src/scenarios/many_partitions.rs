//! Benchmarks producing to topics with up to a thousand partitions.

use super::produce_workloads::{Librdkafka, METRICS, RAW_METRICS, Raw};
use crate::metric::Metrics;
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, run_client};

/// The largest partition count of a topic in the many-partitions benchmark.
const PARTITIONS_MAX: u32 = 1000;

/// The benchmark scenario that produces to up to a thousand partitions, with smaller counts for
/// comparison.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "many-partitions", title: "Produce to many partitions", cases };

fn cases(plan: Plan) -> Vec<Case> {
    const SETTLED: &[(&str, &str)] = &[("acks", "1"), ("linger.ms", "100")];
    const FRESH: &[(&str, &str)] = &[("acks", "1"), ("linger.ms", "5")];
    let load = |partitions, records, properties| Librdkafka {
        partitions,
        records: plan.amount(records),
        size: 1024,
        properties,
        arguments: &[],
    };
    let mut cases = Vec::new();
    for (partitions, name) in [
        (1, "librdkafka, 1 partition, existing topic"),
        (100, "librdkafka, 100 partitions, existing topic"),
    ] {
        let settled = load(partitions, 500_000, SETTLED);
        cases.push(
            case(name, false, &DEFAULTS, METRICS, move |testbed, subject| {
                run_on_existing_topic(testbed, subject, settled)
            })
            .half_the_rounds(plan)
            .memory(settled.bytes()),
        );
    }
    let settled = load(PARTITIONS_MAX, 500_000, SETTLED);
    cases.push(
        case(
            "librdkafka, 1,000 partitions, existing topic",
            true,
            &DEFAULTS,
            METRICS,
            move |testbed, subject| run_on_existing_topic(testbed, subject, settled),
        )
        .goal("mb_s", 1.5)
        .goal("cpu_s_gb", 0.4)
        .takes(9)
        .memory(settled.bytes()),
    );
    let fresh = load(PARTITIONS_MAX, 250_000, FRESH);
    cases.push(
        case(
            "librdkafka, 1,000 partitions, new topic",
            true,
            &DEFAULTS,
            METRICS,
            move |testbed, subject| {
                let topic = testbed.new_topic(subject, PARTITIONS_MAX, &[])?;
                let client = fresh.command(testbed, subject, &topic)?;
                testbed.measure(subject, client)
            },
        )
        .goal("mb_s", 4.0)
        .goal("cpu_s_gb", 0.15)
        .takes(9)
        .memory(fresh.bytes()),
    );
    let raw = Raw {
        partitions: PARTITIONS_MAX,
        requests: plan.amount(80_000),
        seconds: 0,
        records: 4,
        size: 1024,
        connections: 8,
        depth: 4,
        acks: 1,
    };
    cases.push(
        case(
            "raw driver, 1,000 partitions, existing topic",
            true,
            &DEFAULTS,
            RAW_METRICS,
            move |testbed, subject| {
                let topic = existing_topic(testbed, subject, settled)?;
                let client = raw.command(testbed, subject, &topic)?;
                testbed.measure(subject, client)
            },
        )
        .half_the_rounds(plan)
        .takes(12)
        .memory(raw.bytes()),
    );
    cases
}

/// Runs a workload on a topic whose partitions already have data.
fn run_on_existing_topic(
    testbed: &mut Testbed,
    subject: Subject,
    load: Librdkafka,
) -> anyhow::Result<Metrics> {
    let topic = existing_topic(testbed, subject, load)?;
    let client = load.command(testbed, subject, &topic)?;
    testbed.measure(subject, client)
}

/// Returns a topic with records in every partition, which all rounds of the benchmark case reuse.
fn existing_topic(
    testbed: &mut Testbed,
    subject: Subject,
    load: Librdkafka,
) -> anyhow::Result<String> {
    let (topic, is_new) = testbed.shared_topic(subject, load.partitions)?;
    if is_new {
        // Write one run's volume, so that the first blocks and the indexes already exist.
        let first = Librdkafka { records: load.records.max(1000), ..load };
        let first = first.command(testbed, subject, &topic)?;
        run_client(first)?;
        testbed.settle(subject)?;
    }
    Ok(topic)
}
