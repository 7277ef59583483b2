//! A node's cluster membership: its ID, roles and advertised addresses.

use std::fmt::Write as _;
use std::net::Ipv4Addr;

/// A node's `process.roles`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Roles {
    /// Broker and controller in one process.
    Both,
    /// Only a broker.
    Broker,
    /// Only a controller.
    Controller,
}

impl Roles {
    /// Whether the node is a broker.
    pub fn is_broker(self) -> bool {
        self != Self::Controller
    }

    /// Whether the node is a controller.
    pub fn is_controller(self) -> bool {
        self != Self::Broker
    }
}

/// A node's identity and addresses within a cluster.
#[derive(Clone, Debug)]
pub struct Member {
    /// The node's ID (`node.id`).
    pub id: i32,
    /// Whether the node is a broker, a controller or both (`process.roles`).
    pub roles: Roles,
    /// The address that the node listens on and advertises.
    pub address: Ipv4Addr,
    /// The advertised port of the broker listener.
    pub advertised_port: u16,
    /// The advertised port of the controller listener.
    pub advertised_controller_port: u16,
    /// The `server.properties` line that lists the voters or the quorum's bootstrap servers.
    pub quorum: String,
}

impl Member {
    /// The identity and addresses of the only node of a cluster, which advertises the ports that it
    /// listens on.
    pub(crate) fn alone(port: u16, controller_port: u16) -> Self {
        Self {
            id: 1,
            roles: Roles::Both,
            address: Ipv4Addr::LOCALHOST,
            advertised_port: port,
            advertised_controller_port: controller_port,
            quorum: format!("controller.quorum.voters=1@127.0.0.1:{controller_port}"),
        }
    }

    /// The `server.properties` lines that give a node this identity, when it listens on the given
    /// ports.
    pub(crate) fn properties(&self, port: u16, controller_port: u16) -> String {
        let address = self.address;
        let (mut roles, mut listeners, mut advertised) = (Vec::new(), Vec::new(), Vec::new());
        if self.roles.is_broker() {
            roles.push("broker");
            listeners.push(format!("PLAINTEXT://{address}:{port}"));
            advertised.push(format!("PLAINTEXT://{address}:{}", self.advertised_port));
        }
        if self.roles.is_controller() {
            let told = self.advertised_controller_port;
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{address}:{controller_port}"));
            // The listening address is advertised by default.
            if told != controller_port {
                advertised.push(format!("CONTROLLER://{address}:{told}"));
            }
        }
        let mut text = format!(
            "process.roles={}\nnode.id={}\n{}\nlisteners={}\n",
            roles.join(","),
            self.id,
            self.quorum,
            listeners.join(",")
        );
        if !advertised.is_empty() {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "advertised.listeners={}", advertised.join(","));
        }
        text
    }
}
