//! Turns conditional append on, and sends a record whose condition fails. The clients would report
//! that record as changed if it reached the topic or a copy.

use anyhow::{Result, ensure};

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

const OPTION: &str = "keld.conditional.append.enable=true";

pub(super) const OPERATION: Operation = Operation {
    name: "conditional-append",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.contains_key(step.topic())
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let resource = format!("topic:{}", step.topic());
    world.keld(&["config", "set", &resource, OPTION])?;
    world.await_option(step.topic(), OPTION, true)?;

    let file = world.write_file("conditional.txt", "key:value\n")?;
    let header = "keld-expected-offset=999999999";
    let sent = world.keld(&["produce", step.topic(), "-K", ":", "-H", header, "-f", &file]);
    let refusal = sent.err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(refusal.contains("would get offset"), "the record was not refused: {refusal}");
    Ok(())
}

fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.is_conditional = true;
    }
}
