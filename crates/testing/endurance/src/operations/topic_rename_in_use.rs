//! Renames a topic in place while an idempotent producer lives on, and a transaction has offsets in
//! the topic. The producer then switches names, and the transaction commits.

use anyhow::{Context, Result};
use serde_json::json;

use super::{Operation, Step, topic_rename};
use crate::checks;
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS, RECORDS};
use crate::world::World;

const GROUP: &str = "in-transaction";

pub(super) const OPERATION: Operation = Operation {
    name: "topic-rename-in-use",
    arguments: &[("topic", TOPICS), ("to", TOPICS), ("mode", &["in-place"])],
    action,
    ..topic_rename::OPERATION
};

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let bootstrap = world.cluster.bootstrap();
    let to = step.text("to");
    let request = json!({ "bootstrap": bootstrap, "topic": step.topic(), "group": GROUP });
    world.clients.write("begin_use", request).context(RECORDS)?;

    rules::require(COMMANDS, || (topic_rename::OPERATION.action)(world, model, step))?;

    world.clients.write("end_use", json!({ "topic": to })).context(RECORDS)?;
    rules::require(RECORDS, || checks::check_offset(world, &bootstrap, GROUP, to, 2))?;
    rules::require(COMMANDS, || world.keld(&["group", "delete", GROUP]))
}
