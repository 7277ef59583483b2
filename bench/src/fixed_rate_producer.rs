//! A client that produces at a fixed rate during a cluster event, and then reads its records back.

mod ack_timeline;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Context;

use self::ack_timeline::Timeline;
use crate::child_process::Background;
use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::metric::{ACK_GAP, Metrics};

/// The producer's maximum run time, which exceeds the timeouts of a kill and a restart together.
const SECONDS_MAX: u32 = 300;

/// The librdkafka client in its mode `acks`.
#[derive(Debug)]
pub(crate) struct FixedRateProducer {
    process: Background,
    times: PathBuf,
}

impl FixedRateProducer {
    /// Starts the producer with librdkafka's defaults and `arguments`, which include `--rate`, and
    /// waits for its first ack.
    pub(crate) fn start(
        tools: &Tools,
        cluster: &Cluster,
        topic: &str,
        arguments: &[&str],
    ) -> anyhow::Result<Self> {
        let times = cluster.first().directory().join("acknowledgements");
        let mut command = tools.client("acks", cluster.address(), topic);
        command.args(["--bootstrap", &cluster.bootstrap()]);
        command.args(arguments);
        command.args(["--seconds", &SECONDS_MAX.to_string()]);
        command.args(["--size", "1024", "--times"]).arg(&times);
        // The backlog during an outage must not block the client.
        command.args(["-X", "queue.buffering.max.kbytes=1048576"]);
        // Broker failures are expected, so do not log them.
        command.args(["-X", "log_level=0", "-C", "log_level=0"]);
        let mut process = Background::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        process.await_running()?;
        Ok(Self { process, times })
    }

    /// Tells the producer that the event happens now.
    pub(crate) fn mark(&mut self) -> anyhow::Result<()> {
        let input = self.process.0.stdin.as_mut().context("standard input is piped")?;
        Ok(input.write_all(b"mark\n")?)
    }

    /// Stops the producer. Returns the longest gap between acks, the p99 of the acks before and
    /// after the event, and the number of lost records.
    pub(crate) fn finish(mut self) -> anyhow::Result<Metrics> {
        drop(self.process.0.stdin.take());
        let mut metrics = self.process.finish()?;

        // The client's clock starts at 0, and `u32` microseconds last over an hour.
        let mark_us = metrics.remove("mark_us").context("no mark")? as u32;
        let gap = Timeline::read(&self.times)?.longest_gap_after(mark_us);
        let gap = gap.context("no record was acknowledged after the event")?;
        ACK_GAP.set(&mut metrics, gap.as_secs_f64());
        Ok(metrics)
    }
}
