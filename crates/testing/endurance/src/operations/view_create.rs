//! Creates a materialized view that counts a topic's records by a field, so it must decode them.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Kind, Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "view-create",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model
        .topics
        .get(step.topic())
        .is_some_and(|topic| topic.follower(Kind::View).is_none() && topic.last_offset().is_some())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let query = format!("select count(n) as records from {}", step.topic());
    let statement = format!("create materialized view view{} as {query}", model.steps);

    world.start_sql_server()?;
    world.keld(&["sql", &statement])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.add_copy(Kind::View, format!("view{}", model.steps));
    }
}
