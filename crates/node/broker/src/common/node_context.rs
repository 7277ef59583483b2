//! State that every component of a node may read: environment, identity, configuration, metadata
//! image and shutdown signal.
//!
//! [`NodeContext`] is read-only. Updates go through [`NodeContextWriter`], which only the publisher (image and
//! configuration), the lifecycle (registration) and the node (shutdown) hold.

use crate::common::traffic::Traffic;
use arc_swap::{ArcSwap, Guard};
use keld_config::{BrokerLayers, NodeConfig};
use keld_env::{Env, Monotonic};
use keld_metadata::ClusterImage;
use keld_transport::protected;
use keld_transport::tls::InvalidSecurityConfig;
use keld_types::{BrokerEpoch, ClusterId, Offset, Uuid};
use keld_wire::{ApiKey, VersionRange};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The broker epoch before registration.
const UNREGISTERED: i64 = -1;

/// The node's shared read-only state.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) env: Env,
    /// The environment with the security settings for connections to brokers.
    pub(crate) to_brokers: Env,
    /// The environment with the security settings for connections to controllers.
    pub(crate) to_controllers: Env,
    pub(crate) cluster_id: ClusterId,
    /// Random, and new on each start of the process.
    pub(crate) incarnation_id: Uuid,
    /// When the node was opened.
    pub(crate) opened_at: Monotonic,
    /// Response counters. Used only for metrics.
    pub(crate) traffic: Traffic,
    config: ArcSwap<NodeConfig>,
    layers: ArcSwap<BrokerLayers>,
    /// The image that requests see.
    image: ArcSwap<ClusterImage>,
    /// The offset of the last image that all components have applied.
    published: watch::Sender<Offset>,
    /// Assigned by the controller at registration.
    broker_epoch: AtomicI64,
    stopping: CancellationToken,
}

impl NodeContext {
    /// The configuration now, dynamic options included.
    pub(crate) fn config(&self) -> Arc<NodeConfig> {
        self.config.load_full()
    }

    /// The configuration by source.
    pub(crate) fn layers(&self) -> Arc<BrokerLayers> {
        self.layers.load_full()
    }

    /// The cluster's state, as requests see it.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        self.image.load_full()
    }

    /// A cheaper handle to the image. Do not hold it for long.
    pub(crate) fn image_now(&self) -> Guard<Arc<ClusterImage>> {
        self.image.load()
    }

    /// Reports the offset of each image once all components have applied it.
    pub(crate) fn watch_published(&self) -> watch::Receiver<Offset> {
        self.published.subscribe()
    }

    /// The epoch of this process, if it has registered. The metadata may show another process with
    /// the same broker id, so it cannot be used for this.
    pub(crate) fn registered_epoch(&self) -> Option<BrokerEpoch> {
        let epoch = self.broker_epoch.load(Ordering::Acquire);
        (epoch != UNREGISTERED).then(|| BrokerEpoch::new(epoch))
    }

    /// The epoch of this process, or -1 before registration. A replaced process keeps its stale
    /// epoch and must not fetch without one (KIP-903).
    pub(crate) fn broker_epoch(&self) -> BrokerEpoch {
        BrokerEpoch::new(self.broker_epoch.load(Ordering::Acquire))
    }

    /// Whether shutdown has begun.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled()
    }

    /// Completes when shutdown begins.
    pub(crate) async fn stopped(&self) {
        self.stopping.cancelled().await;
    }

    /// A child token that is cancelled on shutdown and can also be cancelled earlier.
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
}

/// The environments for connections to other nodes.
#[derive(Debug)]
pub(crate) struct PeerEnvironments {
    to_brokers: Env,
    to_controllers: Env,
}

impl PeerEnvironments {
    /// Reads certificates and keys; blocks.
    pub(crate) fn new(env: &Env, config: &NodeConfig) -> Result<Self, InvalidSecurityConfig> {
        let to = |whom: &str, options| {
            protected(env, options)
                .map_err(|error| InvalidSecurityConfig(format!("connections to {whom}: {error}")))
        };
        let protection = &config.protection;
        Ok(Self {
            to_brokers: if config.roles.broker {
                to("brokers", &protection.to_brokers)?
            } else {
                // A controller-only node sends no requests to brokers.
                env.clone()
            },
            to_controllers: to("controllers", &config.protection.to_controllers)?,
        })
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
            to_brokers: others.to_brokers,
            to_controllers: others.to_controllers,
            cluster_id,
            traffic: Traffic::default(),
            config: ArcSwap::new(config),
            layers: ArcSwap::from_pointee(layers),
            image: ArcSwap::from_pointee(ClusterImage::empty()),
            published: watch::Sender::new(Offset::NONE),
            broker_epoch: AtomicI64::new(UNREGISTERED),
            stopping: CancellationToken::new(),
        }))
    }

    /// The read-only handle.
    pub(crate) fn node_context(&self) -> Arc<NodeContext> {
        Arc::clone(&self.0)
    }

    /// Requests see this image from now on.
    pub(crate) fn set_image(&self, image: &ClusterImage) {
        self.0.image.store(Arc::new(image.clone()));
    }

    /// Announces that all components have applied the current image.
    pub(crate) fn published(&self) {
        let offset = self.0.image.load().provenance.offset;
        self.0.published.send_replace(offset);
    }

    /// Replaces the configuration.
    pub(crate) fn set_config(&self, layers: BrokerLayers, config: NodeConfig) {
        self.0.layers.store(Arc::new(layers));
        self.0.config.store(Arc::new(config));
    }

    /// Stores the epoch that the controller assigned.
    pub(crate) fn registered(&self, epoch: BrokerEpoch) {
        self.0.broker_epoch.store(epoch.get(), Ordering::Release);
    }

    /// Signals background tasks to stop.
    pub(crate) fn stop(&self) {
        self.0.stopping.cancel();
    }
}
