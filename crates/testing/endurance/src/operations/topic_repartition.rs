//! Cuts a topic of one partition over to a copy with three, compares each key's records, and goes
//! back to the source. The model cannot follow the copy, because its clients choose partitions.

use anyhow::{Context, Result};

use super::{KILL, Operation, Step};
use crate::model::{KEYS, Log, Model, Observed, Record, TOPICS};
use crate::rules::RECORDS;
use crate::world::World;

const COPY: &str = "repartitioned";

pub(super) const OPERATION: Operation = Operation {
    name: "topic-repartition",
    arguments: &[("topic", TOPICS), KILL],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    let topic = model.topics.get(step.topic());
    topic.is_some_and(|topic| topic.partitions.len() == 1 && topic.copies.is_empty())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let topic = step.topic();
    let delete = ["topic", "delete", COPY, "--if-exists", "--force"];
    world.keld(&delete)?;
    let copy = ["topic", "copy", topic, COPY, "-p", "3", "--partitioner=murmur2", "--cutover"];
    world.keld_interruptible(&copy)?;
    world.keld(&["config", "unset", &format!("topic:{topic}"), "keld.write.fence"])?;

    let copied = world.clients.read(&world.cluster.bootstrap(), &[COPY])?.records;
    for key in 0..KEYS {
        let expected = model.topics[topic].partitions[0].0.iter();
        let expected = expected.filter(|record| record.number % KEYS == key);
        let mut expected = Log(expected.map(|it| Record { offset: None, ..*it }).collect());
        let read: Vec<Observed> =
            copied.iter().filter(|record| record.number % KEYS == key).cloned().collect();
        expected.check(&read).with_context(|| format!("key {key} of {COPY}")).context(RECORDS)?;
    }
    world.keld(&delete)
}

/// The deleted copy keeps its records for the grace period.
fn effect(model: &mut Model, step: &Step) {
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.duplicate();
    }
}
