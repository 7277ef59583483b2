//! Compacts a topic now, after which no replaced record may be read.

use anyhow::Result;

use super::{KILL, Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-compact",
    arguments: &[("topic", TOPICS), KILL],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.is_compacted)
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    world.keld_interruptible(&["topic", "compact", step.topic()])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.compact();
    }
}
