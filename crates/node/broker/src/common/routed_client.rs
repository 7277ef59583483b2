//! A client for requests between coordinators and partition leaders, which goes through a third
//! broker while the direct link is cut (`docs/design/network-faults.md`).
//!
//! A route changes only after a probe has reached the receiver through the relay, so a broker that is
//! dead, paused or unaware of relays is always called directly. The tagged field is:
//!
//! ```text
//! request   the receiver's node ID i32
//! response  empty; the receiver adds it to the response to a probe
//! ```

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use bytes::{Buf as _, Bytes};
use keld_transport::api_versions_request;
use keld_types::{BrokerId, ErrorCode};
use keld_wire::messages as wire;
use keld_wire::{Rpc, TaggedFields};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const TAG: u32 = 10_010;
/// The number of probe timeouts in `broker.session.timeout.ms`.
const PROBES_PER_SESSION: u32 = 4;
/// The shortest probe timeout. It matters only for very short session timeouts.
const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(250);

/// A request that a third broker may pass on. Its API must need `CLUSTER_ACTION`, and a broker that
/// ignores the tagged field must reject it as addressed to another leader.
pub(crate) trait Relayable: Rpc<Response: Send> + Send + 'static {
    fn tags(&self) -> &TaggedFields;

    fn tags_mut(&mut self) -> &mut TaggedFields;

    /// The broker for which the request is meant, if it was sent to a relay.
    fn receiver(&self) -> Option<BrokerId> {
        let mut field: &[u8] = self.tags().get(TAG)?;
        field.try_get_i32().ok().map(BrokerId::new)
    }

    fn set_receiver(&mut self, id: BrokerId) {
        self.tags_mut().insert(TAG, Bytes::copy_from_slice(&id.get().to_be_bytes()));
    }
}

macro_rules! relayable {
    ($($request:ident),*) => {$(
        impl Relayable for wire::$request {
            fn tags(&self) -> &TaggedFields {
                &self.unknown_tagged_fields
            }

            fn tags_mut(&mut self) -> &mut TaggedFields {
                &mut self.unknown_tagged_fields
            }
        }
    )*};
}

relayable!(
    AddPartitionsToTxnRequest,
    WriteTxnMarkersRequest,
    InitializeShareGroupStateRequest,
    ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest,
    WriteShareGroupStateRequest,
    DeleteShareGroupStateRequest
);

/// The receiver's response if `request` is a probe, which is a relayed request without markers.
pub(crate) fn answer_probe(
    request: &wire::WriteTxnMarkersRequest,
) -> Option<wire::WriteTxnMarkersResponse> {
    (request.markers.is_empty() && request.receiver().is_some()).then(|| {
        let mut response = wire::WriteTxnMarkersResponse::default();
        response.unknown_tagged_fields.insert(TAG, Bytes::new());
        response
    })
}

#[derive(Debug)]
pub(crate) struct RoutedClient {
    node_context: Arc<NodeContext>,
    direct: BrokerClient,
    /// Relayed requests and probes have their own connections, so that they delay no others.
    relayed: BrokerClient,
    probes: BrokerClient,
    /// The brokers that are being probed, each with its relay if it needs one.
    routes: watch::Sender<BTreeMap<BrokerId, Option<BrokerId>>>,
}

impl RoutedClient {
    pub(crate) fn new(
        node_context: &Arc<NodeContext>,
        purpose: &'static str,
        connections: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            node_context: Arc::clone(node_context),
            direct: BrokerClient::new(Arc::clone(node_context), purpose, connections),
            relayed: BrokerClient::new(Arc::clone(node_context), purpose, connections),
            probes: BrokerClient::new(Arc::clone(node_context), "probe", 1),
            routes: watch::Sender::new(BTreeMap::new()),
        })
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.direct.timeout()
    }

    /// Like [`BrokerClient::call`]. It also fails when the route changes, and the caller's retry then
    /// takes the new one.
    pub(crate) async fn call<R: Relayable>(
        self: &Arc<Self>,
        id: BrokerId,
        mut request: R,
    ) -> Result<R::Response, ErrorCode> {
        let relay = self.relay_of(id);
        let client = if relay.is_some() {
            request.set_receiver(id);
            &self.relayed
        } else {
            &self.direct
        };

        let response = tokio::select! {
            biased;
            response = client.call(relay.unwrap_or(id), request) => response,
            () = self.rerouted(id, relay) => return Err(ErrorCode::NETWORK_EXCEPTION),
        };
        if response.is_err() {
            self.start_probing(id);
        }
        response
    }

    fn relay_of(&self, id: BrokerId) -> Option<BrokerId> {
        self.routes.borrow().get(&id).copied().flatten()
    }

    /// Runs beside a request, and completes when the route to `id` is no longer through `relay`.
    async fn rerouted(self: &Arc<Self>, id: BrokerId, relay: Option<BrokerId>) {
        let clock = &self.node_context.env.clock;
        let mut routes = self.routes.subscribe();
        while self.relay_of(id) == relay {
            tokio::select! {
                biased;
                _ = routes.changed() => {}
                () = clock.sleep_until(clock.monotonic() + self.probe_timeout()) => {
                    self.start_probing(id);
                }
            }
        }
    }

    fn start_probing(self: &Arc<Self>, id: BrokerId) {
        let mut is_new = false;
        self.routes.send_if_modified(|routes| {
            is_new = !routes.contains_key(&id);
            routes.entry(id).or_default();
            false
        });
        if is_new {
            let task = Arc::clone(self).maintain_route(id);
            self.node_context.env.spawn.spawn("route to a broker", Box::pin(task));
        }
    }

    /// Probes `id` for as long as it needs a relay.
    async fn maintain_route(self: Arc<Self>, id: BrokerId) {
        loop {
            let relay = self.find_relay(id).await;
            if relay != self.relay_of(id) {
                self.set_route(id, relay);
            }

            // This also limits the probes that failing requests start.
            let is_running = self.node_context.sleep_unless_stopped(self.probe_timeout()).await;
            if relay.is_none() || !is_running {
                break;
            }
        }
        self.routes.send_if_modified(|routes| routes.remove(&id).flatten().is_some());
    }

    fn set_route(&self, broker: BrokerId, relay: Option<BrokerId>) {
        let previous = self.relay_of(broker);
        self.routes.send_modify(|routes| {
            routes.insert(broker, relay);
        });

        // An unanswered request would block its connection when that route is used again.
        match previous {
            Some(previous) => self.relayed.disconnect(previous),
            None => self.direct.disconnect(broker),
        }
        if let Some(relay) = relay {
            tracing::warn!(%broker, %relay, "cannot reach a broker; relaying coordinator requests");
        } else {
            tracing::info!(%broker, "stopped relaying coordinator requests");
        }
    }

    /// A broker through which `id` responds, unless it responds directly.
    async fn find_relay(&self, id: BrokerId) -> Option<BrokerId> {
        let local = self.node_context.config().node_id;
        let timeout = self.probe_timeout();
        let is_live = |id| self.node_context.image().broker(id).is_some_and(|it| !it.fenced);
        if !is_live(id)
            || self.probes.call_within(id, api_versions_request(), timeout).await.is_ok()
        {
            return None;
        }

        let current = self.relay_of(id);
        let mut relays: Vec<BrokerId> = self.node_context.image().brokers.keys().copied().collect();
        relays.retain(|relay| *relay != local && *relay != id && is_live(*relay));
        relays.sort_by_key(|relay| Some(*relay) != current);

        for relay in relays {
            let mut probe = wire::WriteTxnMarkersRequest::default();
            probe.set_receiver(id);
            let response = self.probes.call_within(relay, probe, timeout).await;
            if !is_live(id) {
                break;
            }
            if response.is_ok_and(|it| it.unknown_tagged_fields.get(TAG).is_some()) {
                return Some(relay);
            }
        }
        // A probe can wait behind a slow request at the relay, and the direct link is no better.
        current.filter(|relay| is_live(*relay) && is_live(id))
    }

    fn probe_timeout(&self) -> Duration {
        (self.node_context.session_timeout() / PROBES_PER_SESSION).max(PROBE_TIMEOUT_MIN)
    }
}
