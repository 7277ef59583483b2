//! Adds a fourth broker.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "node-add",
    arguments: &[],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, _: &Step) -> bool {
    model.nodes == 3
}

fn action(world: &mut World, _: &Model, _: &Step) -> Result<()> {
    world.add_broker()
}

fn effect(model: &mut Model, _: &Step) {
    model.nodes += 1;
}
