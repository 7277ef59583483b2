//! A node's identity in its cluster (ID, ports, voters) and the resulting `server.properties`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use keld_env::os::{free_port, free_ports};

use crate::system_under_test::Program;

/// The replication factor of the benchmark's topics, if the cluster has at least this many nodes.
const REPLICAS: usize = 3;

/// An arbitrary valid cluster ID.
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// Kafka's JVM heap size when it runs as a single node. `HEAP_SHARED` applies when several nodes
/// share the machine.
const HEAP: &str = "1g";
const HEAP_SHARED: &str = "512m";

/// A node's ID, ports and cluster membership.
#[derive(Clone, Debug)]
pub(crate) struct NodeIdentity {
    id: i32,
    port: u16,
    /// The controller port. `None` for a broker-only node.
    controller_port: Option<u16>,
    /// The value of `controller.quorum.voters`: the IDs and addresses of the cluster's controllers.
    voters: String,
    /// How many nodes the cluster began with.
    nodes: usize,
    /// The port of an additional TLS listener, and its certificate directory.
    protected: Option<(u16, PathBuf)>,
    cluster_id: &'static str,
}

impl NodeIdentity {
    /// Assigns ports and node IDs, starting at 1, for a cluster of `nodes` nodes that are both
    /// broker and controller.
    pub(crate) fn of_cluster(nodes: usize) -> anyhow::Result<Vec<Self>> {
        let ports: Vec<u16> = free_ports(u16::try_from(2 * nodes)?)?.collect();
        let ids = 1..=i32::try_from(nodes)?;
        let voters: Vec<String> = ids
            .clone()
            .zip(ports.iter().skip(nodes))
            .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
            .collect();
        let voters = voters.join(",");
        let identity = |((id, port), controller_port): ((i32, &u16), &u16)| Self {
            id,
            port: *port,
            controller_port: Some(*controller_port),
            voters: voters.clone(),
            nodes,
            protected: None,
            cluster_id: CLUSTER_ID,
        };
        Ok(ids.zip(&ports).zip(ports.iter().skip(nodes)).map(identity).collect())
    }

    /// Creates the identity and port of a broker-only node `id`, which joins this node's cluster
    /// later.
    pub(crate) fn new_broker(&self, id: i32) -> anyhow::Result<Self> {
        let port = free_port()?;
        Ok(Self { id, port, controller_port: None, protected: None, ..self.clone() })
    }

    /// Adds a TLS listener with the certificates in a directory.
    pub(crate) fn protect(&mut self, certificates: &Path) -> anyhow::Result<()> {
        self.protected = Some((free_port()?, certificates.to_owned()));
        Ok(())
    }

    /// The address of the node's TLS listener and the path of the CA certificate that clients must
    /// trust. `None` without a TLS listener.
    pub(crate) fn protected(&self) -> Option<(SocketAddr, PathBuf)> {
        let (port, certificates) = self.protected.as_ref()?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, *port));
        Some((address, certificates.join("ca.pem")))
    }

    /// Creates the identity of a single node that forms a second cluster, with its own cluster ID.
    pub(crate) fn of_another_cluster() -> anyhow::Result<Self> {
        let identity = Self::of_cluster(1)?.pop().context("one node was requested")?;
        Ok(Self { cluster_id: "b3RoZXItb3RoZXItb3RoZQ", ..identity })
    }

    pub(crate) fn id(&self) -> i32 {
        self.id
    }

    pub(crate) fn cluster_id(&self) -> &'static str {
        self.cluster_id
    }

    /// The address on which the node accepts Kafka clients.
    pub(crate) fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// The JVM heap size for this node.
    pub(crate) fn heap(&self) -> &'static str {
        if self.nodes == 1 { HEAP } else { HEAP_SHARED }
    }

    /// Generates `server.properties`: Kafka's stock values, then the benchmark's overrides.
    pub(crate) fn properties(&self, program: Program, log: &Path) -> String {
        let Self { id, port, voters, nodes, .. } = self;
        let (roles, controller) = match self.controller_port {
            Some(port) => ("broker,controller", format!(",CONTROLLER://127.0.0.1:{port}")),
            None => ("broker", String::new()),
        };
        let (mut protected, mut certificates) = (String::new(), String::new());
        if let Some((port, folder)) = &self.protected {
            let folder = folder.display();
            protected = format!(",PROTECTED://127.0.0.1:{port}");
            certificates = format!(
                "ssl.keystore.type=PEM\nssl.keystore.location={folder}/node.pem\n\
                 ssl.enabled.protocols=TLSv1.3\n"
            );
        }
        let replicas = (*nodes).min(REPLICAS);
        let least = replicas.div_ceil(2);
        let mut text = format!(
            "process.roles={roles}\nnode.id={id}\ncontroller.quorum.voters={voters}\n\
             listeners=PLAINTEXT://127.0.0.1:{port}{controller}{protected}\n\
             advertised.listeners=PLAINTEXT://127.0.0.1:{port}{protected}\n{certificates}inter.broker.listener.name=PLAINTEXT\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PROTECTED:SSL\n\
             num.network.threads=3\nnum.io.threads=8\nsocket.send.buffer.bytes=102400\n\
             socket.receive.buffer.bytes=102400\nsocket.request.max.bytes=104857600\nnum.partitions=1\n\
             offsets.topic.replication.factor={replicas}\n\
             transaction.state.log.replication.factor={replicas}\n\
             transaction.state.log.min.isr={least}\n\
             share.coordinator.state.topic.replication.factor={replicas}\n\
             share.coordinator.state.topic.min.isr={least}\nlog.retention.hours=168\n\
             log.segment.bytes=1073741824\n\
             group.initial.rebalance.delay.ms=0\nlog.segment.delete.delay.ms=100\nlog.dirs={}\n",
            log.display()
        );
        if matches!(program, Program::Keld | Program::KeldGuarded) {
            // Disable HTTP, because nodes on one machine would share its default port.
            text.push_str("keld.http.listeners=\n");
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
    fn single_node_uses_one_replica_and_an_added_broker_is_not_a_controller() {
        let alone = NodeIdentity::of_cluster(1).unwrap().remove(0);
        assert_eq!(value(&alone, "offsets.topic.replication.factor"), "1");
        assert_eq!(value(&alone, "transaction.state.log.min.isr"), "1");
        let newcomer = alone.new_broker(4).unwrap();
        assert_eq!(value(&newcomer, "process.roles"), "broker");
        assert!(!value(&newcomer, "listeners").contains("CONTROLLER"));
    }
}
