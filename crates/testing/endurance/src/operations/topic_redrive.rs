//! Redrives a dead-letter record with Kafka Connect's headers, which must reach partition 0 once.

use anyhow::Result;

use super::{KILL, Operation, Step};
use crate::model::{KEYS, Model, Record, TOPICS};
use crate::world::World;

/// The numbers of redriven records start far above those of the producer.
const FIRST_NUMBER: u64 = 1 << 40;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-redrive",
    arguments: &[("topic", TOPICS), KILL],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn number(model: &Model) -> u64 {
    FIRST_NUMBER + model.steps as u64
}

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|it| it.copies.is_empty() && !it.is_compacted)
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let number = number(model);
    let letters = format!("letters{}", model.steps);
    world.keld(&["topic", "create", &letters, "-p", "1", "--if-not-exists"])?;

    // A redrive takes equal dead-letter records for one, so this can be repeated.
    let file = world.write_file("letter.json", &format!(r#"{{"n": {number}, "p": 0}}"#))?;
    let key = format!("k0-{}", number % KEYS);
    let topic = format!("topic={}", step.topic());
    let headers = [topic.as_str(), "partition=0", "offset=0", "task.id=0"]
        .map(|header| format!("--header=__connect.errors.{header}"));
    let mut produce = vec!["produce", &letters, "--whole", "-f", &file, "-k", &key];
    produce.extend(headers.iter().map(String::as_str));
    world.keld(&produce)?;
    world.keld_interruptible(&["topic", "redrive", &letters, "--execute"])
}

fn effect(model: &mut Model, step: &Step) {
    let record = Record { number: number(model), offset: None, is_required: true };
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.partitions[0].0.push(record);
    }
}
