//! Creates a pipe that keeps the newest record of each key in a PostgreSQL table.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Kind, Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "sink-create",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.follower(Kind::Table).is_none())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let name = format!("table{}", model.steps);
    let settings = format!(
        "{}from={}\nsink.table={name}\nsink.auto.create=true\nstep.1=project .n",
        world.database()?.pipe_settings("sink", "copy"),
        step.topic(),
    );
    world.keld(&["pipe", "create", &world.write_file(&format!("{name}.properties"), &settings)?])
}

fn effect(model: &mut Model, step: &Step) {
    model.has_database = true;
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.add_copy(Kind::Table, format!("table{}", model.steps));
    }
}
