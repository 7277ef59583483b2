//! Runs one node with a file that would expire every record, and restarts the others so that it leads.
//! Health must report the file, which is then corrected.

use anyhow::Result;

use super::{Operation, Step};
use crate::advice;
use crate::model::Model;
use crate::rules::{self, HEALTH};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "node-misconfigure",
    arguments: &[("node", &["1", "2", "3"]), ("by", &["time", "size"])],
    stops_clients: false,
    precondition: |model, _| model.nodes >= 3,
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let node = step.number("node");
    let option = if step.text("by") == "time" { "log.retention.ms" } else { "log.retention.bytes" };

    restart_with(world, node, &[(option, "1"), ("min.insync.replicas", "3")])?;
    restart_others(world, node)?;

    let bootstrap = world.cluster.bootstrap();
    advice::await_finding(world, &bootstrap, &format!("{option} differs between brokers"))?;
    advice::await_finding(
        world,
        &bootstrap,
        &format!("min.insync.replicas=3 in the file of broker {node}"),
    )?;

    restart_with(world, node, &[(option, "-1"), ("min.insync.replicas", "2")])
}

pub(super) fn restart_with(world: &mut World, node: i32, settings: &[(&str, &str)]) -> Result<()> {
    await_green(world)?;
    world.cluster.stop(node);
    for (option, value) in settings {
        world.cluster.node_mut(node).set_property(option, value)?;
    }
    world.cluster.restart(node);
    Ok(())
}

/// Restarts all nodes but `node` in turn, so that it leads its partitions.
pub(super) fn restart_others(world: &mut World, node: i32) -> Result<()> {
    let mut others = world.cluster.ids().into_iter().filter(|id| *id != node);
    others.try_for_each(|other| restart_with(world, other, &[]))
}

/// Waits until the brokers and partitions have no problem.
fn await_green(world: &World) -> Result<()> {
    rules::require(HEALTH, || {
        let report = advice::report(world, &world.cluster.bootstrap(), "0")?;
        anyhow::ensure!(
            report.findings.iter().all(|it| it.is_note || it.area != "cluster"),
            "{report:?}"
        );
        Ok(())
    })
}
