//! `cargo xtask check`: everything that holds for every commit but the tests themselves.

use anyhow::bail;

use crate::cargo::cargo;
use crate::{codegen, docs, layers, rooms, supply, tidy};

/// Runs the verb: all steps, even after one failed, so that one run tells everything.
pub(crate) fn run(arguments: &[String]) -> anyhow::Result<()> {
    if !arguments.is_empty() {
        bail!("check takes no arguments, not {arguments:?}");
    }
    let flag = ["--check".to_owned()];
    let steps: [(&str, &dyn Fn() -> anyhow::Result<()>); 8] = [
        ("tidy", &tidy::run),
        ("layers", &layers::run),
        ("rooms", &rooms::run),
        ("supply", &supply::run),
        ("codegen --check", &|| codegen::run(&flag)),
        ("docs --check", &|| docs::run(&flag)),
        ("rustfmt", &|| cargo(&["fmt", "--all", "--check"])),
        ("clippy", &|| {
            cargo(&["clippy", "--workspace", "--all-targets", "--quiet", "--", "-D", "warnings"])
        }),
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
