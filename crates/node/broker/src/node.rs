//! A running node: its startup and shutdown.

pub(crate) mod maintenance;
mod metadata_publisher;
mod observability_hooks;
mod undelete;
mod wiring;
mod write_timeout;

use crate::catalog_service::Catalog;
use crate::common::fatal_error::Failure;
use crate::common::node_context::{NodeContext, NodeContextWriter, PeerEnvironments};
use crate::common::pipe_guard::PipeGuard;
use crate::common::retention_holds::ReaderSource;
use crate::controller_client::replicate_internal_topics;
use crate::coordinators::coordinator_runtime::Groups;
use crate::coordinators::share_state::ShareStates;
use crate::coordinators::shares::Shares;
use crate::coordinators::transactions::Transactions;
use crate::data_plane::replicas::cleaner::Cleaner;
use crate::data_plane::replicas::directory_assignments::Assignments;
use crate::data_plane::replicas::directory_moves::DirectoryMoves;
use crate::data_plane::replicas::fetchers::Fetchers;
use crate::data_plane::replicas::logs::{LogDirectories, LogsError};
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::data_plane::replicas::task_runs::TaskRuns;
use crate::data_plane::replicas::throttles::Throttles;
use crate::data_plane::replicas::{peer_repair, peer_survey, reported_damage, scrubber};
use crate::data_plane::schema_validation_settings::{SchemaProvider, SchemaRules};
use crate::links::Links;
use crate::membership::lease::LeaseKeeper;
use crate::membership::lifecycle::Lifecycle;
use crate::membership::liveness::Liveness;
use crate::membership::rollout::Rollout;
use crate::network::listeners::Listeners;
use crate::observability::diagnostics::Diagnostics;
use crate::observability::metrics::Metrics;
use crate::request_handling::apis::cluster::Telemetry;
use crate::request_handling::dispatch::Dispatch;
use crate::security::audit::AuditLog;
use crate::security::authorizer::RequiredAcl;
use crate::security::http_access_provider::HttpBackend;
use crate::tiering::manager::TieringManager;
use crate::tiering::status::StatusSource;
use keld_config::{BrokerLayers, ConfigError, NodeConfig, Properties};
use keld_definitions::writer::{CurrentGroups, Login, OwnerGone};
use keld_env::{BoxFuture, Env};
use keld_metadata::{ClusterImage, LoadedDelta};
use keld_net::BoundListener;
use keld_object_store::ObjectStore;
use keld_quorum::{QuorumError, QuorumHandle};
use keld_security::acl::Action;
use keld_transport::tls::InvalidSecurityConfig;
use keld_types::{ClusterId, Principal};
use maintenance::Maintenance;
use metadata_publisher::Publisher;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use wiring::{Base, Components, Coordinators, DataPlane, Membership};

/// How long shutdown waits for in-flight requests.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// How long a node that leads the metadata quorum waits during shutdown for another node to take
/// over.
const HAND_OVER_MAX: Duration = Duration::from_millis(500);

/// The reason why a node could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node cannot start because its configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node cannot start because its log directories cannot be used.
    #[error(transparent)]
    Logs(#[from] LogsError),
    /// A listener could not be bound.
    #[error(transparent)]
    Listen(io::Error),
    /// The TLS or SASL configuration is invalid.
    #[error(transparent)]
    Protection(#[from] InvalidSecurityConfig),
    /// The node cannot start because the cluster metadata cannot be loaded from the metadata log.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// A component panicked during startup.
    #[error("the node failed to start: {0}")]
    Failed(&'static str),
}

/// A running Keld node: a broker, a controller or both. Its components hold references to each
/// other, but never to the node.
pub struct Node {
    pub(crate) node_context: Arc<NodeContext>,
    writer: NodeContextWriter,
    pub(crate) failure: Arc<Failure>,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) quorum: QuorumHandle,
    pub(crate) logs: Arc<LogDirectories>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) throttles: Arc<Throttles>,
    pub(crate) fetchers: Arc<Fetchers>,
    moves: Arc<DirectoryMoves>,
    schemas: Arc<SchemaRules>,
    cleaner: Arc<Cleaner>,
    task_runs: Arc<TaskRuns>,
    assignments: Arc<Assignments>,
    /// `None` if tiered storage is off.
    tiering: Option<Arc<TieringManager>>,
    #[cfg(test)]
    pub(crate) remote: Option<Arc<crate::tiering::shared_handles::RemoteStorage>>,
    pub(crate) tiering_status: Arc<StatusSource>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    share_states: Arc<ShareStates>,
    shares: Arc<Shares>,
    pub(crate) links: Arc<Links>,
    catalog: Option<Arc<Catalog>>,
    diagnostics: Arc<Diagnostics>,
    lifecycle: Arc<Lifecycle>,
    pub(crate) lease: Arc<LeaseKeeper>,
    liveness: Arc<Liveness>,
    pub(crate) maintenance: Arc<Maintenance>,
    publisher: Arc<Publisher>,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) dispatch: Arc<Dispatch>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("id", &self.config().node_id).finish_non_exhaustive()
    }
}

impl Node {
    /// Starts a node: opens the log directories, starts its broker and controller roles and binds
    /// the listeners. Client connections wait until the node has caught up with the metadata.
    pub fn start(properties: Properties, env: Env) -> BoxFuture<Result<Arc<Self>, StartError>> {
        // Boxed, or else the calling crate would compile the node's tasks, at its own optimization level.
        Box::pin(Self::open(properties, env, None))
    }

    /// Starts a node whose tiered storage uses `store` instead of `keld.remote.location`.
    #[cfg(test)]
    pub(crate) async fn start_with_store(
        properties: Properties,
        env: Env,
        store: Arc<dyn ObjectStore>,
    ) -> Result<Arc<Self>, StartError> {
        Self::open(properties, env, Some(store)).await
    }

    async fn open(
        properties: Properties,
        mut env: Env,
        store: Option<Arc<dyn ObjectStore>>,
    ) -> Result<Arc<Self>, StartError> {
        let layers = BrokerLayers::new(properties);
        let config = Arc::new(layers.node_config()?);
        let others = PeerEnvironments::new(&env, &config)?;
        let write_timeout = write_timeout::WriteTimeout::install(&config, &mut env);
        let (options, open_env) = (Arc::clone(&config), env.clone());
        let open = move || LogDirectories::open(&options, &open_env);
        let opened = env.block("open log directories", open).await;
        let logs = opened.ok_or(StartError::Failed("opening the log directories"))??;
        if let Some(write_timeout) = write_timeout {
            write_timeout.start(&logs);
        }
        let writer = NodeContextWriter::new(env, others, logs.cluster_id.clone(), config, layers);
        let node = Arc::new(Self::compose(writer, Arc::new(logs), store));
        let begun = async {
            let dispatch = Arc::clone(&node.dispatch);
            node.listeners.bind(dispatch).await.map_err(StartError::Listen)?;
            node.start_quorum().await.map_err(StartError::from)
        };
        if let Err(error) = begun.await {
            // A failed start must preserve the clean-shutdown markers.
            let this = Arc::clone(&node);
            node.node_context.env.block("close logs", move || this.close_logs()).await;
            return Err(error);
        }
        if node.node_context.registered_epoch().is_some() {
            node.moves.resume_after_start().await;
        }
        node.rollout().fence_until_accepted(&node.lifecycle);
        node.serve();
        node.rollout().start_auto_join();
        Ok(node)
    }

    /// Builds a node by creating its components in dependency order.
    fn compose(
        writer: NodeContextWriter,
        logs: Arc<LogDirectories>,
        store: Option<Arc<dyn ObjectStore>>,
    ) -> Self {
        let base = Base::new(writer, store);
        let data_plane = DataPlane::new(&base, logs);
        let coordinators = Coordinators::new(&base, &data_plane);
        let membership = Membership::new(&base, &data_plane);
        let components = Components { base, data_plane, coordinators, membership };

        let maintenance = components.maintenance();
        let diagnostics = components.diagnostics();
        let publisher = components.publisher();
        let telemetry = Arc::new(Telemetry::default());
        let dispatch = components.dispatch(components.apis(&diagnostics, &telemetry));

        let Components { base, data_plane, coordinators, membership } = components;
        Self {
            node_context: base.node_context,
            writer: base.writer,
            failure: base.failure,
            listeners: base.listeners,
            quorum: base.quorum,
            lease: base.lease,
            metrics: base.metrics,
            logs: data_plane.logs,
            partitions: data_plane.partitions,
            throttles: data_plane.throttles,
            fetchers: data_plane.fetchers,
            moves: data_plane.moves,
            schemas: data_plane.schemas,
            cleaner: data_plane.cleaner,
            task_runs: data_plane.task_runs,
            assignments: data_plane.assignments,
            #[cfg(test)]
            remote: base.remote,
            tiering: data_plane.tiering,
            tiering_status: data_plane.tiering_status,
            groups: coordinators.groups,
            transactions: coordinators.transactions,
            share_states: coordinators.share_states,
            shares: coordinators.shares,
            links: coordinators.links,
            catalog: coordinators.catalog,
            lifecycle: membership.lifecycle,
            liveness: membership.liveness,
            maintenance,
            diagnostics,
            publisher,
            telemetry,
            dispatch,
        }
    }

    /// Loads the cluster metadata, applies it to the node and starts the metadata quorum. If this
    /// node is the only voter, it is registered and leads its partitions when this returns. Any
    /// other node joins its quorum later.
    async fn start_quorum(&self) -> Result<(), QuorumError> {
        let node_context = &self.node_context;
        let directory = self.logs.metadata_directory().ok_or(QuorumError::Stopped)?;
        let layers = (*node_context.layers()).clone();
        let env = &node_context.to_controllers;
        let opening = self.quorum.open(env, node_context.config(), layers, Arc::clone(directory));
        let opened = opening.await?;
        let (image, is_alone) = (opened.image().clone(), opened.is_alone());
        self.publisher.publish(&LoadedDelta::from_empty(&image)).await;
        let publisher = Arc::clone(&self.publisher).run(opened.run());
        node_context.env.spawn.spawn("publisher", Box::pin(publisher));
        if is_alone {
            self.lifecycle.register_alone(&image).await?;
        }
        Ok(())
    }

    /// Starts accepting requests and spawns the background tasks.
    fn serve(&self) {
        self.listeners.accept_nodes();
        let (spawn, roles) = (&self.node_context.env.spawn, self.config().roles);
        let (listeners, mut state) = (Arc::clone(&self.listeners), self.lifecycle.watch());
        let authorizer = self.dispatch.authorizer.clone();
        let open = async move {
            // An error means that the lifecycle is gone, and the node with it.
            if state.wait_for(|state| state.has_caught_up()).await.is_ok() {
                authorizer.iter().for_each(|authorizer| authorizer.mark_caught_up());
                listeners.accept_clients();
            }
        };
        spawn.spawn("listeners", Box::pin(open));
        if roles.broker {
            spawn.spawn("lease", Box::pin(Arc::clone(&self.lease).run()));
            spawn.spawn("figures", Box::pin(Arc::clone(&self.diagnostics).run()));
            let controller = Arc::clone(&self.dispatch.controller);
            let replicate = replicate_internal_topics(Arc::clone(&self.node_context), controller);
            spawn.spawn("internal topic replicas", Box::pin(replicate));
        }
        if let Some(tiering) = &self.tiering {
            spawn.spawn("tiering", Box::pin(Arc::clone(tiering).run()));
        }
        if let Some(catalog) = &self.catalog {
            spawn.spawn("catalog", Box::pin(Arc::clone(catalog).run()));
        }
        spawn.spawn("lifecycle", Box::pin(Arc::clone(&self.lifecycle).run()));
        if roles.controller {
            spawn.spawn("liveness", Box::pin(Arc::clone(&self.liveness).run()));
        }
        spawn.spawn("background", Box::pin(Arc::clone(&self.maintenance).run()));
        spawn.spawn("cleaner", Box::pin(Arc::clone(&self.cleaner).run()));
        let scrub = scrubber::run(
            Arc::clone(&self.node_context),
            Arc::clone(&self.partitions),
            self.quorum.clone(),
            Arc::clone(&self.task_runs),
        );
        spawn.spawn("scrub", Box::pin(scrub));
        if roles.broker {
            let repair = peer_repair::run(Arc::clone(&self.assignments));
            spawn.spawn("repair", Box::pin(repair));
            let verify =
                reported_damage::run(Arc::clone(&self.node_context), Arc::clone(&self.partitions));
            spawn.spawn("reported damage", Box::pin(verify));
            spawn.spawn("survey", Box::pin(peer_survey::run(Arc::clone(&self.node_context))));
        }
        spawn.spawn("groups", Box::pin(Arc::clone(&self.groups).run_timer()));
        spawn.spawn("transactions", Box::pin(Arc::clone(&self.transactions).run()));
        spawn.spawn("share state", Box::pin(Arc::clone(&self.share_states).run()));
        spawn.spawn("shares", Box::pin(Arc::clone(&self.shares).run()));
        let resume = crate::coordinators::shares::resume_dead_letters(
            Arc::clone(&self.node_context),
            Arc::clone(&self.share_states),
        );
        spawn.spawn("resume dead letters", Box::pin(resume));
    }

    /// Shuts down: stops serving requests, flushes the logs and writes the clean-shutdown markers.
    pub async fn stop(self: &Arc<Self>) {
        let image = self.image();
        let me = self.config().node_id;
        if image.brokers.values().any(|broker| broker.id != me && broker.is_active()) {
            // Move leaderships first, so that clients switch before their connections close.
            self.lifecycle.leave(STOP_GRACE).await;
        }
        self.quorum.hand_over(&self.node_context.env, HAND_OVER_MAX).await;
        self.writer.stop();
        for partition in self.partitions.partitions() {
            // End long polls, so that their connections can close.
            partition.wake();
        }
        self.listeners.stop(STOP_GRACE).await;
        self.lifecycle.leave(STOP_GRACE).await;
        self.quorum.stop().await;
        // Controlled shutdown changes every local partition. Applied to closed logs, those changes
        // would fail as if the log directory were offline.
        let clock = &self.node_context.env.clock;
        tokio::select! {
            biased;
            () = self.publisher.ended() => {}
            () = clock.sleep_until(clock.monotonic() + STOP_GRACE) => {}
        }
        self.cleaner.ended().await;
        let this = Arc::clone(self);
        self.node_context.env.block("close logs", move || this.close_logs()).await;
    }

    /// Closes every log and marks the stop as clean. Blocks.
    fn close_logs(&self) {
        self.maintenance.write_epochs();
        self.tiering.iter().for_each(|tiering| tiering.save());
        let partitions = self.partitions.partitions();
        let logs = partitions.iter().filter_map(|partition| partition.take_log());
        if self.logs.close(logs.filter(|log| !log.is_failed()).collect()) {
            self.logs.close_cleanly(self.node_context.registered_epoch());
        } else {
            self.logs.write_checkpoints();
        }
        self.logs.release();
    }

    /// Sets the schema registry that validates records for topics with `keld.schema.validation`.
    /// Until this is called, producers to those topics get a retriable error.
    pub fn set_schema_provider(&self, schemas: Arc<dyn SchemaProvider>) {
        self.schemas.set_provider(schemas);
    }

    /// The checks that pace a rolling restart.
    pub fn rollout(&self) -> Rollout {
        Rollout {
            node_context: Arc::clone(&self.node_context),
            quorum: self.quorum.clone(),
            listeners: Arc::clone(&self.listeners),
            controller: Arc::clone(&self.dispatch.controller),
        }
    }

    /// The audit log, or `None` if auditing is disabled.
    pub fn audit(&self) -> Option<Arc<AuditLog>> {
        self.dispatch.audit.clone()
    }

    /// The users, authorizer and audit log for the node's HTTP endpoints.
    pub fn http_security_backend(&self) -> Arc<dyn keld_http::access::SecurityBackend> {
        let (node_context, authorizer) = (&self.node_context, self.dispatch.authorizer.clone());
        Arc::new(HttpBackend::new(Arc::clone(node_context), authorizer, self.audit()))
    }

    /// Whether the current ACLs allow `action` for a pipe (a built-in connector). The pipe acts as
    /// its `owner`, who declared it from `host`. Always true without an authorizer.
    pub fn allows_pipe_owner(&self, owner: &Principal, host: IpAddr, action: Action<'_>) -> bool {
        self.dispatch.authorizer.as_ref().is_none_or(|authorizer| {
            authorizer.access(owner, host, RequiredAcl::Nothing).allows(host, action)
        })
    }

    /// The groups that a pipe or view of `owner` has now, or why it must not run.
    pub fn current_owner(
        &self,
        owner: &Principal,
        login: &Login,
    ) -> Result<CurrentGroups, OwnerGone> {
        self.node_context.current_owner(owner, login)
    }

    /// Registers the guard of the pipes' topics, without which only administrators can use them.
    /// Only the first call has an effect.
    pub fn set_pipe_guard(&self, guard: impl PipeGuard + 'static) {
        self.node_context.pipe_guard.set(Box::new(guard)).ok();
    }

    /// Registers the source of the pipes and views for which retention waits. Only the first call has
    /// an effect.
    pub fn set_reader_source(&self, source: impl ReaderSource + 'static) {
        self.node_context.retention_holds.set_source(Box::new(source));
    }

    /// Waits until the node has a fatal error and returns the reason. The process should then exit.
    pub async fn failed(&self) -> String {
        let (mut own, mut quorum) = (self.failure.watch(), self.quorum.failure());
        let own =
            async { own.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()) };
        let quorum =
            async { quorum.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()) };
        let reason = tokio::select! {
            biased;
            reason = own => reason,
            reason = quorum => reason,
        };
        reason.unwrap_or_else(|| "a component of the node stopped unexpectedly".to_owned())
    }

    /// The log directories that are offline because a sync has lacked space.
    pub fn directories_offline_for_space(&self) -> Vec<std::path::PathBuf> {
        let opened = self.logs.dirs.iter().filter_map(|dir| dir.directory.as_ref());
        opened.filter(|it| it.is_offline_for_space()).map(|it| it.path().to_owned()).collect()
    }

    /// The bound listeners, with the actual port where the configuration specified port 0.
    pub fn bound(&self) -> Vec<BoundListener> {
        self.listeners.bound()
    }

    /// Returns the node's current configuration, including dynamic configs.
    pub fn config(&self) -> Arc<NodeConfig> {
        self.node_context.config()
    }

    /// The id of the cluster that this node belongs to.
    pub fn cluster_id(&self) -> &ClusterId {
        &self.node_context.cluster_id
    }

    /// The random ID under which this process registers. It proves to other brokers that a
    /// connection is a node's, so it must not be shown to clients.
    pub fn incarnation_id(&self) -> keld_types::Uuid {
        self.node_context.incarnation_id
    }

    /// Returns the snapshot of the cluster metadata that request handlers currently see.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.node_context.image()
    }
}
