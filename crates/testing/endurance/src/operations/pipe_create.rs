//! Creates a pipe that copies a topic to a topic with one partition and the name of the pipe.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Kind, Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "pipe-create",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.follower(Kind::Pipe).is_none())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let name = format!("pipe{}", model.steps);
    let from = format!("from={}", step.topic());
    let to = format!("to={name}");

    world.keld(&["topic", "create", &name, "-p", "1", "--if-not-exists"])?;
    world.keld(&["pipe", "create", &name, "-c", &from, "-c", &to])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.add_copy(Kind::Pipe, format!("pipe{}", model.steps));
    }
}
