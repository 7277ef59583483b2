//! Aborts a transaction, commits one, and ends a third in one of four ways. The clients report
//! only committed records as sent, so any other is a fault in the topic and in its copies.

use anyhow::{Context, Result};
use serde_json::json;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS, RECORDS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "transaction-run",
    arguments: &[("topic", TOPICS), ("end", &["commit", "abort", "fence", "command"])],
    stops_clients: true,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| !topic.is_conditional)
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let id = format!("transaction{}", model.steps);
    let topics = json!({ step.topic(): model.topics[step.topic()].partitions.len() });
    let ends = ["abort", "commit", step.text("end")];
    let bootstrap = world.cluster.bootstrap();
    let request = json!({ "bootstrap": bootstrap, "name": id, "topics": topics, "ends": ends });
    world.clients.write("transact", request).context(RECORDS)?;

    if step.text("end") == "command" {
        rules::require(COMMANDS, || world.keld(&["transaction", "abort", &id]))?;
    }
    Ok(())
}
