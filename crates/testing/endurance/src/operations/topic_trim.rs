//! Deletes the records of partition 0 before the newest one in the model.

use anyhow::{Context, Result};

use super::{KILL, Operation, Step};
use crate::model::{Kind, Model, Record, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-trim",
    arguments: &[("topic", TOPICS), KILL],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model
        .topics
        .get(step.topic())
        .is_some_and(|topic| !topic.is_compacted && topic.last_offset().is_some())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let offset = model.topics[step.topic()].last_offset().context("no record")?.to_string();
    world.keld_interruptible(&[
        "topic",
        "trim",
        step.topic(),
        "-p",
        "0",
        "--to",
        &offset,
        "--execute",
    ])
}

fn effect(model: &mut Model, step: &Step) {
    let Some(topic) = model.topics.get_mut(step.topic()) else { return };
    let start = topic.last_offset();
    let is_trimmed = |record: &Record| record.offset.is_some() && record.offset < start;
    topic.partitions[0].0.retain(|record| !is_trimmed(record));

    // A mirror follows the source's start offset in its own time. Pipes and views keep the records.
    for mirror in
        topic.copies.iter_mut().filter(|copy| copy.kind == Kind::Mirror && copy.is_following)
    {
        for record in &mut mirror.partitions[0].0 {
            record.is_required &= !is_trimmed(record);
        }
    }
}
