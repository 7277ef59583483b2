//! A node's identity in its cluster (ID, ports, voters) and the resulting `server.properties`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use keld_env::os::free_ports;

use crate::system_under_test::Program;

/// The ID, ports and cluster membership of a node that is both broker and controller.
#[derive(Clone, Debug)]
pub(crate) struct NodeIdentity {
    id: i32,
    port: u16,
    controller_port: u16,
    /// The value of `controller.quorum.voters`.
    voters: String,
    /// The size of the cluster, which is also the replication factor of its internal topics.
    nodes: usize,
}

impl NodeIdentity {
    /// Assigns ports and node IDs, starting at 1, for a cluster of `nodes` nodes.
    pub(crate) fn of_cluster(nodes: usize) -> anyhow::Result<Vec<Self>> {
        let ports: Vec<u16> = free_ports(u16::try_from(2 * nodes)?)?.collect();
        let (ports, controller_ports) = ports.split_at(nodes);
        let voters: Vec<String> = (1..)
            .zip(controller_ports)
            .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
            .collect();
        let identity = |(id, (port, controller_port)): (i32, (&u16, &u16))| Self {
            id,
            port: *port,
            controller_port: *controller_port,
            voters: voters.join(","),
            nodes,
        };
        Ok((1..).zip(ports.iter().zip(controller_ports)).map(identity).collect())
    }

    pub(crate) fn id(&self) -> i32 {
        self.id
    }

    /// The address on which the node accepts Kafka clients.
    pub(crate) fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// The JVM's heap options: those of Kafka's start script, halved if nodes share the machine.
    pub(crate) fn heap(&self) -> [&'static str; 2] {
        if self.nodes == 1 { ["-Xms1g", "-Xmx1g"] } else { ["-Xms512m", "-Xmx512m"] }
    }

    /// Generates `server.properties`, with the values of Kafka's stock file.
    pub(crate) fn properties(&self, program: Program, log: &Path) -> String {
        let Self { id, port, controller_port, voters, nodes } = self;
        let quorum = nodes.div_ceil(2);
        let mut text = format!(
            "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={voters}\n\
             listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\n\
             advertised.listeners=PLAINTEXT://127.0.0.1:{port}\n\
             inter.broker.listener.name=PLAINTEXT\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             num.network.threads=3\nnum.io.threads=8\nsocket.send.buffer.bytes=102400\n\
             socket.receive.buffer.bytes=102400\nsocket.request.max.bytes=104857600\n\
             num.partitions=1\noffsets.topic.replication.factor={nodes}\n\
             transaction.state.log.replication.factor={nodes}\n\
             transaction.state.log.min.isr={quorum}\n\
             share.coordinator.state.topic.replication.factor={nodes}\n\
             share.coordinator.state.topic.min.isr={quorum}\nlog.retention.hours=168\n\
             log.segment.bytes=1073741824\ngroup.initial.rebalance.delay.ms=0\nlog.dirs={}\n",
            log.display()
        );
        if program.is_keld() {
            // Nodes on one machine cannot share the default port.
            text.push_str("keld.http.listeners=127.0.0.1:0\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{NodeIdentity, Program};

    fn value(identity: &NodeIdentity, name: &str) -> String {
        let text = identity.properties(Program::Kafka, Path::new("/log"));
        let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name}=")));
        line.unwrap_or_else(|| panic!("no {name}")).to_owned()
    }

    #[test]
    fn cluster_nodes_share_the_voter_list_and_use_distinct_ports() {
        let identities = NodeIdentity::of_cluster(3).unwrap();
        let voters = value(&identities[0], "controller.quorum.voters");
        assert_eq!(voters.split(',').count(), 3);
        for (identity, voter) in identities.iter().zip(voters.split(',')) {
            assert_eq!(value(identity, "controller.quorum.voters"), voters);
            let (id, address) = voter.split_once('@').unwrap();
            assert_eq!(value(identity, "node.id"), id);
            assert!(value(identity, "listeners").ends_with(&format!("CONTROLLER://{address}")));
            assert_eq!(value(identity, "transaction.state.log.min.isr"), "2");
        }
        let mut ports: Vec<u16> =
            identities.iter().map(|identity| identity.address().port()).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 3);
    }

    #[test]
    fn a_single_node_uses_one_replica() {
        let alone = NodeIdentity::of_cluster(1).unwrap().remove(0);
        assert_eq!(value(&alone, "offsets.topic.replication.factor"), "1");
        assert_eq!(value(&alone, "transaction.state.log.min.isr"), "1");
    }
}
