//! Copies a topic through a `mask` for a while. No record of the copy may show the masked field.

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::rules::eventually;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "pipe-mask",
    arguments: &[("topic", TOPICS)],
    stops_clients: false,
    precondition: |model, step| model.topics.contains_key(step.topic()),
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let name = format!("masked{}", model.steps);
    let from = format!("from={}", step.topic());
    let to = format!("to={name}");
    let mask = r#"step.1=mask ."n""#;
    world.keld(&["topic", "create", &name, "-p", "1", "--if-not-exists"])?;
    world.keld(&["pipe", "create", &name, "--replace", "-c", &from, "-c", &to, "-c", mask])?;

    let consume = ["consume", &name, "-o", "beginning", "-e", "--read-committed"];
    let records = eventually(|| {
        let records = world.keld_at(&world.cluster.bootstrap(), &consume)?;
        ensure!(!records.is_empty(), "{name} has no records");
        Ok(records)
    })?;
    for record in records.lines() {
        let value: Value = serde_json::from_str(record)?;
        let is_masked = value["n"].as_str().is_some_and(|text| text.chars().all(|it| it == '*'));
        ensure!(is_masked && value["p"].is_u64(), "{name} has the record {record}");
    }
    world.keld(&["pipe", "delete", &name])
}
