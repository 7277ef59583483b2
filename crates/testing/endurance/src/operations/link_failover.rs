//! Promotes or fails over a mirror that has caught up. It keeps its records and receives no more.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{KILL, Operation, Step};
use crate::model::{Kind, Model, TOPICS};
use crate::rules::{self, COMMANDS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "link-failover",
    arguments: &[("topic", TOPICS), ("verb", &["failover", "promote"]), KILL],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|topic| topic.follower(Kind::Mirror).is_some())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let topic = &model.topics[step.topic()];
    let mirror = topic.follower(Kind::Mirror).context("no mirror")?;
    let target = world.second_cluster()?;
    if step.text("verb") == "promote" {
        if topic.was_ever_compacted && !topic.is_compacted {
            rules::require(COMMANDS, || {
                verify_exactly(world, &mirror.name, step.topic(), topic.partitions.len())
            })?;
        } else {
            world.keld_at(&target, &["link", "verify", &mirror.name])?;
        }
    }

    world.keld_interruptible_at(&target, &["link", step.text("verb"), &mirror.name])?;

    rules::require(COMMANDS, || {
        ensure!(!world.has_mirror(&mirror.name)?, "{} still has its mirror", mirror.name);
        Ok(())
    })
}

/// Each cluster compacts on its own schedule, so the logs can differ for good once compaction is
/// turned off. `keld link verify` must then report the same offsets as a consumer finds.
fn verify_exactly(world: &mut World, link: &str, topic: &str, partitions: usize) -> Result<()> {
    let source = world.cluster.bootstrap();
    let target = world.second_cluster()?;
    let mirror = format!("{link}.{topic}");
    let topics = [[source.as_str(), topic], [target.as_str(), mirror.as_str()]];
    let expected = world.clients.first_differences(topics, partitions)?;

    let finished = world.run(&target, &["link", "verify", link, "-o", "json"])?;
    let failure = finished.failure;
    let rows: Vec<Value> =
        serde_json::from_str(&finished.stdout).with_context(|| format!("{failure:?}"))?;
    let reported: Vec<_> = rows.iter().map(|row| row["differs_at"].as_u64()).collect();
    ensure!(reported == expected, "{mirror} differs at {expected:?}, not at {reported:?}");
    ensure!(
        failure.is_some() == expected.iter().any(Option::is_some),
        "{mirror} differs at {expected:?}, but the failure is {failure:?}"
    );
    Ok(())
}

fn effect(model: &mut Model, step: &Step) {
    let Some(topic) = model.topics.get_mut(step.topic()) else { return };
    for mirror in topic.copies.iter_mut().filter(|copy| copy.kind == Kind::Mirror) {
        mirror.is_following = false;
    }
}
