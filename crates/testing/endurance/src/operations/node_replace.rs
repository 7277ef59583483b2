//! Kills a node, waits until health reports that, and starts the node with an empty disk.

use anyhow::{Context, Result, ensure};

use super::{Operation, Step};
use crate::checks;
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "node-replace",
    arguments: &[("node", &["1", "2", "3"])],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, _: &Step) -> bool {
    model.nodes == 3 && !model.topics.is_empty()
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let node = step.number("node");
    world.cluster.kill(node);
    checks::eventually(|| {
        ensure!(world.health().is_err(), "health is green although node {node} is down");
        Ok(())
    })
    .context(checks::HEALTH)?;

    world.cluster.wipe(node);
    world.cluster.restart(node);
    Ok(())
}
