//! Runs Cargo, using the same executable that started this program.

use std::ffi::{OsStr, OsString};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// A Cargo command without arguments.
pub(crate) fn command() -> Command {
    cleaned(Command::new(program()))
}

/// A Cargo command at the lowest CPU priority.
pub(crate) fn at_lowest_priority() -> Command {
    cleaned(nice(&program()))
}

/// A command that runs `program` at the lowest CPU priority.
pub(crate) fn nice(program: &OsStr) -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(program);
    command
}

fn program() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

fn cleaned(mut command: Command) -> Command {
    // Cargo sets these variables for this package. The build script of `ring` watches them, so
    // passing them on would rebuild it and its dependents after every manual Cargo call.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Runs Cargo and fails if it does.
pub(crate) fn cargo(arguments: &[&str]) -> Result<()> {
    finish(command().args(arguments))
}

/// Runs a command and fails if it does.
pub(crate) fn finish(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("start {command:?}"))?;
    if !status.success() {
        let arguments: Vec<_> = command.get_args().collect();
        let program = command.get_program();
        bail!("{program:?} {arguments:?} ended with {status}");
    }
    Ok(())
}

/// Runs a Cargo command that has a JSON `--message-format`, and returns its messages. If it fails,
/// the error has the diagnostics that Cargo has not printed itself.
pub(crate) fn messages(command: &mut Command) -> Result<Vec<Value>> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("start {command:?}"))?;
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let messages: Vec<Value> =
        messages.collect::<Result<_, _>>().context("read Cargo's messages")?;

    let status = output.status;
    ensure!(status.success(), "{}{command:?} ended with {status}", diagnostics(&messages).concat());
    Ok(messages)
}

/// The compiler's warnings and errors among Cargo's `messages`.
pub(crate) fn diagnostics(messages: &[Value]) -> Vec<String> {
    let texts = messages.iter().filter_map(|message| message["message"]["rendered"].as_str());
    texts.map(str::to_owned).collect()
}

/// The packages listed by `cargo metadata`.
pub(crate) fn packages(flags: &[&str]) -> Result<Vec<Value>> {
    let mut command = command();
    command.args(["metadata", "--format-version", "1"]).args(flags);
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut metadata: Value = serde_json::from_slice(&output.stdout)?;
    match metadata["packages"].take() {
        Value::Array(packages) => Ok(packages),
        _ => bail!("cargo metadata names no packages"),
    }
}
