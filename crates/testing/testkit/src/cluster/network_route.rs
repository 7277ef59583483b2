//! The network route to a cluster node.

use crate::proxy::{Network, Proxy};
use crate::virtual_switch::{Namespace, Switch};
use anyhow::Result;
use std::net::Ipv4Addr;

/// How clients and other nodes reach a node.
#[derive(Debug)]
pub(super) enum Route {
    /// The node is reached through one TCP proxy for each of its listeners.
    Proxies {
        /// The TCP proxy in front of the node's broker listener.
        brokers: Proxy,
        /// The TCP proxy in front of the node's controller listener.
        controllers: Proxy,
    },
    /// The node is reached directly, at the address of its network namespace.
    Wire(Namespace),
}

impl Route {
    /// Creates the network path to a test node that has not started yet: a network namespace if
    /// there is a `switch`, or else TCP proxies.
    pub(super) fn new(network: &Network, switch: Option<&mut Switch>, id: i32) -> Result<Self> {
        match switch {
            Some(switch) => Ok(Self::Wire(switch.attach(id)?)),
            None => Ok(Self::Proxies {
                brokers: Proxy::listen(network, id)?,
                controllers: Proxy::listen(network, id)?,
            }),
        }
    }

    /// The address that the node listens on and advertises.
    pub(super) fn address(&self) -> Ipv4Addr {
        self.space().map_or(Ipv4Addr::LOCALHOST, |space| space.address)
    }

    /// The advertised broker and controller ports.
    pub(super) fn ports(&self) -> [u16; 2] {
        match self {
            Self::Proxies { brokers, controllers } => [brokers.port(), controllers.port()],
            Self::Wire(_) => Namespace::PORTS,
        }
    }

    /// `host:port` of the broker listener.
    pub(super) fn brokers(&self) -> String {
        format!("{}:{}", self.address(), self.ports()[0])
    }

    /// `host:port` of the controller listener.
    pub(super) fn controllers(&self) -> String {
        format!("{}:{}", self.address(), self.ports()[1])
    }

    /// The node's network namespace, if it has one.
    pub(super) fn space(&self) -> Option<&Namespace> {
        match self {
            Self::Wire(space) => Some(space),
            Self::Proxies { .. } => None,
        }
    }

    /// Makes the TCP proxies in front of the test node, if it has any, forward to the broker and
    /// controller ports that the node listens on.
    pub(super) fn set_targets(&self, port: u16, controller_port: u16) {
        if let Self::Proxies { brokers, controllers } = self {
            brokers.set_target(port);
            controllers.set_target(controller_port);
        }
    }

    /// Makes the proxies stop forwarding to the node's ports after the node exits, because another
    /// process may be given those ports.
    pub(super) fn forget_ports(&self) {
        self.set_targets(0, 0);
    }
}
