//! Pauses a cluster link. Health must report that, and suggest a command that resumes it.

use anyhow::{Context, Result};

use super::{Operation, Step};
use crate::advice;
use crate::model::{Kind, Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "link-pause",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.follower(Kind::Mirror).is_some())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let link = &model.topics[step.topic()].follower(Kind::Mirror).context("no mirror")?.name;
    let target = world.second_cluster()?;
    world.keld_at(&target, &["link", "pause", link])?;
    advice::fix(world, &target, &format!("link {link} is paused"))
}
