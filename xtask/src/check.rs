//! `cargo xtask check [STEP]...`: the checks that a commit must pass, apart from the tests.

use anyhow::{bail, ensure};

use crate::cargo::{self, cargo};
use crate::profile::Profile;
use crate::{clippy, codegen, docs, features, imports, layers, licenses, lint, tidy};

/// The steps that compile and install nothing. The default test tier begins with them.
pub(crate) const QUICK: [&str; 8] =
    ["tidy", "layers", "imports", "features", "licenses", "codegen", "docs", "rustfmt"];

/// The steps of the extended test tier.
pub(crate) const SLOW: [&str; 3] = ["clippy", "rustdoc", "lint"];

/// The crates with a public API. Only these have doc tests.
pub(crate) const SDK: [&str; 3] = ["keld-client", "keld-streams", "keld-events"];

/// Runs the named steps, or all. It continues after a failed step, so that one run reports every
/// problem.
pub(crate) fn run(arguments: &[String]) -> anyhow::Result<()> {
    let mut names: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if names.is_empty() {
        names.extend(QUICK.into_iter().chain(SLOW));
    }

    // In the tests' profile, the checks reuse their macros and compiled C libraries.
    let profile = Profile::from_environment_or(Profile::Dev)?;
    let mut failed = Vec::new();
    for name in names {
        match step(name, profile) {
            Ok(()) => println!("ok      {name}"),
            Err(error) => {
                println!("FAILED  {name}\n{error:#}");
                failed.push(name);
            }
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

fn step(name: &str, profile: Profile) -> anyhow::Result<()> {
    let flag = ["--check".to_owned()];
    match name {
        "tidy" => tidy::run(),
        "layers" => layers::run(),
        "imports" => imports::run(),
        "features" => features::run(),
        "licenses" => licenses::run(),
        "codegen" => codegen::run(&flag),
        "docs" => docs::run(&flag),
        "rustfmt" => cargo(&["fmt", "--all", "--check"]),
        "clippy" => clippy::run(profile),
        "rustdoc" => document_public_crates(profile),
        "lint" => lint::run(),
        _ => bail!("unknown step; the steps are {}, {}", QUICK.join(", "), SLOW.join(", ")),
    }
}

/// Builds the documentation of the SDK, and fails on warnings.
fn document_public_crates(profile: Profile) -> anyhow::Result<()> {
    let mut command = cargo::command();
    command
        .args(["doc", &profile.flag(), "--no-deps", "--quiet"])
        .env("RUSTDOCFLAGS", "-D warnings");
    // Selecting `keld` gives the dependencies the features with which they are already compiled.
    command.args(["--lib", "--package", "keld"]);
    for name in SDK {
        command.args(["--package", name]);
    }
    let status = command.status()?;
    ensure!(status.success(), "cargo doc ended with {status}");
    Ok(())
}
