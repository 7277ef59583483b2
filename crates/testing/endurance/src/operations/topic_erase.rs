//! Erases one key of a topic that is not compacted. The clients cannot read tombstones.
//!
//! An erasure in shared segments stays unconfirmed until the other topic is erased too.

use anyhow::{Result, anyhow};

use super::{KILL, Operation, Step};
use crate::checks::removed_bytes;
use crate::commands::CommandFailed;
use crate::model::{KEYS, Kind, Model, TOPICS};
use crate::rules::COMMANDS;
use crate::run::ATTEMPTS;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "topic-erase",
    arguments: &[("topic", TOPICS), ("key", &["0", "3"]), KILL],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model
        .topics
        .get(step.topic())
        .is_some_and(|topic| !topic.is_compacted && !topic.shares_segments)
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let key = format!("k0-{}", step.text("key"));
    let erase = ["topic", "erase", step.topic(), "--key", &key, "--purge-deleted", "--execute"];
    run_until_confirmed(world, &erase)?;

    let topic = &model.topics[step.topic()];
    removed_bytes::require_absent(world, step.topic(), topic, |partition, record| {
        partition == 0 && record.number % KEYS == step.number::<u64>("key")
    })
}

/// Repeats the command while its outcome is unknown. The records are gone before the erasure is
/// confirmed, so only the exit status shows its end. A refusal is returned like any other.
fn run_until_confirmed(world: &World, erase: &[&str]) -> Result<()> {
    for _ in 0..ATTEMPTS {
        let Err(error) = world.keld_interruptible(erase) else { return Ok(()) };

        let failure: CommandFailed = error.downcast()?;
        if !failure.is_outcome_unknown {
            return Err(failure.into());
        }
        println!("not confirmed: {failure}");
    }
    Err(anyhow!("the erasure is not confirmed after {ATTEMPTS} attempts").context(COMMANDS))
}

fn effect(model: &mut Model, step: &Step) {
    model.deleted.remove(step.topic());
    let Some(topic) = model.topics.get_mut(step.topic()) else { return };
    let key: u64 = step.number("key");

    // Pipes and views keep the records.
    let mirrors = topic.copies.iter_mut().filter(|it| it.kind == Kind::Mirror && it.is_following);
    for logs in mirrors.map(|mirror| &mut mirror.partitions).chain([&mut topic.partitions]) {
        logs[0].0.retain(|record| record.number % KEYS != key);
    }
}
