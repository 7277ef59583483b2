//! Turns tiered storage on, with a local retention of one second.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-tier",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| !topic.is_tiered && !topic.is_compacted)
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let resource = format!("topic:{}", step.topic());
    let tiering = "remote.storage.enable=true";
    world.keld(&["config", "set", &resource, tiering, "local.retention.ms=1000", "segment.ms=1000"])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.is_tiered = true;
    }
}
