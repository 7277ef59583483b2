//! Benchmarks producing 1 KiB records to one partition, with librdkafka and with a raw protocol
//! client that sends pre-encoded requests.

use super::produce_workloads::{Librdkafka, METRICS, RAW_METRICS, Raw};
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};
use crate::testbed::Testbed;

/// The benchmark scenario that produces 1 KiB records to one partition.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "produce", title: "Produce to one partition", cases };

fn cases(plan: Plan) -> Vec<Case> {
    const SMALL: [(&str, &[(&str, &str)]); 2] = [
        ("1", &[("acks", "1"), ("linger.ms", "5"), ("batch.size", "65536")]),
        ("all", &[("acks", "all"), ("linger.ms", "5"), ("batch.size", "65536")]),
    ];
    const LARGE: [(&str, &[(&str, &str)]); 2] = [
        ("1", &[("acks", "1"), ("linger.ms", "5"), ("batch.size", "1000000")]),
        ("all", &[("acks", "all"), ("linger.ms", "5"), ("batch.size", "1000000")]),
    ];
    let mut cases = Vec::new();
    for (batches, size, records, throughput, cpu) in
        [(SMALL, "64 KiB", 600_000, 1.6, 0.35), (LARGE, "1 MB", 1_000_000, 1.15, 0.6)]
    {
        for (acks, properties) in batches {
            let records = plan.amount(records);
            let load =
                Librdkafka { partitions: 1, records, size: 1024, properties, arguments: &[] };
            let name = format!("librdkafka, {size} batches, acks={acks}");
            cases.push(
                case(name, true, &DEFAULTS, METRICS, move |testbed, subject| {
                    load.run(testbed, subject)
                })
                .goal("mb_s", throughput)
                .goal("cpu_s_gb", cpu)
                .memory(load.bytes()),
            );
        }
    }
    for (name, records, requests, throughput, cpu) in [
        ("raw driver, batches of 63 records, acks=1", 63, 12_000, 2.0, 0.3),
        ("raw driver, batches of 1,000 records, acks=1", 1000, 1_000, 1.1, 0.55),
    ] {
        let load = raw_load(records, plan.amount(requests));
        let run = move |testbed: &mut Testbed, subject| load.run(testbed, subject);
        let case = case(name, true, &DEFAULTS, RAW_METRICS, run)
            .goal("mb_s", throughput)
            .goal("cpu_s_gb", cpu)
            .goal("p99_ms", 0.5)
            .memory(load.bytes());
        cases.push(if records == 63 { case.limit("cpu_s_gb", 0.45).headline() } else { case });
    }
    cases
}

/// Builds a produce workload for the raw protocol client. It sends `requests` Produce requests,
/// each with one batch of `records` records.
pub(super) fn raw_load(records: u64, requests: u64) -> Raw {
    Raw {
        partitions: 1,
        requests,
        seconds: 0,
        records,
        size: 1024,
        connections: 1,
        depth: 5,
        acks: 1,
    }
}
