//! Catch-up reads from the page cache and from disk.

use std::time::Duration;

use super::support::{BackgroundClient, disk_mb_s, fill, forget, segments};
use crate::metric::Metrics;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::now;
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, derive, run_client};

/// The benchmark scenario for catch-up reads, in which a consumer reads a backlog.
pub(crate) const SCENARIO: Scenario = Scenario { id: "catch-up", title: "Catch-up reads", cases };

const READ: &[&str] = &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "client_s_gb", "p50_ms"];
const COLD: &[&str] =
    &["mb_s", "disk_mb_s", "of_disk", "p50_ms", "p99_ms", "p999_ms", "cpu_s", "rss_mb"];

/// The only pair of systems that the catch-up benchmark compares. Durability does not affect reads,
/// so one pair is enough.
const COMPARISON: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

/// The request rate, per second, of the producer that writes while a consumer reads a backlog. It
/// amounts to 200 MB/s.
const PRODUCER_RATE: u64 = 3_100;

fn cases(plan: Plan) -> Vec<Case> {
    let records = plan.amount(800_000);
    let bytes = records * 1024;
    let mut cases = Vec::new();
    for (name, size, throughput, cpu) in [
        ("page cache, raw driver, 64 KiB", 65_536, 1.8, 0.4),
        ("page cache, raw driver, 1 MiB", 1 << 20, 1.0, 0.85),
        ("page cache, raw driver, 8 MiB", 8 << 20, 1.0, 1.0),
    ] {
        let run = move |testbed: &mut Testbed, subject| hot(testbed, subject, records, size);
        cases.push(
            case(name, true, &COMPARISON, READ, run)
                .goal("mb_s", throughput)
                .goal("cpu_s_gb", cpu)
                .memory(bytes),
        );
    }
    let run = move |testbed: &mut Testbed, subject| {
        let topic = testbed.fresh_topic(subject, 1, &[])?;
        fill(testbed, subject, &topic, records)?;
        let address = testbed.address(subject)?;
        let mut client = testbed.tools().client("consume", address, &topic);
        client.args(["--records", &records.to_string()]);
        testbed.measure(subject, client)
    };
    let librdkafka = case("page cache, librdkafka", false, &COMPARISON, READ, run);
    cases.push(librdkafka.half_the_rounds(plan).memory(bytes));
    let run = move |testbed: &mut Testbed, subject| cold(testbed, subject, records);
    cases.push(
        case(
            "disk, raw driver, 1 MiB, beside a producer of 200 MB/s",
            false,
            &COMPARISON,
            COLD,
            run,
        )
        .goal("p99_ms", 0.33)
        .limit("of_disk", 0.9)
        .rounds_at_least(3)
        .takes(14)
        .memory(bytes * 2),
    );
    cases
}

fn hot(
    testbed: &mut Testbed,
    subject: Subject,
    records: u64,
    size: u64,
) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 1, &[])?;
    fill(testbed, subject, &topic, records)?;
    let seconds = testbed.plan().seconds(3).to_string();
    let address = testbed.address(subject)?;
    let mut client = testbed.tools().raw("fetch", address, &topic)?;
    client.args(["--partition-bytes-max", &size.to_string(), "--again", "--seconds", &seconds]);
    testbed.measure(subject, client)
}

fn cold(testbed: &mut Testbed, subject: Subject, records: u64) -> anyhow::Result<Metrics> {
    let read = testbed.fresh_topic(subject, 1, &[])?;
    let written = testbed.fresh_topic(subject, 1, &[])?;
    fill(testbed, subject, &read, records)?;
    rustix::fs::sync();
    let data = testbed.server(subject)?.data_directory();
    let files = segments(&data, &read, 0)?;
    let mut disk = disk_mb_s(&files)?;
    let address = testbed.address(subject)?;
    let mut producer = testbed.tools().raw("produce", address, &written)?;
    producer.args(["--records", "63", "--depth", "64", "--rate", &PRODUCER_RATE.to_string()]);
    producer.args(["--seconds", &testbed.plan().seconds(6).to_string(), "--warm-seconds", "0.5"]);
    let before = testbed.server(subject)?.cpu()?;
    let mut producer = BackgroundClient::start(producer)?;
    crate::server_process::pause(Duration::from_millis(500));
    let (mut bytes, mut seconds) = (0.0, 0.0);
    while producer.is_running()? {
        forget(&files)?;
        let began = now();
        let mut reader = testbed.tools().raw("fetch", address, &read)?;
        reader.args(["--partition-bytes-max", &(1 << 20).to_string()]);
        let figures = run_client(reader)?;
        let whole = began.elapsed().as_secs_f64();
        bytes += figures.get("bytes").copied().unwrap_or(0.0);
        seconds += figures.get("seconds").copied().unwrap_or(whole);
    }
    let mut figures = producer.finish()?;
    let used = testbed.server(subject)?.cpu()? - before;
    // A virtual disk's speed varies, so take the better of two measurements.
    disk = disk.max(disk_mb_s(&files)?);
    // Drop the producer's volume and time, which would be mistaken for the consumer's.
    for key in ["bytes", "records", "requests", "seconds", "requests_s"] {
        figures.remove(key);
    }
    crate::testbed::describe(testbed.server(subject)?.footprint()?, used, &mut figures);
    derive(&mut figures);
    let rate = bytes / 1e6 / seconds;
    figures.insert("mb_s".to_owned(), rate);
    figures.insert("disk_mb_s".to_owned(), disk);
    figures.insert("of_disk".to_owned(), rate / disk);
    Ok(figures)
}
