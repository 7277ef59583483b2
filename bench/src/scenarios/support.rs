//! Helpers shared by the read, latency and startup scenarios.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rustix::fs::{Advice, fadvise};

use crate::metric::Metrics;
use crate::server_process::now;
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, last_object, run_client};

/// The number of 1 KiB records in a batch just below 64 KiB.
pub(super) const BATCH: u64 = 63;

/// Fills a topic with `records` 1 KiB records, using the raw protocol client. Nothing is measured.
pub(super) fn fill(
    testbed: &mut Testbed,
    subject: Subject,
    topic: &str,
    records: u64,
) -> anyhow::Result<()> {
    let address = testbed.address(subject)?;
    let mut client = testbed.tools().raw("produce", address, topic)?;
    client.args(["--requests", &records.div_ceil(BATCH).to_string()]);
    client.args(["--records", &BATCH.to_string(), "--depth", "5"]);
    run_client(client).map(drop)
}

/// A client that runs in the background during a measurement.
#[derive(Debug)]
pub(crate) struct BackgroundClient {
    child: Option<Child>,
}

impl BackgroundClient {
    pub(crate) fn start(mut command: Command) -> anyhow::Result<Self> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::inherit());
        let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { child: Some(child) })
    }

    pub(super) fn is_running(&mut self) -> anyhow::Result<bool> {
        Ok(self.child.as_mut().context("ended already")?.try_wait()?.is_none())
    }

    /// Waits for the client to exit and returns its metrics.
    pub(crate) fn finish(mut self) -> anyhow::Result<Metrics> {
        let output = self.child.take().context("ended already")?.wait_with_output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            bail!("a background client ended with {}: {text}", output.status);
        }
        last_object(&text).context("a background client printed no results")
    }
}

impl Drop for BackgroundClient {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The child is not reaped yet, so its PID cannot have been reused.
            let _ended = child.kill();
            let _reaped = child.wait();
        }
    }
}

/// A partition's `.log` files, excluding those awaiting deletion.
pub(super) fn segments(data: &Path, topic: &str, partition: u32) -> anyhow::Result<Vec<PathBuf>> {
    let directory = data.join(format!("{topic}-{partition}"));
    let entries =
        fs::read_dir(&directory).with_context(|| format!("read {}", directory.display()))?;
    let mut paths: Vec<PathBuf> = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    paths.sort();
    Ok(paths)
}

/// The total size of `paths`. A file that was deleted in the meantime counts as 0.
pub(super) fn bytes_of(paths: &[PathBuf]) -> u64 {
    paths.iter().filter_map(|path| fs::metadata(path).ok()).map(|one| one.len()).sum()
}

/// Evicts files from the page cache. Dirty pages stay.
pub(super) fn forget(paths: &[PathBuf]) -> anyhow::Result<()> {
    for path in paths {
        let file = File::open(path).with_context(|| format!("open {}", path.display()))?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// Measures the disk's throughput in MB/s by reading the files sequentially, in 1 MiB chunks that
/// are not in the page cache.
pub(super) fn disk_mb_s(paths: &[PathBuf]) -> anyhow::Result<f64> {
    forget(paths)?;
    let mut buffer = vec![0; 1 << 20];
    let (began, mut bytes) = (now(), 0_u64);
    for path in paths {
        let mut file = File::open(path)?;
        loop {
            match file.read(&mut buffer)? {
                0 => break,
                count => bytes += count as u64,
            }
        }
    }
    Ok(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
}

/// The time left of a timeout that started at `began`. Fails once it has expired.
pub(super) fn left(began: Instant, timeout: Duration) -> anyhow::Result<Duration> {
    let left = timeout.saturating_sub(began.elapsed());
    if left.is_zero() {
        bail!("not done within {timeout:?}");
    }
    Ok(left)
}

/// Stores `time` in seconds as the metric `key`.
pub(super) fn put(figures: &mut Metrics, key: &str, time: Duration) {
    figures.insert(key.to_owned(), time.as_secs_f64());
}
