//! Balances replicas and leaders across the brokers.

use anyhow::Result;

use super::{KILL, Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "cluster-rebalance",
    arguments: &[KILL],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, _: &Step) -> bool {
    model.nodes > 1
}

fn action(world: &mut World, _: &Model, _: &Step) -> Result<()> {
    world.keld_interruptible(&["cluster", "rebalance", "--execute"])
}
