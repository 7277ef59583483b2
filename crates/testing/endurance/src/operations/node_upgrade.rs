//! Starts a single node from the last release's data, which must be complete. One of its topics is
//! renamed for later operations, and trimmed, because the clients know only their own records.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use keld_testkit::setup;

use super::{Operation, Step};
use crate::model::{Log, Model, TOPICS, Topic};
use crate::process::output_of;
use crate::rules::{self, COMMANDS, RECORDS};
use crate::world::{ADMIN, World};

/// The last release's data in `tests/released`, without the extension.
const RELEASE: &str = "released/3/power-loss";

pub(super) const OPERATION: Operation = Operation {
    name: "node-upgrade",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, _: &Step) -> bool {
    model.nodes == 1 && model.steps == 0
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let tests = setup::tests_directory();
    let data = world.cluster.node(1).log_dir();
    world.cluster.kill(1);
    world.cluster.node(1).wipe()?;
    fs::create_dir(&data)?;
    let mut tar = Command::new("tar");
    tar.arg("xzf").arg(tests.join(format!("{RELEASE}.tar.gz"))).arg("-C").arg(data);
    output_of(tar.args(["--strip-components=2", "power-loss/data"]))?;
    world.cluster.restart(1);

    let expected = fs::read_to_string(tests.join(format!("{RELEASE}.expected")))?;
    let mut read = Command::new(setup::python()?);
    read.arg(tests.join("released/read.py")).arg(world.cluster.bootstrap());
    read.env("KELD", setup::keld_binary()?);
    rules::require(RECORDS, || {
        let facts = output_of(&mut read)?;
        let lost = expected.lines().find(|line| !facts.lines().any(|fact| fact == *line));
        ensure!(lost.is_none(), "the upgrade has changed {lost:?}");
        Ok(())
    })?;

    rules::require(COMMANDS, || world.create_user(ADMIN))?;
    let rename = ["topic", "rename", "several", step.topic(), "--in-place"];
    let trim = ["topic", "trim", step.topic(), "--to", "latest", "--execute"];
    rules::require(COMMANDS, || world.keld(&rename))?;
    rules::require(COMMANDS, || world.keld(&trim))
}

fn effect(model: &mut Model, step: &Step) {
    let topic = Topic { partitions: vec![Log::default(); 3], ..Topic::default() };
    model.topics.insert(step.topic().to_owned(), topic);
    model.is_upgraded = true;
}
