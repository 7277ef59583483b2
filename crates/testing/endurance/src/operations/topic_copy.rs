//! Copies a topic's records and settings to a new topic.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Model, TOPICS, Topic};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-copy",
    arguments: &[("topic", TOPICS), ("to", TOPICS)],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.contains_key(step.topic()) && !model.topics.contains_key(step.text("to"))
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    world.keld(&["topic", "copy", step.topic(), step.text("to")])
}

fn effect(model: &mut Model, step: &Step) {
    let Some(source) = model.topics.get_mut(step.topic()) else { return };
    let mut copy = Topic { shares_segments: false, ..source.duplicate() };
    for record in copy.partitions.iter_mut().flat_map(|log| &mut log.0) {
        record.offset = None;
    }
    model.topics.insert(step.text("to").to_owned(), copy);
}
