//! Consumes a topic in a share group, resets the group, and consumes it again. Each time, every
//! record must be accepted once, including one that is released first.

use anyhow::{Context, Result};
use serde_json::json;

use super::{Operation, Step};
use crate::checks;
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS, RECORDS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "share-consume",
    arguments: &[("topic", TOPICS)],
    stops_clients: true,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.last_offset().is_some())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let (name, group) = (step.topic(), format!("share{}", model.steps));
    let options = ["share.auto.offset.reset=earliest", "share.isolation.level=read_committed"];
    world.keld(&["config", "set", &format!("group:{group}"), options[0], options[1]])?;

    let logs = &model.topics[name].partitions;
    let required = model.topics[name].records().filter(|record| record.is_required);
    let numbers: Vec<u64> = required.map(|record| record.number).collect();
    let bootstrap = world.cluster.bootstrap();
    let request =
        json!({ "bootstrap": bootstrap, "group": group, "topic": name, "numbers": numbers });

    let reset = ["--reset-offsets", "--to-earliest", "--execute", "--topic", name];
    let reset = [&["kafka-share-groups", "--group", &group][..], &reset].concat();
    // Renaming by copying refuses a topic with a share group, so the group is deleted.
    for command in [&reset[..], &["group", "delete", &group]] {
        let records = world.clients.consume("consume_shared", request.clone()).context(RECORDS)?;
        checks::check_logs(name, &mut logs.clone(), &records).context(RECORDS)?;
        rules::require(COMMANDS, || world.keld(command))?;
    }
    Ok(())
}
