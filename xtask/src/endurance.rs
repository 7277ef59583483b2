//! `cargo xtask endurance --seed N --minutes M`, `--report` or `--replay FILE`: builds and runs the
//! test of the whole product (`docs/design/endurance.md`).

use std::process::Command;

use anyhow::Result;

use crate::cargo;

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    // One build of all three gives their dependencies the same features as in the tests.
    cargo::cargo(&["build", "--package=keld", "--package=keld-sql", "--package=keld-endurance"])?;

    let program = std::env::current_exe()?.with_file_name("keld-endurance");
    cargo::finish(Command::new(program).args(arguments))
}
