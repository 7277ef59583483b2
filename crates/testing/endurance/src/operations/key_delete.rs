//! Deletes keys that librdkafka's partitioner placed. It uses a topic of its own, because the
//! clients cannot read tombstones.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "key-delete",
    arguments: &[],
    stops_clients: false,
    precondition: |_, _| true,
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, model: &Model, _: &Step) -> Result<()> {
    let name = format!("customers{}", model.steps);
    let policy = "cleanup.policy=compact";
    world.keld(&["topic", "create", &name, "-p", "3", "-c", policy, "--if-not-exists"])?;

    let keys: Vec<String> = (0..12).map(|key| format!("c{key}")).collect();
    let bootstrap = world.cluster.bootstrap();
    let request =
        json!({ "bootstrap": bootstrap, "topic": name, "keys": keys, "value": "personal" });
    world.clients.write("write_by_key", request)?;

    let file = world.write_file("tombstones.txt", &(keys.join(":\n") + ":\n"))?;
    let partitioner = "partitioner=consistent_random";
    world.keld(&["produce", &name, "-K", ":", "-Z", "-X", partitioner, "-f", &file])?;
    world.keld(&["topic", "compact", &name])?;

    let consume = ["consume", &name, "-o", "beginning", "-e", "-f", "%k %s\n"];
    let records = world.keld_at(&bootstrap, &consume)?;
    ensure!(!records.contains("personal"), "{name} still has values:\n{records}");
    Ok(())
}
