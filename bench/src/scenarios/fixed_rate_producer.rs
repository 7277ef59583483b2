//! A client that produces at a fixed rate while a fault is injected into the cluster.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use anyhow::{Context, bail};

use crate::ack_timeline::Timeline;
use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::metric::Metrics;
use crate::testbed::last_object;

/// The background producer's rate in records per second.
pub(super) const RATE: u32 = 10_000;

/// The background producer's maximum run time in seconds, which exceeds every timeout of the
/// scenarios that use it.
const SECONDS_MAX: u32 = 300;

/// A producer process that writes at a steady rate during a cluster event, such as a failover. It
/// is killed when dropped.
#[derive(Debug)]
pub(super) struct Writer {
    child: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
    times: PathBuf,
}

impl Writer {
    /// Starts the fixed-rate producer process on `topic`, with librdkafka's defaults, and waits for
    /// its first ack.
    pub(super) fn start(tools: &Tools, cluster: &Cluster, topic: &str) -> anyhow::Result<Self> {
        let times = tools.scratch.join("acknowledgements");
        let mut command = tools.client("acks", cluster.address(), topic);
        command.args(["--bootstrap", &cluster.bootstrap()]);
        command.args(["--rate", &RATE.to_string(), "--seconds", &SECONDS_MAX.to_string()]);
        command.args(["--size", "1024", "--times"]).arg(&times);
        // The backlog during an outage must not block the client.
        command.args(["-X", "queue.buffering.max.kbytes=1048576"]);
        // Broker failures are expected, so do not log them.
        command.args(["-X", "log_level=0", "-C", "log_level=0"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
        let mut child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        let input = child.stdin.take();
        let output = BufReader::new(child.stdout.take().context("standard output is piped")?);
        let mut writer = Self { child, input, output, times };
        let mut line = String::new();
        writer.output.read_line(&mut line)?;
        if line.trim_end() != "running" {
            bail!("unexpected output from the writer: {line:?}");
        }
        Ok(writer)
    }

    /// Notifies the producer process that the cluster event, such as a leader failure, is happening
    /// now.
    pub(super) fn mark(&mut self) -> anyhow::Result<()> {
        Ok(writeln!(self.input.as_ref().context("the writer was already stopped")?, "mark")?)
    }

    /// Stops the producer process and returns its metrics, including the ack counts over time.
    pub(super) fn finish(mut self) -> anyhow::Result<Metrics> {
        drop(self.input.take());
        let lines: Vec<String> = self.output.by_ref().lines().collect::<Result<_, _>>()?;
        let status = self.child.wait()?;
        if !status.success() {
            bail!("the writer ended with {status}");
        }
        let text = lines.join("\n");
        let mut figures = last_object(&text).context("the writer printed no results")?;
        let mark = figures.remove("mark_us").context("no mark")?;
        // The client's clock starts at 0, and `u32` microseconds last over an hour.
        Timeline::read(&self.times, mark as u32)?.describe(&mut figures)?;
        std::fs::remove_file(&self.times)?;
        Ok(figures)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // `Child::kill` sends no signal once the child has been reaped.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}
