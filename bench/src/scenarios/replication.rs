//! Benchmarks producing with `acks=all` to a three-node cluster with replication factor 3.

use super::produce_workloads::{Librdkafka, METRICS};
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};

/// The benchmark scenario for replication in a three-node cluster.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "replication", title: "Produce to three replicas", cases };

/// The number of nodes in the cluster of the replication benchmarks.
pub(super) const NODES: usize = 3;

fn cases(plan: Plan) -> Vec<Case> {
    const SMALL: &[(&str, &str)] = &[("acks", "all"), ("linger.ms", "5"), ("batch.size", "65536")];
    const LARGE: &[(&str, &str)] =
        &[("acks", "all"), ("linger.ms", "5"), ("batch.size", "1000000")];
    let mut cases = Vec::new();
    for (name, partitions, properties) in [
        ("16 partitions, 1 MB batches", 16, LARGE),
        ("16 partitions, 64 KiB batches", 16, SMALL),
        ("1 partition, 1 MB batches", 1, LARGE),
    ] {
        let records = plan.amount(500_000);
        let load = Librdkafka { partitions, records, size: 1024, properties, arguments: &[] };
        let case = case(name, true, &DEFAULTS, METRICS, move |testbed, subject| {
            load.run(testbed, subject)
        });
        let case = match partitions {
            1 => {
                let case = case.goal("mb_s", 2.2).goal("cpu_s_gb", 0.33);
                case.limit("mb_s", 420.0).limit("cpu_s_gb", 2.2).headline()
            }
            _ => case.goal("mb_s", 2.5).goal("cpu_s_gb", 0.25),
        };
        cases.push(
            case.second_goal("mb_s", 1.0).with_nodes(NODES).takes(10).memory(3 * load.bytes()),
        );
    }
    cases
}
