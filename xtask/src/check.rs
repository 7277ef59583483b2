//! `cargo xtask check`: all checks that a commit must pass, apart from the tests.

use anyhow::{bail, ensure};

use crate::cargo::{self, cargo};
use crate::{codegen, docs, imports, layers, licenses, lint, tidy};

/// Runs every step of `cargo xtask check`. It continues after a failed step, so that one run
/// reports every problem.
pub(crate) fn run(arguments: &[String]) -> anyhow::Result<()> {
    if !arguments.is_empty() {
        bail!("check takes no arguments, not {arguments:?}");
    }
    let flag = ["--check".to_owned()];
    let steps: [(&str, &dyn Fn() -> anyhow::Result<()>); 10] = [
        ("tidy", &tidy::run),
        ("layers", &layers::run),
        ("imports", &imports::run),
        ("licenses", &licenses::run),
        ("codegen --check", &|| codegen::run(&flag)),
        ("docs --check", &|| docs::run(&flag)),
        ("lint", &lint::run),
        ("rustfmt", &|| cargo(&["fmt", "--all", "--check"])),
        ("clippy", &|| {
            cargo(&["clippy", "--workspace", "--all-targets", "--quiet", "--", "-D", "warnings"])
        }),
        ("rustdoc", &document_public_crates),
    ];
    let mut failed = Vec::new();
    for (name, step) in steps {
        match step() {
            Ok(()) => println!("ok      {name}"),
            Err(error) => {
                println!("FAILED  {name}\n{error:#}");
                failed.push(name);
            }
        }
    }
    if !failed.is_empty() {
        bail!("failed: {}", failed.join(", "));
    }
    Ok(())
}

/// Builds the documentation of the SDK, and fails on warnings.
fn document_public_crates() -> anyhow::Result<()> {
    let mut command = cargo::command();
    command.args(["doc", "--no-deps", "--quiet"]).env("RUSTDOCFLAGS", "-D warnings");
    for name in ["keld-client", "keld-streams", "keld-events"] {
        command.args(["--package", name]);
    }
    let status = command.status()?;
    ensure!(status.success(), "cargo doc ended with {status}");
    Ok(())
}
