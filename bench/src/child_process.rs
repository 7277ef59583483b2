//! Runs load clients and other helper processes, and reads their results.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::clock::wait_until;
use crate::metric::Metrics;

/// Timeout for a process to exit after SIGTERM.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A running process, which is killed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Background(pub(crate) Child);

impl Background {
    pub(crate) fn start(command: &mut Command) -> anyhow::Result<Self> {
        Ok(Self(command.spawn().with_context(|| format!("cannot start {command:?}"))?))
    }

    /// Starts a load client, whose results [`Self::finish`] reads.
    pub(crate) fn client(mut command: Command) -> anyhow::Result<Self> {
        Self::start(command.stdin(Stdio::null()).stdout(Stdio::piped()))
    }

    /// Waits for a load client to print `running`.
    pub(crate) fn await_running(&mut self) -> anyhow::Result<()> {
        let output = self.0.stdout.as_mut().context("standard output is piped")?;
        let mut line = String::new();
        // A larger buffer could take the start of the results.
        BufReader::with_capacity(1, output).read_line(&mut line)?;
        ensure!(line == "running\n", "unexpected output from a client: {line:?}");
        Ok(())
    }

    /// Fails if the process has exited with an error.
    pub(crate) fn check(&mut self) -> anyhow::Result<()> {
        match self.0.try_wait()? {
            Some(status) if !status.success() => bail!("the process ended with {status}"),
            _ => Ok(()),
        }
    }

    /// Waits for a load client to exit, and returns its metrics.
    pub(crate) fn finish(mut self) -> anyhow::Result<Metrics> {
        let mut text = String::new();
        self.0.stdout.take().context("standard output is piped")?.read_to_string(&mut text)?;
        let status = self.0.wait()?;
        ensure!(status.success(), "a client ended with {status}: {text}");
        last_object(&text).context("a client printed no results")
    }

    /// Sends SIGTERM, and waits for the process to exit.
    pub(crate) fn terminate(mut self) -> anyhow::Result<()> {
        // The PID of a reaped child may have been reused.
        if self.0.try_wait()?.is_none() {
            kill_process(Pid::from_child(&self.0), Signal::TERM)?;
        }
        wait_until("the process to exit", EXIT_TIMEOUT, || Ok(self.0.try_wait()?.is_some()))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // `Child::kill` sends no signal once the child has been reaped.
        let _ended = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// Runs a command to completion, and returns the standard output.
pub(crate) fn output_of(mut command: Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {errors}{text} from {command:?}", output.status);
    Ok(text)
}

/// Runs a load client to completion, and returns its metrics.
pub(crate) fn run_client(command: Command) -> anyhow::Result<Metrics> {
    let text = output_of(command)?;
    last_object(&text).with_context(|| format!("a client printed no results: {text}"))
}

/// The numbers in the last line of `text` that is a JSON object.
pub(crate) fn last_object(text: &str) -> Option<Metrics> {
    let line = text.lines().rev().find(|line| line.starts_with('{'))?;
    let value: Value = serde_json::from_str(line).ok()?;
    let object = value.as_object()?;
    Some(object.iter().filter_map(|(key, value)| Some((key.clone(), value.as_f64()?))).collect())
}

#[cfg(test)]
mod tests {
    use super::{Metrics, last_object};

    #[test]
    fn metrics_come_from_the_last_json_object_in_the_output() {
        let metrics = last_object("{\"a\":1}\nword\n{\"a\":2,\"b\":\"text\"}\n").unwrap();
        assert_eq!(metrics, Metrics::from([("a".to_owned(), 2.0)]));
        assert!(last_object("nothing").is_none());
    }
}
