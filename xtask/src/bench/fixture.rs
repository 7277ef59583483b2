//! `cargo xtask bench fixture [REPEATS]`: the long trials of `keld dev --fixture`.
//!
//! They time the first record beside Kafka's embedded test cluster, start ten fixtures per repeat,
//! and drop responses with librdkafka and the Java client. `KELD_BINARY` selects an existing binary.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{package, setup};

const REPEATS: &str = "100";

pub(super) fn run(arguments: &[String]) -> Result<()> {
    let repeats = arguments.first().map_or(REPEATS, String::as_str);
    ensure!(repeats.parse::<u16>().is_ok(), "usage: cargo xtask bench fixture [REPEATS]");
    let binary = match std::env::var_os("KELD_BINARY") {
        Some(binary) => PathBuf::from(binary),
        None => PathBuf::from(package::build()?),
    };
    let classes = tempfile::tempdir()?;
    let class_path = format!("{}:{}", classes.path().display(), setup::fixture_class_path()?);

    let interpreter = setup::python()?;
    let python = |trial: &str| {
        let mut python = Command::new(&interpreter);
        python.args(["-Bu", "tests/python/fixture_trials.py", repeats, trial]);
        python.env("PYTHONPATH", "packaging/fixtures/python");
        python
    };
    let java = |trial: &str| {
        let mut java = Command::new("java");
        java.args(["-cp", &class_path, "FixtureTrials", repeats, trial]);
        java
    };
    let mut javac = Command::new("javac");
    javac.args(["-proc:none", "-cp", &class_path, "-sourcepath", "packaging/fixtures/java", "-d"]);
    javac.arg(classes.path()).arg("tests/java/FixtureTrials.java");

    let steps =
        [javac, python("times"), java("times"), python("starts"), python("drops"), java("drops")];
    for mut step in steps {
        let status = step.env("KELD_BINARY", &binary).status();
        ensure!(status.with_context(|| format!("run {step:?}"))?.success(), "{step:?} failed");
    }
    Ok(())
}
