//! Skips the record at which a group stands on partition 0.

use anyhow::{Context, Result};

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "group-skip",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition: |model, step| stuck_group(model, step).is_some(),
    action,
    effect,
};

/// A group whose next record must still exist, with its offset.
fn stuck_group(model: &Model, step: &Step) -> Option<(String, u64)> {
    let topic = model.topics.get(step.topic()).filter(|topic| !topic.is_compacted)?;
    let records = &topic.partitions.first()?.0;
    let (group, offset) = topic.groups.iter().find(|(_, offset)| {
        records.iter().any(|record| record.is_required && record.offset == Some(**offset))
    })?;
    Some((group.clone(), *offset))
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let (group, offset) = stuck_group(model, step).context("no group")?;
    let offset = format!("--offset={offset}");
    world.keld(&["group", "skip", &group, step.topic(), "-p", "0", &offset, "--execute"])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some((group, offset)) = stuck_group(model, step)
        && let Some(topic) = model.topics.get_mut(step.topic())
    {
        topic.groups.insert(group, offset + 1);
    }
}
