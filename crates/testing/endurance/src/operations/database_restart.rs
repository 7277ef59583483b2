//! Stops or crashes PostgreSQL, and starts it again.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "database-restart",
    arguments: &[("mode", &["fast", "immediate"])],
    stops_clients: false,
    precondition: |model, _| model.has_database,
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let database = world.database()?;
    database.stop(step.text("mode"))?;
    database.start()?;
    database.write_rows(model.steps)
}
