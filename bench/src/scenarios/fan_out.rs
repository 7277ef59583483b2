//! Benchmarks one producer with several consumer groups that read its records as they arrive.

use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};

/// The benchmark scenario in which several consumer groups read the records of one producer.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "fan-out", title: "Fan-out to several consumer groups", cases };

const METRICS: &[&str] = &["mb_s", "out_mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "client_s_gb"];

fn cases(plan: Plan) -> Vec<Case> {
    let mut cases = Vec::new();
    for (name, groups, records) in
        [("1 group", 1, 600_000), ("4 groups", 4, 500_000), ("16 groups", 16, 120_000)]
    {
        let records = plan.amount(records);
        let mut case = case(name, false, &DEFAULTS, METRICS, move |testbed, subject| {
            let topic = testbed.fresh_topic(subject, 1, &[])?;
            let address = testbed.address(subject)?;
            let mut client = testbed.tools().client("fanout", address, &topic);
            client.args(["--groups", &groups.to_string(), "--records", &records.to_string()]);
            client.args(["--size", "1024", "-X", "acks=1", "-X", "linger.ms=5"]);
            testbed.measure(subject, client)
        });
        if groups == 4 {
            case = case.goal("mb_s", 1.1).goal("cpu_s_gb", 0.7);
        } else {
            case = case.half_the_rounds(plan);
        }
        cases.push(case.memory(records * 1024));
    }
    cases
}
