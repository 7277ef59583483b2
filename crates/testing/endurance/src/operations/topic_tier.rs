//! Turns tiered storage on. With `upload=soon`, records move to the object store after a second.
//! Otherwise only a flush uploads them.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-tier",
    arguments: &[("topic", TOPICS), ("upload", &["soon", "flush"])],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| !topic.is_tiered && !topic.is_compacted)
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let resource = format!("topic:{}", step.topic());
    let mut set = vec!["config", "set", &resource, "remote.storage.enable=true"];
    if step.text("upload") == "soon" {
        set.extend(["local.retention.ms=1000", "segment.ms=1000"]);
    }
    world.keld(&set)
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.is_tiered = true;
    }
}
