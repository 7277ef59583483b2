//! Stops or kills one node or all of them, and starts them again.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "node-restart",
    arguments: &[("node", &["1", "2", "3", "all"]), ("signal", &["term", "kill"])],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, step: &Step) -> bool {
    step.text("node") == "all" || step.number::<i32>("node") <= model.nodes
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let nodes =
        if step.text("node") == "all" { world.cluster.ids() } else { vec![step.number("node")] };

    for &node in nodes.iter().rev() {
        if step.text("signal") == "kill" {
            world.cluster.kill(node);
        } else {
            world.cluster.stop(node);
        }
    }
    world.cluster.restart_all(&nodes);
    Ok(())
}
