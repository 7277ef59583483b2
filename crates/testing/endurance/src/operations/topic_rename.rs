//! Renames in place a topic that no copy follows. Its offsets and groups must stay.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-rename",
    arguments: &[("topic", TOPICS), ("to", TOPICS)],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    !model.topics.contains_key(step.text("to"))
        && model.topics.get(step.topic()).is_some_and(|topic| topic.copies.is_empty())
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    world.keld(&["topic", "rename", step.topic(), step.text("to"), "--in-place"])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.remove(step.topic()) {
        model.topics.insert(step.text("to").to_owned(), topic);
    }
}
