//! A running node: wiring of its components, startup and shutdown.

use crate::apis::admin::AdminApi;
use crate::apis::cluster::{ClusterApi, EncodedTopics, Telemetry};
use crate::apis::groups::GroupsApi;
use crate::apis::quorum::QuorumApi;
use crate::apis::records::RecordsApi;
use crate::apis::shares::SharesApi;
use crate::apis::transactions::TransactionsApi;
use crate::apis::{APIS, Apis};
use crate::audit::AuditLog;
use crate::authorizer::Authorizer;
use crate::broker_client::BrokerClient;
use crate::controller::{ControllerClient, ProducerIds, TopicCreator};
use crate::coordination::Groups;
use crate::diagnostics::{Diagnostics, DiagnosticsParts};
use crate::dispatch::Dispatch;
use crate::failure::Failure;
use crate::links::Links;
use crate::listeners::Listeners;
use crate::log_rate_limit::LogRateLimiter;
use crate::maintenance::{Maintenance, MaintenanceParts};
use crate::membership::lease::LeaseKeeper;
use crate::membership::lifecycle::{Lifecycle, LifecycleParts};
use crate::membership::liveness::Liveness;
use crate::membership::recently_fenced::RecentlyFenced;
use crate::metrics::Metrics;
use crate::node_context::{NodeContext, NodeContextWriter, PeerEnvironments};
use crate::publisher::{Publisher, PublisherParts};
use crate::quotas::Quotas;
use crate::replicas::assignments::Assignments;
use crate::replicas::cleaner::Cleaner;
use crate::replicas::directory_moves::{DirectoryMoves, MoveParts};
use crate::replicas::fetchers::Fetchers;
use crate::replicas::logs::{LogDirectories, LogsError};
use crate::replicas::partitions::PartitionTable;
use crate::replicas::throttles::Throttles;
use crate::request_metrics::{ApiLatencies, RequestMetrics};
use crate::schemas::{SchemaProvider, SchemaRules};
use crate::share_state::{Persister, ShareStates};
use crate::shares::{Shares, StatePersister};
use crate::transactions::Transactions;
use keld_config::{BrokerLayers, ConfigError, NodeConfig, Properties};
use keld_env::Env;
use keld_metadata::{ClusterImage, LoadedDelta};
use keld_net::{BoundListener, ServerStats};
use keld_quorum::{QuorumError, QuorumHandle};
use keld_replication::{DirtyPartitions, GroupCommitters, TailCaches};
use keld_transport::tls::InvalidSecurityConfig;
use keld_types::ClusterId;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How long shutdown waits for in-flight requests.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// How long a stopping quorum leader waits for a successor.
const HAND_OVER_MAX: Duration = Duration::from_millis(500);

/// A node could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The log directories cannot be used.
    #[error(transparent)]
    Logs(#[from] LogsError),
    /// A listener could not be bound.
    #[error(transparent)]
    Listen(io::Error),
    /// The TLS or SASL configuration is invalid.
    #[error(transparent)]
    Protection(#[from] InvalidSecurityConfig),
    /// The metadata cannot be loaded.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// A component panicked during startup.
    #[error("the node failed while it started: {0}")]
    Failed(&'static str),
}

/// A running node. Its components refer to each other, never to the node.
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
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    share_states: Arc<ShareStates>,
    shares: Arc<Shares>,
    pub(crate) links: Arc<Links>,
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
    /// Opens the log directories, starts the roles and binds the listeners. Client connections wait
    /// until the node has caught up with the metadata.
    pub async fn start(properties: Properties, env: Env) -> Result<Arc<Self>, StartError> {
        let layers = BrokerLayers::new(properties);
        let config = Arc::new(layers.node_config()?);
        let others = PeerEnvironments::new(&env, &config)?;
        let (options, seams) = (Arc::clone(&config), env.clone());
        let open = move || LogDirectories::open(&options, &seams);
        let opened = env.block("open log directories", open).await;
        let logs = opened.ok_or(StartError::Failed("opening the log directories"))??;
        let writer = NodeContextWriter::new(env, others, logs.cluster_id.clone(), config, layers);
        let node = Arc::new(Self::compose(writer, Arc::new(logs)));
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
            node.moves.resume_after_start();
        }
        node.serve();
        Ok(node)
    }

    /// Creates and wires the components.
    fn compose(writer: NodeContextWriter, logs: Arc<LogDirectories>) -> Self {
        let node_context = writer.node_context();
        let config = node_context.config();
        let quorum = QuorumHandle::new(&config, node_context.cluster_id.clone());
        let failure = Arc::new(Failure::default());
        let audit = AuditLog::new(&node_context);
        let listeners = Arc::new(Listeners::new(Arc::clone(&node_context), audit.clone()));
        let times = ApiLatencies::new(APIS.iter().map(|api| api.key));
        let request_metrics = RequestMetrics::new(Arc::clone(&node_context), Arc::clone(&times));
        let metrics = Arc::new(Metrics::new(times));
        let controller = Arc::new(ControllerClient::new(Arc::clone(&node_context), quorum.clone()));
        let topics =
            Arc::new(TopicCreator::new(Arc::clone(&node_context), Arc::clone(&controller)));
        let lease = Arc::new(LeaseKeeper::new(Arc::clone(&node_context), quorum.clone()));

        let partitions = Arc::new(PartitionTable::default());
        let touched = Arc::new(DirtyPartitions::default());
        let throttles = Arc::new(Throttles::new(&config.replication));
        let fetchers = Arc::new(Fetchers::new(
            &node_context,
            Arc::clone(&controller),
            Arc::clone(&throttles),
            lease.lease(),
        ));
        let assignments = Arc::new(Assignments {
            node_context: Arc::clone(&node_context),
            controller: Arc::clone(&controller),
            logs: Arc::clone(&logs),
            partitions: Arc::clone(&partitions),
        });
        let moves = Arc::new(DirectoryMoves::new(MoveParts {
            node_context: Arc::clone(&node_context),
            logs: Arc::clone(&logs),
            partitions: Arc::clone(&partitions),
            throttles: Arc::clone(&throttles),
            assignments: Arc::clone(&assignments),
        }));
        let cleaner = Arc::new(Cleaner::new(
            Arc::clone(&node_context),
            Arc::clone(&partitions),
            Arc::clone(&metrics.cleaner),
        ));

        let groups = Arc::new(Groups::new(Arc::clone(&node_context), Arc::clone(&partitions)));
        let producer_ids = Arc::new(ProducerIds::new(Arc::clone(&controller)));
        let transactions = Arc::new(Transactions::new(
            Arc::clone(&node_context),
            Arc::clone(&partitions),
            Arc::clone(&groups),
            Arc::clone(&producer_ids),
        ));
        let share_states =
            Arc::new(ShareStates::new(Arc::clone(&node_context), Arc::clone(&partitions)));
        let share_persister = Arc::new(Persister::new(
            Arc::clone(&node_context),
            Arc::clone(&share_states),
            Arc::clone(&topics),
        ));
        let links = Arc::new(Links::new(
            &node_context,
            Arc::clone(&partitions),
            Arc::clone(&controller),
            Arc::clone(&groups),
            Arc::clone(&share_persister),
            Arc::clone(&topics),
        ));
        let state_persister: Arc<dyn StatePersister> = Arc::<Persister>::clone(&share_persister);
        let shares = Arc::new(Shares::new(
            Arc::clone(&node_context),
            Arc::clone(&partitions),
            state_persister,
            Arc::clone(&topics),
        ));
        let lifecycle = Arc::new(Lifecycle::new(LifecycleParts {
            writer: writer.clone(),
            controller: Arc::clone(&controller),
            quorum: quorum.clone(),
            listeners: Arc::clone(&listeners),
            logs: Arc::clone(&logs),
            moves: Arc::clone(&moves),
            lease: Arc::clone(&lease),
            failure: Arc::clone(&failure),
        }));
        let liveness = Arc::new(Liveness::new(Arc::clone(&node_context), quorum.clone()));
        let recently_fenced = Arc::new(RecentlyFenced::new(Arc::clone(&node_context)));
        let maintenance = Arc::new(Maintenance::new(MaintenanceParts {
            node_context: Arc::clone(&node_context),
            logs: Arc::clone(&logs),
            partitions: Arc::clone(&partitions),
            lifecycle: Arc::clone(&lifecycle),
            failure: Arc::clone(&failure),
            touched: Arc::clone(&touched),
        }));
        let schemas = Arc::new(SchemaRules::default());
        let authorizer = Authorizer::new(&node_context, audit.clone());
        let quotas = Quotas::new(&node_context);
        let committers = GroupCommitters::new(node_context.env.clone());
        let diagnostics = Arc::new(Diagnostics::new(DiagnosticsParts {
            node_context: Arc::clone(&node_context),
            partitions: Arc::clone(&partitions),
            groups: Arc::clone(&groups),
            quotas: Arc::clone(&quotas),
            listeners: Arc::clone(&listeners),
            committers: Arc::clone(&committers),
            request_metrics: Arc::clone(&request_metrics),
        }));
        let publisher = Arc::new(Publisher::new(PublisherParts {
            writer: writer.clone(),
            throttles: Arc::clone(&throttles),
            listeners: Arc::clone(&listeners),
            logs: Arc::clone(&logs),
            partitions: Arc::clone(&partitions),
            committers,
            tails: TailCaches::new(usize::try_from(config.limits.tail_bytes_max).unwrap_or(0)),
            touched,
            fetchers: Arc::clone(&fetchers),
            groups: Arc::clone(&groups),
            transactions: Arc::clone(&transactions),
            share_states: Arc::clone(&share_states),
            shares: Arc::clone(&shares),
            assignments,
            liveness: Arc::clone(&liveness),
            recently_fenced: Arc::clone(&recently_fenced),
            lease: Arc::clone(&lease),
            schemas: Arc::clone(&schemas),
            authorizer: authorizer.clone(),
            quotas: Arc::clone(&quotas),
            links: Arc::clone(&links),
            request_metrics: Arc::clone(&request_metrics),
        }));

        let telemetry = Arc::new(Telemetry::default());
        let apis = Apis {
            records: Arc::new(RecordsApi::new(
                Arc::clone(&node_context),
                Arc::clone(&partitions),
                Arc::clone(&throttles),
                Arc::clone(&transactions),
                Arc::clone(&schemas),
            )),
            groups: Arc::new(GroupsApi {
                node_context: Arc::clone(&node_context),
                groups: Arc::clone(&groups),
                transactions: Arc::clone(&transactions),
                share_states: Arc::clone(&share_states),
                persister: Arc::clone(&share_persister),
                partitions: Arc::clone(&partitions),
                brokers: BrokerClient::new(Arc::clone(&node_context), "groups", 1),
                topics: Arc::clone(&topics),
            }),
            transactions: Arc::new(TransactionsApi {
                node_context: Arc::clone(&node_context),
                transactions: Arc::clone(&transactions),
                markers: transactions.markers(),
                groups: Arc::clone(&groups),
                producer_ids,
            }),
            share_states: Arc::clone(&share_states),
            shares: Arc::new(SharesApi {
                node_context: Arc::clone(&node_context),
                partitions: Arc::clone(&partitions),
                shares: Arc::clone(&shares),
            }),
            cluster: Arc::new(ClusterApi {
                node_context: Arc::clone(&node_context),
                quorum: quorum.clone(),
                topics,
                recently_fenced,
                fetchers: Arc::clone(&fetchers),
                telemetry: Arc::clone(&telemetry),
                served: APIS.iter().map(|api| api.key).collect(),
                encoded_topics: EncodedTopics::default(),
            }),
            admin: Arc::new(AdminApi {
                node_context: Arc::clone(&node_context),
                quorum: quorum.clone(),
                logs: Arc::clone(&logs),
                partitions: Arc::clone(&partitions),
                moves: Arc::clone(&moves),
                quotas: Arc::clone(&quotas),
                links: Arc::clone(&links),
                diagnostics: Arc::clone(&diagnostics),
            }),
            quorum: Arc::new(QuorumApi {
                node_context: Arc::clone(&node_context),
                quorum: quorum.clone(),
                controller: Arc::clone(&controller),
                liveness: Arc::clone(&liveness),
            }),
        };
        let dispatch = Arc::new(Dispatch {
            node_context: Arc::clone(&node_context),
            apis: Arc::new(apis),
            controller: Arc::clone(&controller),
            liveness: Arc::clone(&liveness),
            authorizer,
            audit,
            quotas,
            request_metrics,
            invalid_request_log: LogRateLimiter::default(),
        });
        Self {
            node_context,
            writer,
            failure,
            listeners,
            quorum,
            logs,
            partitions,
            throttles,
            fetchers,
            moves,
            schemas,
            cleaner,
            groups,
            transactions,
            share_states,
            shares,
            links,
            diagnostics,
            lifecycle,
            lease,
            liveness,
            maintenance,
            publisher,
            telemetry,
            metrics,
            dispatch,
        }
    }

    /// Loads and publishes the metadata and starts the quorum. A sole voter is registered and leads
    /// its partitions when this returns. Any other node joins its quorum later.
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
        let (listeners, mut standing) = (Arc::clone(&self.listeners), self.lifecycle.watch());
        let authorizer = self.dispatch.authorizer.clone();
        let open = async move {
            // An error means that the lifecycle is gone, and the node with it.
            if standing.wait_for(|standing| standing.has_caught_up()).await.is_ok() {
                authorizer.iter().for_each(|authorizer| authorizer.mark_caught_up());
                listeners.accept_clients();
            }
        };
        spawn.spawn("listeners", Box::pin(open));
        if roles.broker {
            spawn.spawn("lease", Box::pin(Arc::clone(&self.lease).run()));
            spawn.spawn("figures", Box::pin(Arc::clone(&self.diagnostics).run()));
        }
        spawn.spawn("lifecycle", Box::pin(Arc::clone(&self.lifecycle).run()));
        if roles.controller {
            spawn.spawn("liveness", Box::pin(Arc::clone(&self.liveness).run()));
        }
        spawn.spawn("background", Box::pin(Arc::clone(&self.maintenance).run()));
        spawn.spawn("cleaner", Box::pin(Arc::clone(&self.cleaner).run()));
        spawn.spawn("groups", Box::pin(Arc::clone(&self.groups).run_timer()));
        spawn.spawn("transactions", Box::pin(Arc::clone(&self.transactions).run()));
        spawn.spawn("share state", Box::pin(Arc::clone(&self.share_states).run()));
        spawn.spawn("shares", Box::pin(Arc::clone(&self.shares).run()));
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
        self.cleaner.ended().await;
        let this = Arc::clone(self);
        self.node_context.env.block("close logs", move || this.close_logs()).await;
    }

    /// Closes every log and marks the stop as clean. Blocks.
    fn close_logs(&self) {
        self.maintenance.write_epochs();
        let partitions = self.partitions.partitions();
        let logs = partitions.iter().filter_map(|partition| partition.take_log());
        if self.logs.close(logs.filter(|log| !log.is_failed()).collect()) {
            self.logs.close_cleanly(self.node_context.registered_epoch());
        } else {
            self.logs.write_checkpoints();
        }
        self.logs.release();
    }

    /// Sets the validator for topics with `keld.schema.validation`. Until then, their producers get
    /// a retriable error.
    pub fn set_schema_provider(&self, schemas: Arc<dyn SchemaProvider>) {
        self.schemas.set_provider(schemas);
    }

    /// The audit log, or `None` if auditing is disabled.
    pub fn audit(&self) -> Option<Arc<AuditLog>> {
        self.dispatch.audit.clone()
    }

    /// Completes with the reason of a fatal error. The process should then exit.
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
        reason.unwrap_or_else(|| "a part of the node ended".to_owned())
    }

    /// The listeners with the ports the system chose.
    pub fn bound(&self) -> Vec<BoundListener> {
        self.listeners.bound()
    }

    /// Counters of connections and bytes.
    pub fn network_stats(&self) -> Option<Arc<ServerStats>> {
        self.listeners.stats()
    }

    /// The configuration now, dynamic options included.
    pub fn config(&self) -> Arc<NodeConfig> {
        self.node_context.config()
    }

    /// The cluster id.
    pub fn cluster_id(&self) -> &ClusterId {
        &self.node_context.cluster_id
    }

    /// The cluster's state, as requests see it.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.node_context.image()
    }
}
