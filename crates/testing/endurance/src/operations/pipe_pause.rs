//! Pauses, stops or restarts a pipe through the Kafka Connect API, and resumes it.

use anyhow::{Context, Result};
use serde_json::Value;

use super::{Operation, Step};
use crate::model::{Kind, Model, TOPICS};
use crate::rules::{self, COMMANDS};
use crate::world::Api;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "pipe-pause",
    arguments: &[("topic", TOPICS), ("verb", &["pause", "stop", "restart"])],
    stops_clients: false,
    precondition: |model, step| pipe(model, step).is_some(),
    action,
    effect: |_, _| {},
};

fn pipe<'a>(model: &'a Model, step: &Step) -> Option<&'a str> {
    let topic = model.topics.get(step.topic())?;
    Some(&topic.follower(Kind::Table).or(topic.follower(Kind::Pipe))?.name)
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let name = pipe(model, step).context("no pipe")?;
    let verb = step.text("verb");
    let method = if verb == "restart" { "POST" } else { "PUT" };
    world.http(Api::Connect, method, &format!("/connectors/{name}/{verb}"), Value::Null)?;

    let resume = format!("/connectors/{name}/resume");
    rules::require(COMMANDS, || world.http(Api::Connect, "PUT", &resume, Value::Null).map(drop))
}
