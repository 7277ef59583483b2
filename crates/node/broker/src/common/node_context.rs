//! State that every component of a node may read: environment, identity, configuration, metadata
//! image and shutdown signal.
//!
//! [`NodeContext`] is read-only. Updates go through [`NodeContextWriter`], which only the publisher (image and
//! configuration), the lifecycle (registration) and the node (shutdown) hold.

mod peer_network;

use self::peer_network::PeerNetwork;
use crate::common::expiry::{AppendClock, Expiry, PeerClock, PeerReports};
use crate::common::topic_metrics::Traffic;
use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use keld_config::{BrokerLayers, ConnectionProtection, NodeConfig};
use keld_definitions::writer::{CurrentGroups, Login, OwnerGone};
use keld_env::{Address, Env, Monotonic};
use keld_metadata::ClusterImage;
use keld_record::TimestampType;
use keld_transport::tls::InvalidSecurityConfig;
use keld_transport::{NodeIdentity, Peer};
use keld_types::{BrokerEpoch, BrokerId, ClusterId, Offset, Principal, Uuid};
use keld_wire::{ApiKey, VersionRange};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The placeholder broker epoch of a process that has not registered with the controller yet.
const UNREGISTERED: i64 = -1;

/// The state that all components of a node can read, such as its configuration and the current
/// cluster metadata.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) env: Env,
    /// The I/O environment for connections to other brokers, with their TLS and SASL settings.
    pub(crate) to_brokers: Env,
    /// The I/O environment for connections to controllers, with their TLS and SASL settings.
    pub(crate) to_controllers: Env,
    /// The networks of `to_brokers` and `to_controllers`.
    pub(crate) peers: PeerEnvironments,
    pub(crate) cluster_id: ClusterId,
    /// A random id for this run of the process. It changes on every restart.
    pub(crate) incarnation_id: Uuid,
    /// The monotonic time at which this node began to start.
    pub(crate) opened_at: Monotonic,
    /// Per-topic request counters and error counters, derived from responses. Used only for
    /// metrics.
    pub(crate) traffic: Traffic,
    pub(crate) credential_stores: super::credential_stores::CredentialStores,
    pub(crate) owners: super::owners::Owners,
    /// Set soon after the start of a broker with an authorizer.
    pub(crate) pipe_guard: std::sync::OnceLock<Box<dyn super::pipe_guard::PipeGuard>>,
    pub(crate) retention_holds: super::retention_holds::RetentionHolds,
    /// Set if the broker has an object store.
    pub(crate) remote_segments: std::sync::OnceLock<Box<dyn RemoteSegments>>,
    pub(crate) dead_letter_fences: super::dead_letter_fences::DeadLetterFences,
    /// The brokers that this one cannot reach, for health checks.
    pub(crate) unreachable_brokers: ArcSwap<Vec<BrokerId>>,
    /// The object topics whose local leaders have yet to read their rounds, for the heartbeats.
    pub(crate) recovering_object_topics: parking_lot::Mutex<BTreeSet<keld_types::TopicId>>,
    /// Set if pipes run alongside the node.
    pub(crate) pipe_worker: std::sync::OnceLock<Box<dyn PipeWorkerHandle>>,
    /// Set if a partition balancer runs alongside the node.
    pub(crate) balancer: std::sync::OnceLock<Box<dyn BalancerHandle>>,
    /// The size of the system's memory, once it has been read. `None` if it is unknown.
    pub(super) memory_bytes: std::sync::OnceLock<Option<u64>>,
    config: ArcSwap<NodeConfig>,
    layers: ArcSwap<BrokerLayers>,
    /// The snapshot of the cluster metadata that request handlers see.
    image: ArcSwap<ClusterImage>,
    /// See [`Self::may_have_views`].
    may_have_views: AtomicBool,
    /// The metadata log offset of the last metadata image that all of the node's components have
    /// applied.
    published: watch::Sender<Offset>,
    /// The broker epoch that the controller assigned at registration, or -1 before that.
    broker_epoch: AtomicI64,
    /// See [`Self::image_as_of_ms`].
    image_as_of_ms: AtomicI64,
    /// Written only by the survey of the other brokers, through [`Self::set_peer_reports`].
    pub(crate) peer_reports: ArcSwap<PeerReports>,
    /// The clock that stamped the latest metadata change, unless this node is the active controller.
    controller_clock: ArcSwapOption<PeerClock>,
    append_clock: AppendClock,
    /// A metadata offset at which another broker has seen this one fenced, or -1.
    fenced_at_offset: AtomicI64,
    stopping: CancellationToken,
    certificates: keld_transport::tls::CertificateMonitor,
}

/// The partition balancer that runs alongside a node. It is a service, which nodes do not link.
pub trait BalancerHandle: std::fmt::Debug + Send + Sync {
    /// The response to a `DescribeBalancer` request. It must not block.
    fn status_json(&self, is_watched: bool) -> Option<Box<serde_json::value::RawValue>>;
}

/// The worker that runs pipes alongside a node. It is a service too.
pub trait PipeWorkerHandle: std::fmt::Debug + Send + Sync {
    /// The response to a `DrillPipes` request.
    fn drill(&self, source: String) -> keld_env::BoxFuture<keld_node_requests::DrilledPipes>;
}

/// The broker's knowledge of the segments in the object store.
pub(crate) trait RemoteSegments: std::fmt::Debug + Send + Sync {
    /// Whether `partition` has uploaded segments, or that is not known yet.
    fn may_exist(&self, partition: keld_types::TopicIdPartition) -> bool;
}

impl NodeContext {
    /// Returns the node's current configuration, including dynamic configs.
    pub(crate) fn config(&self) -> Arc<NodeConfig> {
        self.config.load_full()
    }

    /// The node's configuration with its static and dynamic layers kept separate.
    pub(crate) fn layers(&self) -> Arc<BrokerLayers> {
        self.layers.load_full()
    }

    /// Returns the snapshot of the cluster metadata that request handlers currently see.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        self.image.load_full()
    }

    /// The current metadata image, as a guard that is cheaper than cloning the `Arc`. Do not hold
    /// it for long.
    pub(crate) fn image_now(&self) -> Guard<Arc<ClusterImage>> {
        self.image.load()
    }

    /// Whether the image has topics of SQL views. Without them, a Produce request needs no lookup.
    #[inline]
    pub(crate) fn may_have_views(&self) -> bool {
        self.may_have_views.load(Ordering::Relaxed)
    }

    /// The time, in Unix milliseconds, up to which the image is known to have all committed
    /// metadata. `i64::MAX` on the active controller.
    pub(crate) fn image_as_of_ms(&self) -> i64 {
        self.image_as_of_ms.load(Ordering::Acquire)
    }

    /// The time since this node began to start.
    pub(crate) fn uptime(&self) -> std::time::Duration {
        self.env.clock.monotonic().saturating_sub(self.opened_at)
    }

    /// The time and the limits by which data may expire now.
    pub(crate) fn expiry(&self) -> Expiry {
        let now = self.env.clock.monotonic();
        Expiry {
            local: self.config.load().node_id,
            // Read first, so that the image is at least this current.
            image_as_of_ms: self.image_as_of_ms(),
            image: self.image(),
            reports: self.peer_reports.load_full(),
            controller_clock: self.controller_clock.load().as_deref().copied(),
            own_ms: self.env.clock.wall_ms(),
            now,
            uptime: now.saturating_sub(self.opened_at),
        }
    }

    /// Looks up the pipes and views for which retention waits. Call it before deleting.
    pub(crate) async fn survey_readers(&self) {
        let image = self.image();
        self.stopping
            .run_until_cancelled(self.retention_holds.survey(&image, &*self.env.clock))
            .await;
    }

    /// The offset from which pipes and views need `partition`, if any consumes it.
    pub(crate) fn retention_hold(
        &self,
        partition: &keld_types::TopicPartition,
    ) -> Option<super::retention_holds::Hold> {
        self.retention_holds.hold(&self.image.load(), partition, self.env.clock.monotonic())
    }

    /// The wall-clock time for a timestamp from which data ages. It is the local time, unless the other
    /// brokers disagree.
    pub(crate) fn stamp_ms(&self) -> i64 {
        let own_ms = self.env.clock.wall_ms();
        let median_ms = self.peer_reports.load().stamp_ms(own_ms, self.env.clock.monotonic());
        median_ms.unwrap_or_else(|| self.append_time_ms(own_ms, TimestampType::LogAppendTime))
    }

    /// The time by which a leader stamps and validates records while its wall clock shows `own_ms`.
    pub(crate) fn append_time_ms(&self, own_ms: i64, kind: TimestampType) -> i64 {
        self.append_clock.time_ms(own_ms, kind, &*self.env.clock)
    }

    pub(crate) fn set_peer_reports(&self, reports: PeerReports) {
        self.peer_reports.store(Arc::new(reports));
        self.update_append_clock();
    }

    fn update_append_clock(&self) {
        self.append_clock.update(|| self.expiry().reference_clock());
    }

    /// Returns a receiver for the metadata log offset of each metadata image, sent once all of the
    /// node's components have applied that image.
    pub(crate) fn watch_published(&self) -> watch::Receiver<Offset> {
        self.published.subscribe()
    }

    /// The broker epoch of this process, if it has registered. The epoch in the cluster metadata is
    /// no substitute, because it may belong to another process with the same broker id.
    pub(crate) fn registered_epoch(&self) -> Option<BrokerEpoch> {
        let epoch = self.broker_epoch.load(Ordering::Acquire);
        (epoch != UNREGISTERED).then(|| BrokerEpoch::new(epoch))
    }

    /// The broker epoch of this process, or -1 before registration. If another process registers
    /// with the same broker id, this one keeps its stale epoch, because it must not fetch without
    /// an epoch (KIP-903).
    pub(crate) fn broker_epoch(&self) -> BrokerEpoch {
        BrokerEpoch::new(self.broker_epoch.load(Ordering::Acquire))
    }

    /// The certificates and revocation lists that the node uses. Blocks while it reads their files.
    pub(crate) fn certificates(&self) -> BTreeSet<keld_security::certificate_expiry::StoreEntry> {
        self.certificates.entries(&*self.env.disk, &self.config())
    }

    /// Whether the cluster has fenced this broker in metadata that has not arrived here.
    pub(crate) fn is_cut_off(&self) -> bool {
        let offset = self.fenced_at_offset.load(Ordering::Relaxed);
        offset >= 0 && self.image.load().provenance.offset.get() < offset
    }

    /// Creates a client for broker `id`, which rejects any other node at `address`. `purpose`
    /// becomes part of the client ID.
    pub(crate) fn broker_peer(&self, id: BrokerId, address: Address, purpose: &str) -> Peer {
        let client_id = format!("broker-{}-{purpose}", self.config().node_id);
        let expected = NodeIdentity::new(id, self.cluster_id.as_str());
        Peer::expecting(&self.to_brokers, &client_id, address, Some(expected))
    }

    /// `broker.session.timeout.ms`.
    pub(crate) fn session_timeout(&self) -> std::time::Duration {
        let session_ms = self.config().replication.broker_session_timeout_ms;
        std::time::Duration::from_millis(u64::try_from(session_ms).unwrap_or(0).max(1))
    }

    /// Whether shutdown has begun.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled()
    }

    /// Completes when shutdown begins.
    pub(crate) async fn stopped(&self) {
        self.stopping.cancelled().await;
    }

    /// Sleeps for `duration`. Returns `false` at once if shutdown begins.
    pub(crate) async fn sleep_unless_stopped(&self, duration: std::time::Duration) -> bool {
        let clock = &self.env.clock;
        tokio::select! {
            biased;
            () = self.stopped() => false,
            () = clock.sleep_until(clock.monotonic() + duration) => true,
        }
    }

    /// Returns a new cancellation token that is cancelled when the node shuts down. The caller can
    /// cancel it earlier without stopping the node.
    pub(crate) fn stop_token(&self) -> CancellationToken {
        self.stopping.child_token()
    }

    /// Whether a listener belongs to the controller role.
    pub(crate) fn is_controller_listener(&self, name: &str) -> bool {
        let config = self.config.load();
        config.controller_listener_names.iter().any(|known| known.as_str() == name)
    }

    /// The versions of an API that this node serves.
    pub(crate) fn versions_of(&self, key: ApiKey) -> VersionRange {
        let mut range = key.versions();
        if key.latest_version_unstable() && !self.config.load().limits.unstable_api_versions_enable
        {
            range.max -= 1;
        }
        range
    }

    /// The groups that a pipe or view of `owner` has now, or why it must not run.
    pub(crate) fn current_owner(
        &self,
        owner: &Principal,
        login: &Login,
    ) -> Result<CurrentGroups, OwnerGone> {
        self.owners.check(&self.image(), owner, login)?;
        Ok(self.owners.groups((owner, login), &self.config(), self.env.clock.wall_ms()))
    }
}

/// The I/O environments, with TLS and SASL settings, for connections to other brokers and to
/// controllers.
#[derive(Debug)]
pub(crate) struct PeerEnvironments {
    pub(crate) to_brokers: Arc<PeerNetwork>,
    pub(crate) to_controllers: Arc<PeerNetwork>,
}

impl PeerEnvironments {
    /// Sets up TLS and SASL for connections to other nodes. Blocks while it reads certificates and
    /// keys.
    pub(crate) fn new(env: &Env, config: &NodeConfig) -> Result<Self, InvalidSecurityConfig> {
        let to = |whom: &str, options| {
            PeerNetwork::new(env, options)
                .map_err(|error| InvalidSecurityConfig(format!("connections to {whom}: {error}")))
        };
        let protection = &config.protection;
        Ok(Self {
            to_brokers: if config.roles.broker {
                to("brokers", &protection.to_brokers)?
            } else {
                // A controller-only node sends no requests to brokers.
                PeerNetwork::new(env, &ConnectionProtection::default())?
            },
            to_controllers: to("controllers", &config.protection.to_controllers)?,
        })
    }

    /// Applies changed TLS and SASL settings to new connections. Invalid ones are logged.
    pub(crate) fn configure(&self, config: &NodeConfig) {
        let protection = &config.protection;
        let to_brokers = config.roles.broker.then_some((&self.to_brokers, &protection.to_brokers));
        let to_controllers = (&self.to_controllers, &protection.to_controllers);
        for (network, options) in to_brokers.into_iter().chain([to_controllers]) {
            if let Err(error) = network.configure(options) {
                tracing::error!(
                    %error,
                    "cannot apply the security settings for connections to other nodes; the \
                     previous settings stay in effect"
                );
            }
        }
    }
}

/// Write access to [`NodeContext`].
#[derive(Clone, Debug)]
pub(crate) struct NodeContextWriter(Arc<NodeContext>);

impl NodeContextWriter {
    /// Creates the state of a starting node.
    pub(crate) fn new(
        env: Env,
        others: PeerEnvironments,
        cluster_id: ClusterId,
        config: Arc<NodeConfig>,
        layers: BrokerLayers,
    ) -> Self {
        Self(Arc::new(NodeContext {
            incarnation_id: env.random.uuid(),
            opened_at: env.clock.monotonic(),
            env,
            to_brokers: others.to_brokers.env(),
            to_controllers: others.to_controllers.env(),
            peers: others,
            cluster_id,
            traffic: Traffic::default(),
            credential_stores: Default::default(),
            owners: super::owners::Owners::default(),
            pipe_guard: std::sync::OnceLock::new(),
            retention_holds: super::retention_holds::RetentionHolds::default(),
            recovering_object_topics: parking_lot::Mutex::default(),
            dead_letter_fences: super::dead_letter_fences::DeadLetterFences::default(),
            remote_segments: std::sync::OnceLock::new(),
            pipe_worker: std::sync::OnceLock::new(),
            balancer: std::sync::OnceLock::new(),
            unreachable_brokers: ArcSwap::default(),
            memory_bytes: std::sync::OnceLock::new(),
            config: ArcSwap::new(config),
            layers: ArcSwap::from_pointee(layers),
            image: ArcSwap::from_pointee(ClusterImage::empty()),
            may_have_views: AtomicBool::new(false),
            published: watch::Sender::new(Offset::NONE),
            broker_epoch: AtomicI64::new(UNREGISTERED),
            image_as_of_ms: AtomicI64::new(i64::MIN),
            peer_reports: ArcSwap::default(),
            controller_clock: ArcSwapOption::empty(),
            append_clock: AppendClock::new(),
            fenced_at_offset: AtomicI64::new(-1),
            stopping: CancellationToken::new(),
            certificates: keld_transport::tls::CertificateMonitor::default(),
        }))
    }

    /// Returns a read-only handle to the node's shared state.
    pub(crate) fn node_context(&self) -> Arc<NodeContext> {
        Arc::clone(&self.0)
    }

    /// Makes `image` the snapshot of the cluster metadata that request handlers see from now on.
    pub(crate) fn set_image(&self, image: &ClusterImage) {
        self.0.may_have_views.store(super::view_topics::exist(image), Ordering::Relaxed);
        self.0.image.store(Arc::new(image.clone()));
    }

    /// Records how current the image is, once `publication` is applied.
    pub(crate) fn note_image_age(&self, publication: &keld_quorum::Publication) {
        let clock = &self.0.env.clock;
        let as_of_ms = match publication.complete_as_of {
            _ if publication.is_active_controller => i64::MAX,
            Some(as_of) => {
                let age_ms = clock.monotonic().saturating_sub(as_of).as_millis();
                clock.wall_ms().saturating_sub(i64::try_from(age_ms).unwrap_or(i64::MAX))
            }
            None => i64::MIN,
        };
        self.0.image_as_of_ms.store(as_of_ms, Ordering::Release);

        if publication.is_active_controller {
            self.0.controller_clock.store(None);
        } else if let Some(latest) = publication.deltas.last() {
            let stamped = PeerClock::new(latest.after.provenance.timestamp_ms, clock.monotonic());
            self.0.controller_clock.store(Some(Arc::new(stamped)));
        }
        self.0.update_append_clock();
    }

    /// Announces that all of the node's components have applied the current metadata image.
    pub(crate) fn published(&self) {
        let offset = self.0.image.load().provenance.offset;
        self.0.published.send_replace(offset);
    }

    /// Replaces the node's current configuration, in both its layered and its parsed form.
    pub(crate) fn set_config(&self, layers: BrokerLayers, config: NodeConfig) {
        self.0.layers.store(Arc::new(layers));
        self.0.config.store(Arc::new(config));
    }

    /// Stores the broker epoch that the controller assigned when this process registered.
    pub(crate) fn registered(&self, epoch: BrokerEpoch) {
        self.0.broker_epoch.store(epoch.get(), Ordering::Release);
    }

    /// Sets the offset that [`NodeContext::is_cut_off`] waits for, or clears it with -1.
    pub(crate) fn set_fenced_at(&self, offset: Offset) {
        self.0.fenced_at_offset.store(offset.get(), Ordering::Relaxed);
    }

    /// Signals background tasks to stop.
    pub(crate) fn stop(&self) {
        self.0.stopping.cancel();
    }
}
