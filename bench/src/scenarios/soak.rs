//! A soak test: memory and latency during a long run at a fixed rate, with a consumer group and
//! retention.

use std::time::Duration;

use anyhow::Context;

use crate::child_process::Background;
use crate::clock::{now, pause};
use crate::cluster::Cluster;
use crate::metric::{
    CPU_PER_GB, EARLY_RSS, LATE_RSS, MB_S, MINUTES, Metrics, P50, P99, P999, PEAK_RSS,
    RSS_SAMPLE_PREFIX, derive,
};
use crate::procfs::Memory;
use crate::scenario::{Case, Scenario};
use crate::setup::Setup;
use crate::stats::Spread;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "soak",
    subjects: &[Subject::KeldFsync],
    cases: &[Case {
        name: "fixed rate",
        extra_subjects: &[],
        metrics: &[MINUTES, MB_S, P50, P99, P999, CPU_PER_GB, EARLY_RSS, LATE_RSS, PEAK_RSS],
        headlines: 0,
        jit_seconds: 0,
        setup: Some(&SETUP),
        seconds: 15.0,
        run,
    }],
    is_soak: true,
};

const SETUP: Setup = Setup {
    name: "frequent retention checks",
    seconds: 1.0,
    start: |program, tools, _| {
        Cluster::start(program, tools, 1, |server| {
            server.configure("log.retention.check.interval.ms", "5000")
        })
    },
};

/// These three make 20 MB/s, which a virtual disk sustains after its burst credit is spent.
const REQUESTS_PER_SECOND: u64 = 1000;
const RECORDS_PER_REQUEST: u64 = 20;
const RECORD_BYTES: u64 = 1000;

/// Also the number of the producer's connections.
const PARTITIONS: usize = 8;

/// Each partition keeps about a minute of records.
const RETENTION: [(&str, &str); 2] =
    [("segment.bytes", "67108864"), ("retention.bytes", "134217728")];

const SAMPLE_SECONDS: u64 = 10;

fn run(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let minutes = testbed.plan().soak_minutes;
    let seconds = u64::from(minutes) * 60;
    let requests = seconds * REQUESTS_PER_SECOND;
    let topic = testbed.fresh_topic(subject, PARTITIONS, &RETENTION)?;

    // The consumer fails unless it receives every record.
    let mut consumer = testbed.librdkafka(subject, "consume", &topic)?;
    consumer.args(["--group", "soak", "--records", &(requests * RECORDS_PER_REQUEST).to_string()]);
    let mut producer = testbed.raw(subject, "produce", &topic)?;
    for (flag, number) in [
        ("--partitions", PARTITIONS as u64),
        ("--connections", PARTITIONS as u64),
        ("--depth", 64),
        ("--rate", REQUESTS_PER_SECOND),
        ("--requests", requests),
        ("--records", RECORDS_PER_REQUEST),
        ("--record-size", RECORD_BYTES),
    ] {
        producer.args([flag, &number.to_string()]);
    }

    let cluster = testbed.cluster(subject)?;
    let pid = cluster.first().pid()?;
    let cpu_before = cluster.cpu()?;
    let mut consumer = Background::client(consumer)?;
    let mut producer = Background::client(producer)?;
    let began = now();
    let mut samples = Vec::new();
    for index in 0..=seconds / SAMPLE_SECONDS {
        pause(Duration::from_secs(index * SAMPLE_SECONDS).saturating_sub(began.elapsed()));
        consumer.check().context("the consumer")?;
        producer.check().context("the producer")?;
        samples.push(Memory::of(pid)?.resident as f64 / 1e6);
    }
    let mut metrics = producer.finish().context("the producer")?;
    consumer.finish().context("the consumer")?;

    derive(&mut metrics, (cluster.cpu()? - cpu_before).total());
    MINUTES.set(&mut metrics, minutes.into());
    PEAK_RSS.set(&mut metrics, Memory::of(pid)?.peak as f64 / 1e6);
    describe_memory(&samples, &mut metrics);
    Ok(metrics)
}

/// Adds every RSS sample, and the medians of the first and the last third.
fn describe_memory(samples: &[f64], metrics: &mut Metrics) {
    for (index, sample) in (0..).zip(samples) {
        metrics.insert(format!("{RSS_SAMPLE_PREFIX}{:06}", index * SAMPLE_SECONDS), *sample);
    }
    let third = samples.len() / 3;
    for (metric, part) in
        [(EARLY_RSS, &samples[..third]), (LATE_RSS, &samples[samples.len() - third..])]
    {
        if let Some(spread) = Spread::of(part) {
            metric.set(metrics, spread.median);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_described_by_its_samples_and_by_its_first_and_last_third() {
        let mut metrics = Metrics::new();
        describe_memory(&[10.0, 12.0, 50.0, 50.0, 50.0, 20.0, 22.0], &mut metrics);
        assert_eq!(metrics[EARLY_RSS.key], 11.0);
        assert_eq!(metrics[LATE_RSS.key], 21.0);
        assert_eq!(metrics["rss_mb_at_000060"], 22.0);
    }
}
