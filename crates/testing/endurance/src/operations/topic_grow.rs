//! Adds a partition to a topic.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Log, Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-grow",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.partitions.len() < 6)
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let count = (model.topics[step.topic()].partitions.len() + 1).to_string();
    world.keld(&["topic", "grow", step.topic(), "-p", &count])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.partitions.push(Log::default());
    }
}
