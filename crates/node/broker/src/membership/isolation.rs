//! Sends clients to other brokers when this one is cut off from a working quorum
//! (`docs/design/network-faults.md`).
//!
//! A broker without contact to the controller asks the other brokers:
//!
//! ```text
//! one has newer metadata, in which this broker is fenced -> refuse clients until it arrives here
//! none responds, and some are silent instead of dead     -> keep serving, but disconnect clients
//!                                                           now and then, so that they ask others
//! otherwise, as when the whole quorum is down            -> keep serving
//! ```

use super::reachability::{TICKS_PER_SESSION, tick, unfenced_peers};
use crate::common::broker_client::BrokerClient;
use crate::common::node_context::{NodeContext, NodeContextWriter};
use crate::network::listeners::Listeners;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use keld_transport::{Peer, PeerError, api_versions_request};
use keld_types::{InjectedBug, Offset};
use keld_wire::messages::DescribeClusterRequest;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of ticks without contact to the controller after which the other brokers are asked.
const SUSPICION_TICKS: u32 = TICKS_PER_SESSION / 2 + 1;
/// The timeout of a request to another broker, in ticks.
const REQUEST_TICKS: u32 = 3;
/// The number of consecutive rounds without a response after which clients are disconnected.
const SILENT_ROUNDS: u32 = 3;

/// Watches this broker's contact to the active controller.
#[derive(Debug)]
pub(super) struct IsolationWatch {
    node_context: Arc<NodeContext>,
    writer: NodeContextWriter,
    listeners: Arc<Listeners>,
    client: BrokerClient,
    acknowledged_heartbeats: AtomicU64,
}

/// The result of asking another broker, from the least to the most informative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum PeerView {
    /// Its host refuses or closes connections, or the reconnect backoff has not elapsed.
    Down,
    Silent,
    /// It does not know this broker to be fenced.
    Inconclusive,
    /// This broker is fenced in its metadata, which reaches at least this offset.
    FencedAt(Offset),
}

impl IsolationWatch {
    pub(super) fn new(writer: NodeContextWriter, listeners: Arc<Listeners>) -> Arc<Self> {
        Arc::new(Self {
            node_context: writer.node_context(),
            client: BrokerClient::new(writer.node_context(), "isolation", 1),
            writer,
            listeners,
            acknowledged_heartbeats: AtomicU64::new(0),
        })
    }

    pub(super) fn note_heartbeat(&self) {
        self.acknowledged_heartbeats.fetch_add(1, Ordering::Relaxed);
    }

    /// Runs until the node stops.
    pub(super) async fn run(self: Arc<Self>) {
        if InjectedBug::CutOffBrokerKeepsClients.is_injected() {
            return;
        }

        let mut last_contact = self.contact();
        let mut quiet_ticks = 0;
        let mut silent_rounds = 0;
        while self.sleep_one_tick().await {
            if self.contact() != last_contact {
                last_contact = self.contact();
                quiet_ticks = 0;
                silent_rounds = 0;
            }
            if quiet_ticks < SUSPICION_TICKS {
                quiet_ticks += 1;
                continue;
            }

            let view = self.ask_peers().await;
            match view {
                PeerView::Silent => silent_rounds += 1,
                PeerView::Down => {}
                PeerView::Inconclusive | PeerView::FencedAt(_) => silent_rounds = 0,
            }
            if self.contact() != last_contact {
                continue;
            }

            if let PeerView::FencedAt(offset) = view {
                self.refuse_clients_until(offset).await;
            } else if silent_rounds == SILENT_ROUNDS {
                tracing::warn!(
                    "neither a controller nor a broker responds; disconnecting clients, so that \
                     they refresh their metadata"
                );
                self.listeners.disconnect_clients();
                silent_rounds = 0;
            }
        }
    }

    /// A value that changes whenever the active controller is heard from.
    fn contact(&self) -> (u64, Offset) {
        (self.acknowledged_heartbeats.load(Ordering::Relaxed), self.metadata_offset())
    }

    fn metadata_offset(&self) -> Offset {
        self.node_context.image_now().provenance.offset
    }

    async fn sleep_one_tick(&self) -> bool {
        self.node_context.sleep_unless_stopped(tick(&self.node_context)).await
    }

    async fn ask_peers(&self) -> PeerView {
        let ids = unfenced_peers(&self.node_context).into_keys();
        let mut requests: FuturesUnordered<_> =
            ids.filter_map(|id| self.client.peer(id)).map(|peer| self.ask(peer)).collect();

        let mut best = PeerView::Down;
        while let Some(view) = requests.next().await {
            best = best.max(view);
            if matches!(best, PeerView::FencedAt(_)) {
                break;
            }
        }
        best
    }

    /// Uses only what Apache Kafka offers too: the epoch of the features is the metadata offset.
    async fn ask(&self, peer: Peer) -> PeerView {
        let timeout = tick(&self.node_context) * REQUEST_TICKS;
        let offset = match peer.call(api_versions_request(), timeout).await {
            Ok(response) => Offset::new(response.finalized_features_epoch),
            Err(PeerError::Timeout { .. } | PeerError::Connect { is_refused: false, .. }) => {
                return PeerView::Silent;
            }
            Err(_) => return PeerView::Down,
        };
        if offset <= self.metadata_offset() {
            return PeerView::Inconclusive;
        }

        let local = self.node_context.config().node_id.get();
        let response = peer.call(DescribeClusterRequest::default(), timeout).await;
        let is_fenced = response.is_ok_and(|cluster| {
            cluster.error_code.is_none()
                && cluster.cluster_id.as_str() == self.node_context.cluster_id.as_str()
                && cluster.brokers.iter().all(|broker| broker.broker_id != local)
        });
        if is_fenced { PeerView::FencedAt(offset) } else { PeerView::Inconclusive }
    }

    async fn refuse_clients_until(&self, offset: Offset) {
        tracing::error!(
            "this broker is fenced and cannot reach the active controller; sending its clients to \
             other brokers"
        );
        self.writer.set_fenced_at(offset);

        // Repeated, because librdkafka asks the same broker for metadata while it is connected.
        while self.node_context.is_cut_off() {
            self.listeners.disconnect_clients();
            if !self.sleep_one_tick().await {
                return;
            }
        }

        self.writer.set_fenced_at(Offset::NONE);
        tracing::info!("metadata arrives again; this broker serves clients");
    }
}
