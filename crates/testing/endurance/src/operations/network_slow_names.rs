//! Restarts a node that finds the controllers through a name server which is slower than the quorum's
//! request timeout. The node must rejoin, and then gets the addresses back.

use anyhow::{Result, ensure};
use keld_testkit::NameServer;

use super::node_misconfigure::restart_with;
use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "network-slow-names",
    arguments: &[("node", &["1", "2", "3"]), ("ms", &["3000", "5000"])],
    stops_clients: false,
    precondition: |model, _| model.nodes >= 3,
    action,
    effect: |_, _| {},
};

const VOTERS: &str = "controller.quorum.voters";

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let Ok(server) = NameServer::on_loopback() else {
        println!("NOT RUN: a name server needs root");
        return Ok(());
    };
    server.set_delay_ms(step.number("ms"));

    let node = step.number("node");
    let controllers = world.cluster.bootstrap_controllers();
    let voters = (1..).zip(controllers.split(',')).map(|(id, address)| format!("{id}@{address}"));
    let addresses = voters.collect::<Vec<_>>().join(",");
    let names = addresses.replace("127.0.0.1", "n1.test");

    world.cluster.node_mut(node).set_launcher(server.launcher());
    restart_with(world, node, &[(VOTERS, &names)])?;
    ensure!(server.queries() > 0, "node {node} has not used the name server");

    world.cluster.node_mut(node).set_launcher(Vec::new());
    restart_with(world, node, &[(VOTERS, &addresses)])
}
