//! Measures the overhead of ACL checks and quotas on producing.

use std::process::Command;

use anyhow::ensure;

use super::produce::raw_load;
use super::produce_workloads::{Librdkafka, METRICS, RAW_METRICS};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The benchmark scenario that measures the overhead of ACL checks and quotas.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "acl-overhead", title: "Overhead of ACLs and quotas", cases };

const GUARDED: [Comparison; 1] =
    [Comparison { ours: Subject::KeldGuarded, theirs: Subject::KeldReplicated }];

fn cases(plan: Plan) -> Vec<Case> {
    let load = Librdkafka {
        partitions: 1,
        records: plan.amount(600_000),
        size: 1024,
        properties: &[("acks", "1"), ("linger.ms", "5"), ("batch.size", "65536")],
        arguments: &[],
    };
    let raw = raw_load(63, plan.amount(12_000));
    let by_library =
        move |testbed: &mut Testbed, subject| load.run(guard(testbed, subject)?, subject);
    let by_driver =
        move |testbed: &mut Testbed, subject| raw.run(guard(testbed, subject)?, subject);
    let cases = [
        case("librdkafka, 64 KiB batches", false, &GUARDED, METRICS, by_library)
            .memory(load.bytes()),
        case("raw driver, batches of 63 records", false, &GUARDED, RAW_METRICS, by_driver)
            .memory(raw.bytes()),
    ];
    // Run-to-run noise exceeds the effect, so many rounds are needed.
    cases.map(|case| case.goal("mb_s", 0.98).rounds_at_least(31)).into()
}

/// Adds an ACL and client quotas if `subject` is Keld with an authorizer, so that the benchmark
/// measures the cost of checking them. Repeating the call changes nothing.
fn guard(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<&mut Testbed> {
    const LINES: [&str; 2] = [
        "acl add ANONYMOUS all -t bench-*",
        "kafka-configs --alter --entity-type clients --entity-default --add-config \
         producer_byte_rate=100000000000,consumer_byte_rate=100000000000,request_percentage=10000",
    ];
    let address = testbed.address(subject)?.to_string();
    for line in LINES.iter().filter(|_| subject == Subject::KeldGuarded) {
        let mut command = Command::new(&testbed.tools().keld);
        let output =
            command.args(line.split(' ')).args(["--bootstrap-server", &address]).output()?;
        ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(testbed)
}
