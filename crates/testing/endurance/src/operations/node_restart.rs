//! Stops or kills a node, and starts it again.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "node-restart",
    arguments: &[("node", &["1", "2", "3"]), ("signal", &["term", "kill"])],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, step: &Step) -> bool {
    step.number::<i32>("node") <= model.nodes
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let node = step.number("node");
    if step.text("signal") == "kill" {
        world.cluster.kill(node);
    } else {
        world.cluster.stop(node);
    }

    world.cluster.restart(node);
    Ok(())
}
