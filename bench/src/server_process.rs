//! Formats, starts, probes, measures and stops a server process.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::external_programs::Tools;
use crate::node_properties::NodeIdentity;
use crate::procfs::{Cpu, Footprint};
use crate::system_under_test::Program;

/// ApiVersions v0, correlation id 7, no client id: the smallest request every broker answers.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];

/// Timeout for a server's first response, and for its shutdown.
const TIMEOUT: Duration = Duration::from_secs(180);

/// A broker process under benchmark, with its own directory. The process is killed when this value
/// is dropped.
#[derive(Debug)]
pub(crate) struct Server {
    program: Program,
    tools: Tools,
    directory: TempDir,
    identity: NodeIdentity,
    child: Option<Child>,
    started: Instant,
}

impl Server {
    /// Formats a single node, starts it and waits for its first response. `options` are appended to
    /// `server.properties` and override earlier lines.
    pub(crate) fn start(
        program: Program,
        tools: &Tools,
        options: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let mut server = Self::prepare(program, tools, options)?;
        server.start_again()?;
        Ok(server)
    }

    /// Formats the storage of a single-node server, without starting it.
    pub(crate) fn prepare(
        program: Program,
        tools: &Tools,
        options: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let identity = NodeIdentity::of_cluster(1)?.pop().context("one node was requested")?;
        Self::prepare_in(identity, program, tools, options)
    }

    /// Formats the storage of one node of a cluster, without starting it.
    pub(crate) fn prepare_in(
        identity: NodeIdentity,
        program: Program,
        tools: &Tools,
        options: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix(program.name())
            .tempdir_in(&tools.scratch)
            .with_context(|| format!("a directory in {}", tools.scratch.display()))?;
        let mut text = identity.properties(program, &directory.path().join("log"));
        for (key, value) in program.options().iter().chain(options) {
            text.push_str(&format!("{key}={value}\n"));
        }
        fs::write(directory.path().join("server.properties"), text)?;
        let server = Self {
            program,
            tools: tools.clone(),
            directory,
            identity,
            child: None,
            started: now(),
        };
        if let Some(format) = tools.format(program, &server.properties_file(), &server.identity) {
            complete(format)?;
        }
        Ok(server)
    }

    /// Starts the process and returns the time to its first response.
    pub(crate) fn start_again(&mut self) -> anyhow::Result<Duration> {
        self.spawn()?;
        self.first_answer()
    }

    /// Starts the server's process, without waiting for it to respond.
    pub(crate) fn spawn(&mut self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} runs already", self.program.name());
        let mut command =
            self.tools.serve(self.program, &self.properties_file(), &self.identity)?;
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log_file())?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.started = now();
        self.child = Some(command.spawn().with_context(|| format!("cannot start {command:?}"))?);
        Ok(())
    }

    /// Polls until the server responds, and returns the time since the process started.
    pub(crate) fn first_answer(&mut self) -> anyhow::Result<Duration> {
        loop {
            if ask(self.address()).is_ok() {
                return Ok(self.started.elapsed());
            }
            let child = self.child.as_mut().context("nothing was started")?;
            if let Some(status) = child.try_wait()? {
                bail!("{} ended with {status}: {}", self.program.name(), self.output_tail());
            }
            ensure!(self.started.elapsed() < TIMEOUT, "no response within {TIMEOUT:?}");
            pause(Duration::from_micros(500));
        }
    }

    /// When the process was started last.
    pub(crate) fn started(&self) -> Instant {
        self.started
    }

    /// Sends SIGTERM to the server and returns how long it took to shut down.
    pub(crate) fn stop(&mut self) -> anyhow::Result<Duration> {
        let began = now();
        kill_process(self.process()?, Signal::TERM)?;
        let mut child = self.child.take().context("nothing runs")?;
        while child.try_wait()?.is_none() {
            if began.elapsed() > TIMEOUT {
                child.kill()?;
                child.wait()?;
                bail!("{} did not stop within {TIMEOUT:?}", self.program.name());
            }
            pause(Duration::from_micros(500));
        }
        Ok(began.elapsed())
    }

    /// Kills the process as a crash would.
    pub(crate) fn kill(&mut self) -> anyhow::Result<()> {
        let mut child = self.child.take().context("nothing runs")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    pub(crate) fn program(&self) -> Program {
        self.program
    }

    pub(crate) fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.identity.address()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Whether the process has exited on its own. If so, it can be started again.
    pub(crate) fn has_ended(&mut self) -> anyhow::Result<bool> {
        let child = self.child.as_mut().context("nothing was started")?;
        let has_ended = child.try_wait()?.is_some();
        if has_ended {
            self.child = None;
        }
        Ok(has_ended)
    }

    /// Sends a signal without waiting for its effect.
    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(self.process()?, signal)?)
    }

    pub(crate) fn pid(&self) -> anyhow::Result<u32> {
        Ok(self.child.as_ref().context("nothing runs")?.id())
    }

    fn process(&self) -> anyhow::Result<Pid> {
        Pid::from_raw(i32::try_from(self.pid()?)?).context("a process id is above 0")
    }

    /// The directory in which the server stores its partition logs.
    pub(crate) fn data_directory(&self) -> PathBuf {
        self.directory.path().join("log")
    }

    fn properties_file(&self) -> PathBuf {
        self.directory.path().join("server.properties")
    }

    fn log_file(&self) -> PathBuf {
        self.directory.path().join("output")
    }

    /// The tail of the process's output.
    pub(crate) fn output_tail(&self) -> String {
        let text = fs::read(self.log_file()).unwrap_or_default();
        let from = text.len().saturating_sub(2000);
        String::from_utf8_lossy(&text[from..]).into_owned()
    }

    /// The CPU time of all threads so far.
    pub(crate) fn cpu(&self) -> anyhow::Result<Cpu> {
        Cpu::of(self.pid()?)
    }

    pub(crate) fn footprint(&self) -> anyhow::Result<Footprint> {
        Footprint::of(self.pid()?)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The child is not reaped yet, so its PID cannot have been reused.
            let _ended = child.kill();
            let _reaped = child.wait();
        }
    }
}

/// Checks that the broker at `address` responds, by sending one ApiVersions request on a new
/// connection.
fn ask(address: SocketAddr) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&API_VERSIONS)?;
    let mut head = [0; 8];
    stream.read_exact(&mut head)?;
    ensure!(head[4..] == [0, 0, 0, 7], "wrong correlation ID");
    Ok(())
}

/// Runs a command to completion. If it fails, the error contains its output.
pub(crate) fn complete(mut command: Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    if !output.status.success() {
        bail!(
            "{command:?}: {}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "a measurement takes the real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "a measurement waits in real time")]
pub(crate) fn pause(duration: Duration) {
    std::thread::sleep(duration);
}
