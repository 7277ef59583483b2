//! Cuts the link between a node and the next, until no partition depends on it.

use anyhow::{Result, ensure};

use super::{Operation, Step};
use crate::model::Model;
use crate::rules;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "network-cut",
    arguments: &[("node", &["1", "2", "3"]), ("direction", &["both", "out", "in"])],
    stops_clients: false,
    precondition: |model, _| model.nodes == 3,
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let node: i32 = step.number("node");
    let next = node % 3 + 1;
    let observer = next % 3 + 1;
    let direction = step.text("direction");
    world.cluster.network().isolate(node, &[next], direction != "in", direction != "out");

    let bypassed = rules::eventually(|| {
        for topic in model.topics.keys() {
            for state in world.cluster.partitions_seen_by(observer, topic)? {
                let spans_cut = state.isr.contains(&node) && state.isr.contains(&next);
                let is_stalled = spans_cut && [node, next].contains(&state.leader);
                ensure!(!is_stalled, "{topic} still replicates over the cut link: {state:?}");
            }
        }
        Ok(())
    });
    world.cluster.network().heal();
    bypassed
}
