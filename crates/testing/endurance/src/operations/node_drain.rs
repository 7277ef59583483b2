//! Moves all replicas off a broker, and then lets it take replicas again.

use anyhow::Result;

use super::{KILL, Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "node-drain",
    arguments: &[("node", &["1", "2", "3", "4"]), KILL],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, _: &Step) -> bool {
    model.nodes == 4
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    world.keld_interruptible(&["cluster", "drain", step.text("node")])?;
    world.keld(&["cluster", "undrain", step.text("node")])
}
