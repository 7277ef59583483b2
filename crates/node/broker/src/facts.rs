//! What every part of a node may read: where it runs, who it is, how it is configured, what it knows
//! of the cluster, and whether it stops.
//!
//! Nobody can act through [`Facts`]. What changes is written through [`FactsWriter`], which only those
//! have who find it out: the publisher (image and configuration), the lifecycle (registration), and
//! the node itself (stop).

use crate::traffic::Traffic;
use arc_swap::{ArcSwap, Guard};
use keld_config::{BrokerLayers, NodeConfig};
use keld_env::{Env, Monotonic};
use keld_metadata::ClusterImage;
use keld_transport::protected;
use keld_transport::tls::InvalidProtection;
use keld_types::{BrokerEpoch, ClusterId, Offset, Uuid};
use keld_wire::{ApiKey, VersionRange};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The epoch of a process that no controller has registered.
const UNREGISTERED: i64 = -1;

/// See the module.
#[derive(Debug)]
pub(crate) struct Facts {
    pub(crate) env: Env,
    /// The same, with connections as brokers want them.
    pub(crate) to_brokers: Env,
    /// The same, with connections as controllers want them.
    pub(crate) to_controllers: Env,
    pub(crate) cluster_id: ClusterId,
    /// Drawn by this start of the process.
    pub(crate) incarnation_id: Uuid,
    /// When the node was opened.
    pub(crate) opened_at: Monotonic,
    /// What answers told, for metrics only: nothing is decided by it.
    pub(crate) traffic: Traffic,
    config: ArcSwap<NodeConfig>,
    layers: ArcSwap<BrokerLayers>,
    /// The image that requests see.
    image: ArcSwap<ClusterImage>,
    /// Its offset, once all of the node is as it says.
    published: watch::Sender<Offset>,
    /// What the controller gave this process.
    broker_epoch: AtomicI64,
    stopping: CancellationToken,
}

impl Facts {
    /// The configuration now, dynamic options included.
    pub(crate) fn config(&self) -> Arc<NodeConfig> {
        self.config.load_full()
    }

    /// Where the options come from.
    pub(crate) fn layers(&self) -> Arc<BrokerLayers> {
        self.layers.load_full()
    }

    /// The cluster's state, as requests see it.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        self.image.load_full()
    }

    /// The same for a short look, at less cost: not to be kept.
    pub(crate) fn image_now(&self) -> Guard<Arc<ClusterImage>> {
        self.image.load()
    }

    /// Tells of each image, once all of the node is as it says.
    pub(crate) fn watch_published(&self) -> watch::Receiver<Offset> {
        self.published.subscribe()
    }

    /// The epoch that the controller gave this process, if it has registered. What the metadata says
    /// of another process in its place is not this broker.
    pub(crate) fn registered_epoch(&self) -> Option<BrokerEpoch> {
        let epoch = self.broker_epoch.load(Ordering::Acquire);
        (epoch != UNREGISTERED).then(|| BrokerEpoch::new(epoch))
    }

    /// The same, −1 before the registration: a process that was replaced must not fetch as if it were
    /// of no epoch (KIP-903).
    pub(crate) fn broker_epoch(&self) -> BrokerEpoch {
        BrokerEpoch::new(self.broker_epoch.load(Ordering::Acquire))
    }

    /// Whether background tasks are to end.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled()
    }

    /// Completes when background tasks are to end.
    pub(crate) async fn stopped(&self) {
        self.stopping.cancelled().await;
    }

    /// A token that is cancelled with the stop, and may be cancelled before.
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

/// How other nodes are reached.
#[derive(Debug)]
pub(crate) struct Others {
    to_brokers: Env,
    to_controllers: Env,
}

impl Others {
    /// Reads certificates and keys; blocks.
    pub(crate) fn new(env: &Env, config: &NodeConfig) -> Result<Self, InvalidProtection> {
        let to = |whom: &str, options| {
            protected(env, options)
                .map_err(|error| InvalidProtection(format!("connections to {whom}: {error}")))
        };
        let protection = &config.protection;
        Ok(Self {
            to_brokers: if config.roles.broker {
                to("brokers", &protection.to_brokers)?
            } else {
                // A node that is only a controller asks brokers for nothing.
                env.clone()
            },
            to_controllers: to("controllers", &config.protection.to_controllers)?,
        })
    }
}

/// Writes what changes of the facts.
#[derive(Clone, Debug)]
pub(crate) struct FactsWriter(Arc<Facts>);

impl FactsWriter {
    /// The facts of a node that opens its data now.
    pub(crate) fn new(
        env: Env,
        others: Others,
        cluster_id: ClusterId,
        config: Arc<NodeConfig>,
        layers: BrokerLayers,
    ) -> Self {
        Self(Arc::new(Facts {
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

    /// For those who read.
    pub(crate) fn facts(&self) -> Arc<Facts> {
        Arc::clone(&self.0)
    }

    /// Requests see this image from now on.
    pub(crate) fn set_image(&self, image: &ClusterImage) {
        self.0.image.store(Arc::new(image.clone()));
    }

    /// All of the node is as the image says.
    pub(crate) fn published(&self) {
        let offset = self.0.image.load().provenance.offset;
        self.0.published.send_replace(offset);
    }

    /// Other options hold from now on.
    pub(crate) fn set_config(&self, layers: BrokerLayers, config: NodeConfig) {
        self.0.layers.store(Arc::new(layers));
        self.0.config.store(Arc::new(config));
    }

    /// The controller registered this process.
    pub(crate) fn registered(&self, epoch: BrokerEpoch) {
        self.0.broker_epoch.store(epoch.get(), Ordering::Release);
    }

    /// Background tasks are to end.
    pub(crate) fn stop(&self) {
        self.0.stopping.cancel();
    }
}
