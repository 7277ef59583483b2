//! Turns tiered storage off. With the default local retention, every record must survive.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-untier",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.is_tiered && !topic.is_object)
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let resource = format!("topic:{}", step.topic());
    world.keld(&["config", "unset", &resource, "local.retention.ms"])?;
    let delete = "remote.log.delete.on.disable=true";
    world.keld(&["config", "set", &resource, "remote.storage.enable=false", delete])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.is_tiered = false;
    }
}
