//! Brings back the last deleted topic of a name, with its records and consumer offsets.

use anyhow::Result;

use super::{KILL, Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-undelete",
    arguments: &[("topic", TOPICS), KILL],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.deleted.contains_key(step.topic()) && !model.topics.contains_key(step.topic())
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    world.keld_interruptible(&["topic", "undelete", step.topic()])
}

fn effect(model: &mut Model, step: &Step) {
    let Some((name, mut topic)) = model.deleted.remove_entry(step.topic()) else { return };
    // The pipes' consumer offsets return too, so they read no record again.
    topic.copies.extend(model.waiting.remove(&name).unwrap_or_default());
    model.topics.insert(name, topic);
}
