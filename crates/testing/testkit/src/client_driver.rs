//! Runs a program that wraps a Kafka client library in a child process, and controls it with one
//! JSON command and response per line.
//!
//! All such programs, called drivers, share the commands listed in `tests/README.md`.

use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use tempfile::TempDir;

/// How long a test waits for a client program to respond to one command. Each program has shorter
/// timeouts of its own.
const CALL_DEADLINE: Duration = Duration::from_secs(90);

/// The reason why a command failed that a test sent to a program wrapping a Kafka client library.
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The client library returned an error, given in the library's own words.
    #[error("{0}")]
    Client(String),
    /// The program that wraps the client library exited or timed out before it responded.
    #[error("driver {name} did not respond to {op}: {reason}")]
    Lost {
        /// The name of the client program that exited or timed out.
        name: String,
        /// The command that got no response.
        op: String,
        /// Why the client program did not respond: it exited or it timed out.
        reason: String,
    },
}

/// A running program that wraps a client library and executes the commands that a test sends it. It
/// is killed when dropped.
#[derive(Debug)]
pub struct Driver {
    name: String,
    child: Child,
    stdin: Option<ChildStdin>,
    answers: Receiver<String>,
    stderr: PathBuf,
    _directory: TempDir,
}

impl Driver {
    /// Spawns `command` as a program that wraps a client library and takes commands from the test.
    pub fn start(name: &str, mut command: Command) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("keld-driver-").tempdir()?;
        let stderr = directory.path().join("stderr.txt");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&stderr)?)
            .spawn()
            .with_context(|| format!("start the driver {name}: {command:?}"))?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take().context("the driver has no standard output")?;
        let (sender, answers) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                // Libraries also print to standard output, so keep only JSON objects.
                if line.starts_with('{') && sender.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self { name: name.to_owned(), child, stdin, answers, stderr, _directory: directory })
    }

    /// The name of the client library that this program wraps.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends the command `op` to the client program, and returns its result or its error.
    pub fn try_call(&mut self, op: &str, mut arguments: Value) -> Result<Value, DriverError> {
        let lost = |name: &str, reason: String| DriverError::Lost {
            name: name.to_owned(),
            op: op.to_owned(),
            reason,
        };
        arguments["op"] = json!(op);
        let line = format!("{arguments}\n");
        let sent = match &mut self.stdin {
            Some(stdin) => stdin.write_all(line.as_bytes()).and_then(|()| stdin.flush()),
            None => Ok(()),
        };
        if let Err(error) = sent {
            return Err(lost(&self.name, format!("{error}; stderr: {}", self.stderr_tail())));
        }
        let answer = match self.answers.recv_timeout(CALL_DEADLINE) {
            Ok(answer) => answer,
            Err(RecvTimeoutError::Timeout) => {
                let reason = format!("{CALL_DEADLINE:?} passed; stderr: {}", self.stderr_tail());
                return Err(lost(&self.name, reason));
            }
            Err(RecvTimeoutError::Disconnected) => {
                return Err(lost(&self.name, format!("it ended; stderr: {}", self.stderr_tail())));
            }
        };
        let answer: Value = serde_json::from_str(&answer)
            .map_err(|error| lost(&self.name, format!("{error} in {answer}")))?;
        match answer.get("error") {
            Some(error) => {
                Err(DriverError::Client(error.as_str().unwrap_or("unnamed error").to_owned()))
            }
            None => Ok(answer.get("ok").cloned().unwrap_or(Value::Null)),
        }
    }

    /// Sends the command `op` to the client program and returns its result. Panics if it fails.
    #[track_caller]
    pub fn call(&mut self, op: &str, arguments: Value) -> Value {
        match self.try_call(op, arguments.clone()) {
            Ok(value) => value,
            Err(error) => panic!(
                "{}: {op}: {error}\nstderr: {}\nof {arguments}",
                self.name,
                self.stderr_tail()
            ),
        }
    }

    /// Sends the command `op` to the client program and returns the error's text. Panics if the
    /// command succeeds.
    #[track_caller]
    pub fn call_err(&mut self, op: &str, arguments: Value) -> String {
        match self.try_call(op, arguments.clone()) {
            Err(DriverError::Client(error)) => error,
            Err(error) => panic!("{}: {op} {arguments}: {error}", self.name),
            Ok(value) => {
                panic!("{}: {op} {arguments} should fail, but returned {value}", self.name)
            }
        }
    }

    /// The last lines of the program's standard error.
    pub fn stderr_tail(&self) -> String {
        let text = std::fs::read_to_string(&self.stderr).unwrap_or_default();
        let start = text.char_indices().rev().nth(3000).map_or(0, |(at, _)| at);
        text.get(start..).unwrap_or_default().to_owned()
    }

    /// Kills the client program to simulate an application crash.
    pub fn kill(mut self) {
        self.end();
    }

    fn end(&mut self) {
        self.stdin = None;
        // Errors are expected if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.end();
    }
}
