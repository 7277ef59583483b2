//! Addresses of the quorum's nodes, and the connections to them.

use keld_config::NodeConfig;
use keld_env::{Address, Env};
use keld_transport::{NodeIdentity, Peer};
use keld_types::BrokerId;
use keld_wire::quorum_records::VotersRecord;
use std::collections::{BTreeMap, BTreeSet};

/// Placeholder node ID of the first bootstrap server, as in Kafka. Later bootstrap servers get -3,
/// -4 and so on.
const FIRST_BOOTSTRAP: i32 = -2;

/// Maximum number of quorum node addresses that are cached. A limit is needed because voters and
/// leaders change over time.
const ADDRESSES_MAX: usize = 1000;

/// An address, and the node that must answer there.
type Destination = (Address, Option<BrokerId>);

/// Addresses of and connections to the quorum's nodes, by node ID.
#[derive(Debug)]
pub(crate) struct Addresses {
    env: Env,
    client_id: String,
    listener: Option<String>,
    known: BTreeMap<BrokerId, Address>,
    /// The IDs that need not match the node that answers: those of bootstrap servers, and on a
    /// broker the configured ones, from which it only has to find the leader.
    unconfirmed: BTreeSet<BrokerId>,
    peers: BTreeMap<Destination, Peer>,
    /// The connections used for requests to the active controller, by address. They are separate
    /// from the Raft connections, because a controller response waits for a commit, and the Raft
    /// fetches needed for that commit must not queue behind it.
    controllers: BTreeMap<Destination, (Peer, Peer)>,
}

impl Addresses {
    /// Creates the address table with the statically configured voters and the bootstrap servers.
    /// The bootstrap servers get placeholder node IDs.
    pub(crate) fn new(config: &NodeConfig, env: &Env) -> Self {
        let address = |at: &keld_config::HostPort| Address { host: at.host.clone(), port: at.port };
        let mut known: BTreeMap<BrokerId, Address> =
            config.quorum.voters.iter().map(|(id, at)| (*id, address(at))).collect();
        for (id, at) in (0..).zip(&config.quorum.bootstrap_servers) {
            if !is_own(config, at) {
                known.insert(BrokerId::new(FIRST_BOOTSTRAP - id), address(at));
            }
        }
        let is_unconfirmed = |id: &BrokerId| *id < BrokerId::NONE || !config.roles.controller;
        Self {
            env: env.clone(),
            client_id: format!("raft-client-{}", config.node_id),
            listener: config.controller_listener_names.first().map(|name| name.as_str().to_owned()),
            unconfirmed: known.keys().copied().filter(is_unconfirmed).collect(),
            known,
            peers: BTreeMap::new(),
            controllers: BTreeMap::new(),
        }
    }

    /// The negative placeholder node IDs that stand for the bootstrap servers, whose real IDs are
    /// unknown.
    pub(crate) fn bootstrap(&self) -> Vec<BrokerId> {
        self.known.keys().copied().filter(|id| *id < BrokerId::NONE).collect()
    }

    /// Records a node's address.
    pub(crate) fn learn(&mut self, id: BrokerId, address: Address) {
        if self.known.len() < ADDRESSES_MAX || self.known.contains_key(&id) {
            self.known.insert(id, address);
            self.unconfirmed.remove(&id);
        }
    }

    /// Records the voters' addresses from a `VotersRecord`.
    pub(crate) fn learn_voters(&mut self, record: &VotersRecord) {
        for voter in &record.voters {
            let named = |name: &str| voter.endpoints.iter().find(|known| &*known.name == name);
            let endpoint = self.listener.as_deref().and_then(named);
            if let Some(at) = endpoint.or_else(|| voter.endpoints.first()) {
                let address = Address { host: at.host.as_str().to_owned(), port: at.port };
                self.learn(BrokerId::new(voter.voter_id), address);
            }
        }
    }

    pub(crate) fn address(&self, id: BrokerId) -> Option<&Address> {
        self.known.get(&id)
    }

    /// Returns two connections to the controller on node `id`. The first is for this node's own
    /// requests, and the second for requests that it forwards from clients.
    pub(crate) fn controller(&mut self, id: BrokerId) -> Option<(Peer, Peer)> {
        let destination = self.destination(id)?;
        if self.controllers.len() > ADDRESSES_MAX {
            self.controllers.clear();
        }
        let (env, client_id) = (&self.env, &self.client_id);
        let peer = |at: &Destination| new_peer(env, client_id, at);
        Some(
            self.controllers
                .entry(destination)
                .or_insert_with_key(|at| (peer(at), peer(at)))
                .clone(),
        )
    }

    /// The connection to a node for Raft requests.
    pub(crate) fn peer(&mut self, id: BrokerId) -> Option<Peer> {
        let destination = self.destination(id)?;
        if self.peers.len() > ADDRESSES_MAX {
            self.peers.clear();
        }
        let (env, client_id) = (&self.env, &self.client_id);
        let peer = self.peers.entry(destination);
        Some(peer.or_insert_with_key(|at| new_peer(env, client_id, at)).clone())
    }

    fn destination(&self, id: BrokerId) -> Option<Destination> {
        let expected = (!self.unconfirmed.contains(&id)).then_some(id);
        Some((self.known.get(&id)?.clone(), expected))
    }
}

/// Raft requests carry the cluster ID, so only the node ID is checked on connecting.
fn new_peer(env: &Env, client_id: &str, (address, id): &Destination) -> Peer {
    Peer::expecting(env, client_id, address.clone(), id.map(NodeIdentity::in_any_cluster))
}

/// Whether `at` is one of this node's own controller listeners.
pub(crate) fn is_own(config: &NodeConfig, at: &keld_config::HostPort) -> bool {
    config.roles.controller
        && config
            .advertised_controller_listeners
            .iter()
            .any(|own| own.port == at.port && own.host.as_deref().unwrap_or("localhost") == at.host)
}
