//! Makes a node's address lead the other brokers to the next node, as an outdated name does, until
//! no partition is left behind that address. The wrong connections are not reset afterwards.

use anyhow::{Result, ensure};

use super::{Operation, Step};
use crate::model::Model;
use crate::rules;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "network-misroute",
    arguments: &[("node", &["1", "2", "3"])],
    stops_clients: false,
    precondition: |model, _| model.nodes == 3,
    action,
    effect: |_, _| {},
};

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let node: i32 = step.number("node");
    let cluster = &world.cluster;
    cluster.network().misroute(cluster.node(node).port(), cluster.node(node % 3 + 1).port());
    cluster.network().reset_connections();

    let moved = rules::eventually(|| {
        for topic in model.topics.keys() {
            for state in cluster.partitions(topic)? {
                let is_stalled = state.leader == node && state.isr.len() > 1;
                ensure!(!is_stalled, "no follower reaches the leader of {topic}: {state:?}");
            }
        }
        Ok(())
    });
    cluster.network().heal();
    moved
}
