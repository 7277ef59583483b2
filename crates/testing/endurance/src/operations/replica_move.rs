//! Removes a broker's replicas of a topic, copies them to it again, and makes it their leader.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "replica-move",
    arguments: &[("topic", TOPICS), ("node", &["1", "2", "3", "4"])],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.nodes > 1
        && step.number::<i32>("node") <= model.nodes
        && model.topics.contains_key(step.topic())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let (topic, node) = (step.topic(), step.number("node"));
    let others: Vec<i32> = (1..=model.nodes).rev().filter(|id| *id != node).take(2).collect();

    for replicas in [others.clone(), [vec![node], others].concat()] {
        let partitions: Vec<Value> = (0..model.topics[topic].partitions.len())
            .map(|index| json!({ "topic": topic, "partition": index, "replicas": replicas }))
            .collect();
        let plan = json!({ "version": 1, "partitions": partitions }).to_string();
        let file = world.write_file("plan.json", &plan)?;
        let tool = "kafka-reassign-partitions";
        world.keld(&[tool, "--execute", "--additional", "--reassignment-json-file", &file])?;

        rules::require(COMMANDS, || {
            let states = world.cluster.partitions(topic)?;
            let is_moved = states.iter().all(|it| it.replicas == replicas && it.is_in_sync());
            ensure!(is_moved, "{topic} has not moved to {replicas:?}: {states:?}");
            Ok(())
        })?;
    }
    world.elect_preferred_leaders()
}
