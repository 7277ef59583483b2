//! Mirrors a topic to the second cluster, with the name of the link as a prefix.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Kind, Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "link-create",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.follower(Kind::Mirror).is_none())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let name = format!("link{}", model.steps);
    let prefix = format!("{name}.");
    let source = world.cluster.bootstrap();
    let target = world.second_cluster()?;

    let arguments =
        ["link", "create", &name, "--from", &source, "--topics", step.topic(), "--prefix", &prefix];
    world.keld_at(&target, &arguments).map(drop)
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.add_copy(Kind::Mirror, format!("link{}", model.steps));
    }
}
