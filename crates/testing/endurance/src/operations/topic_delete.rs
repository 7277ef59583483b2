//! Deletes or purges a topic that no copy follows.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-delete",
    arguments: &[("topic", TOPICS), ("purge", &["no", "yes"])],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model
        .topics
        .get(step.topic())
        .is_some_and(|topic| topic.copies.iter().all(|copy| !copy.is_following))
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let mut arguments = vec!["topic", "delete", step.topic(), "--force"];
    if step.text("purge") == "yes" {
        arguments.push("--purge");
    }
    world.keld(&arguments)
}

fn effect(model: &mut Model, step: &Step) {
    let Some(topic) = model.topics.remove(step.topic()) else { return };
    if step.text("purge") == "yes" {
        model.deleted.remove(step.topic());
    } else {
        model.deleted.insert(step.topic().to_owned(), topic);
    }
}
