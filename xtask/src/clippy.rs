//! Runs Clippy on the workspace, or collects its findings from a build that it has compiled.
//!
//! `cargo clippy` cannot reuse a build, and analyzes every crate and library again. `.ci/run`
//! therefore makes Clippy the compiler of the workspace's crates. Cargo stores the warnings of that
//! build, and repeats them without compiling.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::cargo;
use crate::profile::Profile;

/// Cargo's variable for the program that compiles the workspace's crates.
pub(crate) const WRAPPER_VARIABLE: &str = "RUSTC_WORKSPACE_WRAPPER";

const DRIVER: &str = "clippy-driver";

/// Fails if Clippy has a finding in any target of the workspace.
pub(crate) fn run(profile: Profile) -> Result<()> {
    let wrapper = std::env::var_os(WRAPPER_VARIABLE).unwrap_or_default();
    if !Path::new(&wrapper).ends_with(DRIVER) {
        let flags = ["--workspace", "--all-targets", "--quiet", "--", "-D", "warnings"];
        return cargo::finish(cargo::command().args(["clippy", &profile.flag()]).args(flags));
    }

    // Without a flag, Cargo builds all targets but the benchmarks.
    let mut findings = Vec::new();
    for targets in [None, Some("--bench=*")] {
        let mut command = cargo::command();
        command.args(["test", "--no-run", "--workspace", &profile.flag()]).args(targets);
        findings.extend(findings_of(command)?);
    }

    // A library is compiled twice, with and without its tests.
    findings.sort();
    findings.dedup();
    ensure!(findings.is_empty(), "{}", findings.concat());
    Ok(())
}

/// Runs a Cargo command that builds, and returns the compiler's warnings and errors.
fn findings_of(mut command: Command) -> Result<Vec<String>> {
    let messages = cargo::messages(command.args(["--quiet", "--message-format=json"]))?;
    Ok(cargo::diagnostics(&messages))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_finished_build_repeats_its_findings_until_they_are_fixed() {
        let root = tempfile::tempdir().unwrap();
        let manifest = "[package]\nname = 'a'\nedition = '2024'\n[lib]\npath = 'lib.rs'\n";
        fs::write(root.path().join("Cargo.toml"), manifest).unwrap();
        let build = || {
            let mut command = cargo::command();
            command.current_dir(root.path()).env(WRAPPER_VARIABLE, DRIVER);
            command.args(["test", "--no-run", "--offline", "--target-dir=target"]);
            findings_of(command).unwrap().concat()
        };

        fs::write(root.path().join("lib.rs"), "pub fn a() -> u8 { return 1; }\n").unwrap();
        for _ in 0..2 {
            assert!(build().contains("needless_return"));
        }

        fs::write(root.path().join("lib.rs"), "pub fn a() -> u8 { 1 }\n").unwrap();
        assert_eq!(build(), "");
    }
}
