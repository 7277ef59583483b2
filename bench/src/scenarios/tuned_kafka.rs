//! Repeats the produce benchmark with Kafka's thread counts tuned for this machine, to check
//! whether the default counts limit Kafka.

use super::produce::raw_load;
use super::produce_workloads::{Librdkafka, METRICS, RAW_METRICS};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::system_under_test::Subject;

/// The benchmark scenario that repeats the `produce` workloads against Kafka with thread counts
/// tuned for this machine.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "tuned-kafka", title: "Kafka with tuned thread counts", cases };

const COMPARISONS: [Comparison; 2] = [
    Comparison { ours: Subject::KeldReplicated, theirs: Subject::KafkaTuned },
    Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka },
];

fn cases(plan: Plan) -> Vec<Case> {
    const PROPERTIES: &[(&str, &str)] =
        &[("acks", "1"), ("linger.ms", "5"), ("batch.size", "1000000")];
    let load = Librdkafka {
        partitions: 1,
        records: plan.amount(1_000_000),
        size: 1024,
        properties: PROPERTIES,
        arguments: &[],
    };
    let raw = raw_load(63, plan.amount(12_000));
    vec![
        case(
            "librdkafka, 1 MB batches, acks=1",
            true,
            &COMPARISONS,
            METRICS,
            move |testbed, subject| load.run(testbed, subject),
        )
        .half_the_rounds(plan)
        .memory(load.bytes()),
        case(
            "raw driver, batches of 63 records, acks=1",
            true,
            &COMPARISONS,
            RAW_METRICS,
            move |testbed, subject| raw.run(testbed, subject),
        )
        .half_the_rounds(plan)
        .memory(raw.bytes()),
    ]
}
