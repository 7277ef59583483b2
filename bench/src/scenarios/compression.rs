//! Benchmarks producing with each compression codec.

use super::produce_workloads::{Librdkafka, METRICS};
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};

/// The benchmark scenario for compressed record batches.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "compression", title: "Compressed batches", cases };

fn cases(plan: Plan) -> Vec<Case> {
    type Codec = (&'static str, u64, &'static [(&'static str, &'static str)]);
    const CODECS: [Codec; 5] = [
        ("none", 600_000, &[("acks", "1"), ("linger.ms", "5"), ("compression.codec", "none")]),
        ("lz4", 600_000, &[("acks", "1"), ("linger.ms", "5"), ("compression.codec", "lz4")]),
        ("zstd", 400_000, &[("acks", "1"), ("linger.ms", "5"), ("compression.codec", "zstd")]),
        ("snappy", 600_000, &[("acks", "1"), ("linger.ms", "5"), ("compression.codec", "snappy")]),
        ("gzip", 120_000, &[("acks", "1"), ("linger.ms", "5"), ("compression.codec", "gzip")]),
    ];
    let mut cases = Vec::new();
    for (codec, records, properties) in CODECS {
        let load = Librdkafka {
            partitions: 1,
            records: plan.amount(records),
            size: 1024,
            properties,
            arguments: &["--json"],
        };
        let mut case = case(codec, true, &DEFAULTS, METRICS, move |testbed, subject| {
            load.run(testbed, subject)
        })
        .memory(load.bytes() / 2);
        if codec != "none" {
            case = case.goal("mb_s", 1.0).goal("cpu_s_gb", 0.5);
        } else {
            case = case.half_the_rounds(plan);
        }
        cases.push(case);
    }
    cases
}
