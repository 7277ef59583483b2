//! Runs Kafka's command-line tools in one shared JVM.

use crate::client_driver::Driver;
use crate::setup;
use anyhow::Result;
use serde_json::json;

/// A tool's output and exit status.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ToolOutput {
    /// Exit status, or -1 if the tool had to be interrupted.
    pub status: i64,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl ToolOutput {
    /// Returns a copy with `clean` applied to standard output and standard error.
    pub fn with_text(&self, clean: impl Fn(&str) -> String) -> Self {
        Self { status: self.status, stdout: clean(&self.stdout), stderr: clean(&self.stderr) }
    }

    /// Returns a copy in which the lines of standard output and of standard error are sorted.
    pub fn sorted(&self) -> Self {
        self.with_text(|text| {
            let mut lines: Vec<&str> = text.lines().collect();
            lines.sort_unstable();
            lines.join("\n")
        })
    }
}

/// A JVM that runs Apache Kafka's command-line tools, one `main` method at a time.
#[derive(Debug)]
pub struct Tools(Driver);

impl Tools {
    /// Starts the JVM that runs Kafka's command-line tools.
    pub fn start() -> Result<Self> {
        let mut command = crate::jvm::java_with_kafka(384, &[&setup::java_driver()?])?;
        command
            // Needed to run shutdown hooks when a tool ends instead of when the JVM exits.
            .args(["--add-opens", "java.base/java.lang=ALL-UNNAMED"])
            // Tools print times of day.
            .args(["-Duser.timezone=UTC", "-Dfile.encoding=UTF-8"])
            .arg("Tools");
        Ok(Self(Driver::start("Kafka's tools", command)?))
    }

    /// Runs one tool's `main` with arguments and standard input.
    #[track_caller]
    pub fn run(&mut self, main: &str, arguments: &[String], stdin: &str) -> ToolOutput {
        let done = self.0.call(
            "tool",
            json!({ "main": main, "args": arguments, "stdin": stdin, "timeout_ms": 60_000 }),
        );
        let text = |name: &str| done[name].as_str().unwrap_or_default().to_owned();
        ToolOutput {
            status: done["status"].as_i64().unwrap_or(-1),
            stdout: text("stdout"),
            stderr: text("stderr"),
        }
    }
}
