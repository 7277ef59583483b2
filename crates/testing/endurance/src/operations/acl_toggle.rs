//! Grants a user READ on a topic, or revokes it if it is granted.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "acl-toggle",
    arguments: &[("topic", TOPICS), ("user", &["shop"])],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.has_acls && model.topics.contains_key(step.topic())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    if model.acls.contains(&acl(step)) {
        world.keld(&["acl", "remove", step.text("user"), "-t", step.topic()])
    } else {
        world.keld(&["acl", "add", step.text("user"), "read", "-t", step.topic()])
    }
}

fn effect(model: &mut Model, step: &Step) {
    if !model.acls.remove(&acl(step)) {
        model.acls.insert(acl(step));
    }
}

fn acl(step: &Step) -> (String, String) {
    (format!("User:{}", step.text("user")), step.topic().to_owned())
}
