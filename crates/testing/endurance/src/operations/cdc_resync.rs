//! Makes CDC read its table again. `keld pipe verify` must then find the copy equal.

use anyhow::Result;

use super::{KILL, Operation, Step};
use crate::model::Model;
use crate::rules::{self, COPIES};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "cdc-resync",
    arguments: &[KILL],
    stops_clients: false,
    precondition: |model, _| model.columns.is_some(),
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, _: &Model, _: &Step) -> Result<()> {
    world.keld_interruptible(&["pipe", "resync", "items"])?;
    rules::require(COPIES, || world.keld(&["pipe", "verify", "cdc-copy"]))
}
