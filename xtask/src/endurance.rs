//! `cargo xtask endurance --seed N --minutes M`, `--report` or `--replay FILE`: builds and runs the
//! test of the whole product (`docs/design/endurance.md`).

use std::process::Command;

use anyhow::Result;

use crate::cargo;
use crate::profile::Profile;

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let profile = Profile::from_environment_or(Profile::Ci)?;

    // One build of all three gives their dependencies the same features as in the tests.
    let packages = ["--package=keld", "--package=keld-sql", "--package=keld-endurance"];
    cargo::finish(cargo::command().args(["build", &profile.flag()]).args(packages))?;

    let program = profile.directory().join("keld-endurance");
    cargo::finish(Command::new(program).args(arguments))
}
