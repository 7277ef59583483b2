//! Turns compaction on or off.

use anyhow::Result;
use serde_json::json;

use super::{Operation, Step, VIA};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-cleanup",
    arguments: &[("topic", TOPICS), ("policy", &["compact", "delete"]), VIA],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| {
        !topic.is_tiered
            && !topic.is_object
            && topic.is_compacted != (step.text("policy") == "compact")
    })
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    if step.text("via") == "http" {
        let path = format!("/topics/{}/configs:alter", step.topic());
        let options = [("cleanup.policy", step.text("policy")), ("segment.ms", "1000")];
        let options = options.map(|(name, value)| json!({ "name": name, "value": value }));
        return world.rest("POST", &path, json!({ "data": options })).map(drop);
    }

    let resource = format!("topic:{}", step.topic());
    let policy = format!("cleanup.policy={}", step.text("policy"));
    world.keld(&["config", "set", &resource, &policy, "segment.ms=1000"])
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.is_compacted = step.text("policy") == "compact";
    }
}
