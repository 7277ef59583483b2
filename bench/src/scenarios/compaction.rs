//! Benchmarks log compaction.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;

use super::support::{bytes_of, segments};
use crate::metric::Metrics;
use crate::procfs::Cpu;
use crate::raw_driver::{Client, NewTopic, Replicas};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, derive, run_client};

/// The benchmark scenario for log compaction.
pub(crate) const SCENARIO: Scenario = Scenario { id: "compaction", title: "Log compaction", cases };

const METRICS: &[&str] =
    &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "seconds", "peak_rss_mb", "kept_mb"];

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

const TOPIC: &str = "compacted";

/// Compaction counts as finished once the partition's files have not changed for this long. The
/// value exceeds the log cleaner's backoff.
const IDLE_AFTER: Duration = Duration::from_secs(6);

/// The longest time that the compaction benchmark waits for any step, including the whole
/// compaction.
const TIMEOUT: Duration = Duration::from_mins(3);

const STEP: Duration = Duration::from_millis(10);

fn cases(plan: Plan) -> Vec<Case> {
    let records = plan.amount(5_000_000);
    let run = move |testbed: &mut Testbed, subject| compact(testbed, subject, records);
    vec![
        case("500,000 keys, lz4", false, &SAME_DURABILITY, METRICS, run)
            .goal("mb_s", 4.0)
            .goal("cpu_s_gb", 0.33)
            .half_the_rounds(plan)
            .headline()
            .takes(75)
            .with_own_servers()
            .memory(records * 700),
    ]
}

fn compact(testbed: &mut Testbed, subject: Subject, records: u64) -> anyhow::Result<Metrics> {
    let options = [("log.cleaner.backoff.ms", "100")];
    let mut server = Server::start(subject.program(), testbed.tools(), &options)?;
    let mut client = Client::connect(server.address())?;
    let own = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let configs = subject
        .topic_options()
        .iter()
        .copied()
        .chain([("cleanup.policy", "delete"), ("segment.bytes", "67108864")])
        .map(own)
        .collect();
    client
        .create_topics(&[NewTopic {
            name: TOPIC.to_owned(),
            partitions: 1,
            replicas: Replicas::Count(1),
            configs,
        }])?
        .none()?;
    client.wait_for_leaders(&[TOPIC.to_owned()], TIMEOUT)?;
    client.wait_until_served(TOPIC, 1, TIMEOUT)?;
    let mut fill = testbed.tools().raw("keyed", server.address(), TOPIC)?;
    fill.args(["--count", &records.to_string(), "--keys", "500000"]);
    run_client(fill)?;
    super::startup::rest(&|| server.cpu())?;
    let bytes = bytes_of(&segments(&server.data_directory(), TOPIC, 0)?);
    client.alter_topic(
        TOPIC,
        &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")],
    )?;
    let (seconds, used) = watch(&server)?;
    let mut figures = Metrics::new();
    crate::testbed::describe(server.footprint()?, used, &mut figures);
    let kept = bytes_of(&segments(&server.data_directory(), TOPIC, 0)?);
    ensure!(kept < bytes * 3 / 4, "{kept} of {bytes} bytes remain: the log was not compacted");
    figures.insert("bytes".to_owned(), bytes as f64);
    figures.insert("seconds".to_owned(), seconds);
    figures.insert("kept_mb".to_owned(), kept as f64 / 1e6);
    derive(&mut figures);
    server.kill()?;
    Ok(figures)
}

/// Waits for compaction to finish. Returns the seconds and the server's CPU time from this call
/// until the log cleaner's last file change.
fn watch(server: &Server) -> anyhow::Result<(f64, Cpu)> {
    let data = server.data_directory();
    let before = server.cpu()?;
    let began = now();
    let mut last = sign(&data)?;
    let (mut last_at, mut used) = (None, Cpu::default());
    loop {
        pause(STEP);
        let seen = sign(&data)?;
        if seen != last {
            last = seen;
            last_at = Some(now());
            used = server.cpu()? - before;
        }
        match last_at {
            Some(at) if at.elapsed() > IDLE_AFTER => {
                return Ok((at.saturating_duration_since(began).as_secs_f64(), used));
            }
            _ => ensure!(began.elapsed() < TIMEOUT, "not compacted within {TIMEOUT:?}"),
        }
    }
}

/// The partition's files and their sizes, which change during compaction.
fn sign(data: &std::path::Path) -> anyhow::Result<Vec<(PathBuf, u64)>> {
    let directory = data.join(format!("{TOPIC}-0"));
    let mut files: Vec<(PathBuf, u64)> = std::fs::read_dir(directory)?
        .flatten()
        .map(|entry| (entry.path(), entry.metadata().map_or(0, |one| one.len())))
        // Files awaiting deletion do not indicate cleaner activity.
        .filter(|(path, _)| !path.to_string_lossy().ends_with(".deleted"))
        .collect();
    files.sort();
    Ok(files)
}
