//! Misconfigures a topic. The commands that health then suggests must work and fix it.

use anyhow::Result;

use super::{Operation, Step};
use crate::advice;
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "health-fix",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition: |model, step| model.topics.contains_key(step.topic()),
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let resource = format!("topic:{}", step.topic());
    world.keld(&["config", "set", &resource, "min.insync.replicas=4"])?;
    advice::fix(world, &world.cluster.bootstrap(), "min.insync.replicas")?;

    // The suggested minimum would not survive the loss of a node.
    let unset = ["config", "unset", &resource, "min.insync.replicas"];
    rules::require(COMMANDS, || world.keld(&unset))
}
