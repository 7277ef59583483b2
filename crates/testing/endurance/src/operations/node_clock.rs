//! Steps the wall clock of one node's process, and restarts the others so that it leads.
//! Health must report the clock, which then steps back.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::node_misconfigure::{restart_others, restart_with};
use super::{Operation, Step};
use crate::advice;
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "node-clock",
    // Beyond an hour, brokers reject the timestamps of the clients or of this node's pipes.
    arguments: &[("node", &["1", "2", "3"]), ("seconds", &["3000", "-3000"])],
    stops_clients: false,
    precondition: |model, _| model.nodes >= 3,
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let node = step.number("node");
    let flag = world.path(&format!("clock-{node}.flag"));
    let library = world.path(&format!("clock-{node}.so"));

    let mut compiler = Command::new("cc");
    compiler.args(["-std=gnu23", "-shared", "-fPIC", "-o"]).arg(&library);
    compiler.arg(format!("-DSHIFT_S={}", step.text("seconds")));
    compiler.arg(format!("-DFLAG=\"{}\"", flag.display()));
    compiler.arg(world.write_file("clock.c", include_str!("node_clock.c"))?);
    ensure!(compiler.status().context("run cc")?.success(), "{compiler:?} has failed");

    let launcher = vec!["env".to_owned(), format!("LD_PRELOAD={}", library.display())];
    world.cluster.node_mut(node).set_launcher(launcher);
    restart_with(world, node, &[])?;
    world.cluster.node_mut(node).set_launcher(Vec::new());

    fs::write(&flag, "")?;
    restart_others(world, node)?;
    let finding = format!("the clock of broker {node} is");
    advice::await_finding(world, &world.cluster.bootstrap(), &finding)?;
    Ok(fs::remove_file(flag)?)
}
