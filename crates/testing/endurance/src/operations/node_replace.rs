//! Kills a node, waits until health reports that, and starts the node with an empty disk.

use anyhow::{Context, Result, ensure};

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;
use crate::{advice, rules};

pub(super) const OPERATION: Operation = Operation {
    name: "node-replace",
    arguments: &[("node", &["1", "2", "3"])],
    stops_clients: false,
    precondition,
    action,
    effect: |_, _| {},
};

fn precondition(model: &Model, _: &Step) -> bool {
    model.nodes == 3 && !model.topics.is_empty()
}

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let node = step.number("node");
    world.cluster.kill(node);
    rules::eventually(|| {
        let report = advice::report(world, &world.cluster.bootstrap(), "0");
        ensure!(
            !report.is_ok_and(|report| report.is_green),
            "health is green although node {node} is down"
        );
        Ok(())
    })
    .context(rules::HEALTH)?;

    world.cluster.wipe(node);
    world.cluster.restart(node);
    Ok(())
}
