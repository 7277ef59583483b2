//! Formats, starts, probes, measures and kills a broker process.

use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tempfile::TempDir;

use crate::child_process::Background;
use crate::clock::{now, wait_until};
use crate::external_programs::{Tools, with_descriptor_limit};
use crate::node_properties::NodeIdentity;
use crate::system_under_test::Program;

/// ApiVersions v0, correlation id 7, no client id: the smallest request every broker answers.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];

/// Timeout for a server's first response.
const TIMEOUT: Duration = Duration::from_secs(180);

/// How much of the end of a server's output an error message shows.
const OUTPUT_TAIL_BYTES: usize = 2000;

/// A broker process with its own directory. Both are removed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Server {
    // Dropped first, so that the process no longer writes to the directory.
    process: Option<Background>,
    directory: TempDir,
    program: Program,
    tools: Tools,
    identity: NodeIdentity,
    started: Instant,
    /// The hard limit of open files, if it is not the harness's own.
    descriptors_max: Option<u32>,
}

impl Server {
    /// Formats the storage of a node, without starting it.
    pub(crate) fn prepare(
        identity: NodeIdentity,
        program: Program,
        tools: &Tools,
    ) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix(program.name())
            .tempdir_in(&tools.scratch)
            .with_context(|| format!("a directory in {}", tools.scratch.display()))?;
        let tools = tools.clone();
        let server = Self {
            process: None,
            directory,
            program,
            tools,
            identity,
            started: now(),
            descriptors_max: None,
        };

        let properties = server.identity.properties(program, &server.data_directory());
        fs::write(server.properties_file(), properties)?;
        server.tools.format(program, &server.properties_file())?;
        Ok(server)
    }

    /// Appends a line to `server.properties`, where it overrides earlier ones.
    pub(crate) fn configure(&self, key: &str, value: &str) -> anyhow::Result<()> {
        let mut file = OpenOptions::new().append(true).open(self.properties_file())?;
        Ok(writeln!(file, "{key}={value}")?)
    }

    /// The value of `key` in `server.properties`.
    pub(crate) fn option(&self, key: &str) -> anyhow::Result<String> {
        let text = fs::read_to_string(self.properties_file())?;
        let value = text.lines().rev().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        Ok(value.with_context(|| format!("{key} is not set"))?.to_owned())
    }

    /// Starts the process, without waiting for it to respond.
    pub(crate) fn spawn(&mut self) -> anyhow::Result<()> {
        ensure!(self.process.is_none(), "{} runs already", self.program.name());
        let (properties, data) = (self.properties_file(), self.data_directory());
        let mut command = self.tools.serve(self.program, &properties, &data, &self.identity)?;
        if let Some(descriptors_max) = self.descriptors_max {
            command = with_descriptor_limit(&command, descriptors_max);
        }

        let log = OpenOptions::new().create(true).append(true).open(self.log_file())?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.started = now();
        self.process = Some(Background::start(&mut command)?);
        Ok(())
    }

    /// Polls until the server responds, and returns the time since the process started.
    pub(crate) fn first_response(&mut self) -> anyhow::Result<Duration> {
        let address = self.address();
        let process = self.process.as_mut().context("nothing was started")?;
        let waited = wait_until("the first response", TIMEOUT, || {
            process.check()?;
            Ok(probe(address).is_ok())
        });
        let elapsed = self.started.elapsed();
        waited.with_context(|| format!("{}: {}", self.program.name(), self.output_tail()))?;
        Ok(elapsed)
    }

    /// Stops the server cleanly, and starts it with another hard limit of open files.
    pub(crate) fn restart_with_descriptors(&mut self, limit: Option<u32>) -> anyhow::Result<()> {
        self.process.take().context("nothing runs")?.terminate()?;
        self.descriptors_max = limit;
        self.spawn()?;
        self.first_response().map(drop)
    }

    pub(crate) fn descriptors_max(&self) -> Option<u32> {
        self.descriptors_max
    }

    /// When the process was started last.
    pub(crate) fn started(&self) -> Instant {
        self.started
    }

    /// Sends SIGKILL, and waits for the process to end.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn id(&self) -> i32 {
        self.identity.id()
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.identity.address()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn pid(&self) -> anyhow::Result<u32> {
        Ok(self.process.as_ref().context("nothing runs")?.0.id())
    }

    /// The server's own directory, where a scenario may add files.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The directory of the partition logs.
    pub(crate) fn data_directory(&self) -> PathBuf {
        self.directory().join("log")
    }

    fn properties_file(&self) -> PathBuf {
        self.directory().join("server.properties")
    }

    fn log_file(&self) -> PathBuf {
        self.directory().join("output")
    }

    /// The tail of the process's output.
    pub(crate) fn output_tail(&self) -> String {
        let text = fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(&text[text.len().saturating_sub(OUTPUT_TAIL_BYTES)..]).into_owned()
    }
}

/// Sends one ApiVersions request on a new connection, and waits for the response.
fn probe(address: SocketAddr) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&API_VERSIONS)?;
    let mut head = [0; 8];
    stream.read_exact(&mut head)?;
    ensure!(head[4..] == [0, 0, 0, 7], "wrong correlation ID");
    Ok(())
}
