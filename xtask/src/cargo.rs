//! Runs Cargo, using the same executable that started this program.

use std::ffi::{OsStr, OsString};
use std::process::Command;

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
