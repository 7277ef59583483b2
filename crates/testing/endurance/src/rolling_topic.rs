//! The topic whose retention runs all the time, and the producers that last for a whole sequence.
//! `tests/python/endurance_transactions.py` writes to that topic and has its model.

use anyhow::Result;
use serde_json::json;

use crate::rules::{self, COMMANDS};
use crate::world::World;

pub(crate) const NAME: &str = "rolling";

pub(crate) fn start(world: &mut World) -> Result<()> {
    let create =
        format!("topic create {NAME} -p 1 --if-not-exists -c retention.ms=5000 -c segment.ms=1000");
    rules::require(COMMANDS, || world.keld(&Vec::from_iter(create.split(' '))))?;
    world.clients.write("keep_producers", json!({ "bootstrap": world.cluster.bootstrap() }))
}

pub(crate) fn check(world: &mut World) -> Result<()> {
    world.clients.write("check_rolling", json!({ "bootstrap": world.cluster.bootstrap() }))
}
