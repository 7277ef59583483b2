//! The other brokers, as the parts of this one ask them, each part by connections of its own.

use crate::facts::Facts;
use keld_env::Address;
use keld_transport::Peer;
use keld_types::{BrokerId, ErrorCode};
use keld_wire::Rpc;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// An answer may take so much longer than what it is about: it then says that time was up.
const ANSWER_GRACE: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug)]
pub(crate) struct Brokers {
    facts: Arc<Facts>,
    /// Who asks, as the other side shows it.
    purpose: &'static str,
    /// To each broker. One that answers a request only when something is committed answers the next of
    /// that connection after it.
    connections: usize,
    next: AtomicUsize,
    peers: Mutex<BTreeMap<(BrokerId, usize), Peer>>,
}

impl Brokers {
    pub(crate) fn new(facts: Arc<Facts>, purpose: &'static str, connections: usize) -> Self {
        Self { facts, purpose, connections, next: AtomicUsize::new(0), peers: Mutex::default() }
    }

    /// `request.timeout.ms`.
    pub(crate) fn timeout(&self) -> Duration {
        let timeout = self.facts.config().limits.request_timeout_ms;
        Duration::from_millis(u64::try_from(timeout).unwrap_or(0))
    }

    /// Asks a broker, for as long as it is not fenced. NETWORK_EXCEPTION when there is no answer; the
    /// request may have been carried out then.
    pub(crate) async fn call<R: Rpc>(
        &self,
        id: BrokerId,
        request: R,
    ) -> Result<R::Response, ErrorCode> {
        let Some(peer) = self.peer(id) else { return Err(ErrorCode::NETWORK_EXCEPTION) };
        let mut published = self.facts.watch_published();
        let is_active = || self.facts.image().broker(id).is_some_and(|broker| !broker.fenced);
        let fenced = async { while published.changed().await.is_ok() && is_active() {} };
        tokio::select! {
            biased;
            answer = peer.call(request, self.timeout() + ANSWER_GRACE) => answer.map_err(|error| {
                tracing::debug!(broker = %id, %error, "not answered");
                ErrorCode::NETWORK_EXCEPTION
            }),
            () = self.facts.stopped() => Err(ErrorCode::NETWORK_EXCEPTION),
            () = fenced => Err(ErrorCode::NETWORK_EXCEPTION),
        }
    }

    /// Where the metadata says that a broker is now.
    fn peer(&self, id: BrokerId) -> Option<Peer> {
        let config = self.facts.config();
        let image = self.facts.image();
        let endpoint = image.broker(id)?.endpoint(config.inter_broker_listener_name.as_str())?;
        let address = Address { host: endpoint.host.clone(), port: endpoint.port };
        let place = (id, self.next.fetch_add(1, Ordering::Relaxed) % self.connections.max(1));
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = peers.get(&place).filter(|known| *known.address() == address) {
            return Some(known.clone());
        }
        let client = format!("broker-{}-{}", config.node_id, self.purpose);
        let peer = Peer::new(&self.facts.to_brokers, &client, address);
        peers.insert(place, peer.clone());
        Some(peer)
    }
}
