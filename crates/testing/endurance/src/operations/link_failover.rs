//! Promotes or fails over a mirror that has caught up. It keeps its records and receives no more.

use anyhow::{Context, Result, ensure};

use super::{KILL, Operation, Step};
use crate::model::{Kind, Model, TOPICS};
use crate::rules::{self, COMMANDS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "link-failover",
    arguments: &[("topic", TOPICS), ("verb", &["failover", "promote"]), KILL],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.follower(Kind::Mirror).is_some())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let mirror = model.topics[step.topic()].follower(Kind::Mirror).context("no mirror")?;
    let target = world.second_cluster()?;
    if step.text("verb") == "promote" {
        world.keld_at(&target, &["link", "verify", &mirror.name])?;
    }

    world.keld_interruptible_at(&target, &["link", step.text("verb"), &mirror.name])?;

    rules::require(COMMANDS, || {
        ensure!(!world.has_mirror(&mirror.name)?, "{} still has its mirror", mirror.name);
        Ok(())
    })
}

fn effect(model: &mut Model, step: &Step) {
    let Some(topic) = model.topics.get_mut(step.topic()) else { return };
    for mirror in topic.copies.iter_mut().filter(|copy| copy.kind == Kind::Mirror) {
        mirror.is_following = false;
    }
}
