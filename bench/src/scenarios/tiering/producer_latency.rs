//! A producer's p99 latency during uploads and during a scrub.
//!
//! Phases without and with that work alternate on one node, and the results are their medians.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};

use super::tiered_node::{TIERED, TieredNode, wait_until};
use super::{BACKGROUND_RATE, KELD, MIB};
use crate::metric::Metrics;
use crate::scenarios::support::{BackgroundClient, forget, segments};
use crate::server_process::{now, pause};
use crate::stats::median;
use crate::testbed::{Testbed, run_client};

const LIVE_TOPIC: &str = "live";
const PHASES: u64 = 3;
const PHASE_SECONDS: u64 = 3;
/// The size of a segment, and the default of `keld.remote.upload.part.bytes`.
const SEGMENT_BYTES: u64 = 64 * MIB;
const PART_BYTES: u64 = 16 * MIB;

/// Sends 2,000 requests per second to the topic `live`, and returns their p99 in milliseconds.
pub(super) fn p99(node: &TieredNode, seconds: u64) -> anyhow::Result<f64> {
    let mut producer = node.raw("produce", LIVE_TOPIC)?;
    producer.args(["--records", "8", "--depth", "64", "--rate", "2000", "--warm-seconds", "0.5"]);
    producer.args(["--seconds", &seconds.to_string()]);
    run_client(producer)?.get("p99_ms").copied().context("no p99")
}

/// Also measures the producer while this process copies the same segments at the same rate, which
/// is the least that a store on the broker's own disk costs.
pub(super) fn during_uploads(testbed: &Testbed) -> anyhow::Result<Metrics> {
    let quota = (BACKGROUND_RATE * MIB).to_string();
    let options = [
        ("remote.log.manager.copy.max.bytes.per.second", quota.as_str()),
        ("remote.log.manager.copy.quota.window.num", "1"),
    ];
    let node = TieredNode::on_directory(testbed.tools(), KELD, &options)?;
    node.create(LIVE_TOPIC, &[])?;
    // The first upload creates the metadata topic.
    node.create_tiered("first", MIB)?;
    node.fill_and_tier("first", 2 * MIB)?;

    let mut alone = Vec::new();
    let mut copying = Vec::new();
    let mut uploading = Vec::new();
    for phase in 0..phases(testbed) {
        let backlog = format!("backlog-{phase}");
        let local = || segments(&node.server.data_directory(), &backlog, 0);
        node.create(&backlog, &[("segment.bytes", &SEGMENT_BYTES.to_string())])?;
        node.fill(&backlog, (PHASE_SECONDS + 2) * BACKGROUND_RATE * MIB)?;
        rustix::fs::sync();
        alone.push(p99(&node, PHASE_SECONDS)?);

        let files = local()?;
        let target = tempfile::tempdir_in(&testbed.tools().scratch)?;
        rustix::fs::sync();
        copying.push(thread::scope(|scope| {
            let copy = scope.spawn(|| copy_files(&files, target.path()));
            let latency = p99(&node, PHASE_SECONDS);
            copy.join().ok().context("the copy panicked")??;
            latency
        })?);
        drop(target);

        rustix::fs::sync();
        node.client()?.alter_topic(&backlog, &TIERED)?;
        uploading.push(p99(&node, PHASE_SECONDS)?);
        ensure!(local()?.len() < files.len(), "nothing was uploaded meanwhile");
        wait_until("the segments are uploaded", || Ok(local()?.len() == 1))?;
    }

    let mut metrics = compare(&alone, &uploading)?;
    let copying = median(&copying).context("no phase ran")?;
    metrics.insert("copy_p99_ratio".to_owned(), copying / metrics["idle_p99_ms"]);
    Ok(metrics)
}

/// Copies `files` to the directory `target` in parts at `BACKGROUND_RATE`, and syncs each file.
fn copy_files(files: &[PathBuf], target: &Path) -> io::Result<()> {
    let began = now();
    let mut copied = 0_usize;
    let mut part = Vec::new();
    for (number, path) in files.iter().enumerate() {
        let source = File::open(path)?;
        let mut copy = File::create(target.join(number.to_string()))?;
        for _ in 0..fs::metadata(path)?.len().div_ceil(PART_BYTES) {
            let due = Duration::from_secs_f64(copied as f64 / (BACKGROUND_RATE * MIB) as f64);
            pause(due.saturating_sub(began.elapsed()));

            part.clear();
            copied += (&source).take(PART_BYTES).read_to_end(&mut part)?;
            copy.write_all(&part)?;
        }
        copy.sync_all()?;
    }
    Ok(())
}

/// The scrub reads `rate` bytes per second of segments that are not in the page cache.
pub(super) fn during_scrub(testbed: &Testbed, rate: u64) -> anyhow::Result<Metrics> {
    let node = TieredNode::without_store(testbed.tools(), &[])?;
    let set_rate = |rate: u64| {
        node.keld(&["config", "set", "brokers", &format!("keld.scrub.bytes.per.second={rate}")])
    };
    node.create(LIVE_TOPIC, &[])?;
    node.fill(LIVE_TOPIC, (PHASE_SECONDS + 2) * rate)?;

    let mut alone = Vec::new();
    let mut scrubbing = Vec::new();
    for _ in 0..phases(testbed) {
        // This also ends the previous phase's pass.
        set_rate(0)?;
        rustix::fs::sync();
        alone.push(p99(&node, PHASE_SECONDS)?);

        set_rate(rate)?;
        rustix::fs::sync();
        forget(&segments(&node.server.data_directory(), LIVE_TOPIC, 0)?)?;
        let mut command = Command::new(&testbed.tools().keld);
        command.args(["cluster", "scrub", "-b", &node.server.address().to_string()]);
        let mut scrub = BackgroundClient::start(command)?;
        scrubbing.push(p99(&node, PHASE_SECONDS)?);
        ensure!(scrub.is_running()?, "the scrub ended before the producer");
    }
    compare(&alone, &scrubbing)
}

/// Quick mode has fewer phases instead of shorter ones, in which no upload might finish.
fn phases(testbed: &Testbed) -> u64 {
    if testbed.plan().quick { 1 } else { PHASES }
}

fn compare(alone: &[f64], beside: &[f64]) -> anyhow::Result<Metrics> {
    let (alone, beside) = median(alone).zip(median(beside)).context("no phase ran")?;
    let metrics =
        [("idle_p99_ms", alone), ("tiering_p99_ms", beside), ("tiering_p99_ratio", beside / alone)];
    Ok(metrics.map(|(key, value)| (key.to_owned(), value)).into())
}
