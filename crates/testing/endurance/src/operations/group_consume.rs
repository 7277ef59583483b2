//! Consumes a topic in a group, which must resume at its offset and commit its progress. The group
//! is then reset to the newest record of partition 0, and to the start of the other partitions.

use anyhow::{Context, Result, anyhow};
use serde_json::json;

use super::{Operation, Step};
use crate::checks;
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS, RECORDS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "group-consume",
    arguments: &[("topic", TOPICS), ("protocol", &["classic", "consumer"])],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.last_offset().is_some())
}

/// Returns an existing group of the topic with its offset, or else a new one.
fn group(model: &Model, step: &Step) -> (String, u64) {
    let existing = model.topics[step.topic()].groups.clone().pop_first();
    existing.unwrap_or_else(|| (format!("group{}", model.steps), 0))
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let (name, (group, offset)) = (step.topic(), group(model, step));
    let topic = &model.topics[name];
    let request = json!({
        "bootstrap": world.cluster.bootstrap(),
        "group": group,
        "protocol": step.text("protocol"),
        "topic": name,
        "partitions": topic.partitions.len(),
    });

    let mut unread = topic.partitions.clone();
    unread[0].0.retain(|record| record.offset.is_none_or(|own| own >= offset));
    let records = world.clients.consume("consume_in_group", request.clone()).context(RECORDS)?;
    checks::check_logs(name, &mut unread, &records).context(RECORDS)?;
    let repeated = world.clients.consume("consume_in_group", request).context(RECORDS)?;
    if !repeated.is_empty() {
        return Err(anyhow!("{group} received {repeated:?} after its commit").context(RECORDS));
    }

    let last = topic.last_offset().context("no record")?.to_string();
    let reset = ["group", "reset", &group, name, "--execute"];
    for target in [&["--to", "earliest"][..], &["-p", "0", "--to", &last]] {
        rules::require(COMMANDS, || world.keld(&[&reset, target].concat()))?;
    }
    Ok(())
}

fn effect(model: &mut Model, step: &Step) {
    let (group, _) = group(model, step);
    let Some(topic) = model.topics.get_mut(step.topic()) else { return };
    if let Some(offset) = topic.last_offset() {
        topic.groups.insert(group, offset);
    }
}
