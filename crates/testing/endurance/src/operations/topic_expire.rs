//! Turns retention by time or size on until it has deleted every record, and then off again.

use anyhow::{Context, Result, ensure};

use super::{Operation, Step};
use crate::model::{Kind, Log, Model, TOPICS};
use crate::rules::{self, COMMANDS, COPIES};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-expire",
    arguments: &[("topic", TOPICS), ("by", &["time", "size"])],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| !topic.is_compacted)
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let (name, resource) = (step.topic(), format!("topic:{}", step.topic()));
    // The time must not be below the local retention of a tiered topic.
    let (option, limit) =
        if step.text("by") == "time" { ("retention.ms", 1000) } else { ("retention.bytes", 0) };
    let setting = format!("{option}={limit}");
    let mirror = model.topics[name].follower(Kind::Mirror).map(|it| format!("{}.{name}", it.name));

    // No broker and no mirror may still have the limit when the next records arrive.
    let await_option = |world: &mut World, is_set| {
        if let Some(mirror) = &mirror {
            let target = world.second_cluster()?;
            world.await_option_at(&target, mirror, &setting, is_set).context(COPIES)?;
        }
        world.await_option(name, &setting, is_set)
    };

    world.keld(&["config", "set", &resource, &setting])?;
    await_option(world, true)?;
    rules::require(COMMANDS, || {
        let left = world.clients.read(&world.cluster.bootstrap(), &[name])?.records;
        ensure!(left.is_empty(), "{setting} has not deleted {} records", left.len());
        Ok(())
    })?;
    rules::require(COMMANDS, || world.keld(&["config", "unset", &resource, option]))?;
    await_option(world, false)
}

fn effect(model: &mut Model, step: &Step) {
    let Some(topic) = model.topics.get_mut(step.topic()) else { return };
    topic.partitions.fill(Log::default());

    // A mirror deletes records in its own time. Pipes and views keep them.
    if let Some(mirror) = topic.follower_mut(Kind::Mirror) {
        for record in mirror.partitions.iter_mut().flat_map(|log| &mut log.0) {
            record.is_required = false;
        }
    }
}
