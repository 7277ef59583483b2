//! Creates a node's components and gives each the handles that it needs.
//!
//! Each step uses only the results of earlier steps, so the components have no reference cycles.

use crate::catalog_service::Catalog;
use crate::common::broker_client::BrokerClient;
use crate::common::fatal_error::Failure;
use crate::common::log_rate_limit::LogRateLimiter;
use crate::common::node_context::{NodeContext, NodeContextWriter};
use crate::controller_client::{ControllerClient, ProducerIds, TopicCreator};
use crate::coordinators::coordinator_runtime::Groups;
use crate::coordinators::share_state::{Persister, ShareStates};
use crate::coordinators::shares::{Shares, StatePersister};
use crate::coordinators::transactions::Transactions;
use crate::data_plane::replicas::cleaner::Cleaner;
use crate::data_plane::replicas::directory_assignments::Assignments;
use crate::data_plane::replicas::directory_moves::{DirectoryMoves, MoveParts};
use crate::data_plane::replicas::fetchers::{Fetchers, RemoteStates, RoundSource};
use crate::data_plane::replicas::logs::LogDirectories;
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::data_plane::replicas::round_queue::RoundQueue;
use crate::data_plane::replicas::storage_queries::StorageQueries;
use crate::data_plane::replicas::task_runs::TaskRuns;
use crate::data_plane::replicas::throttles::Throttles;
use crate::data_plane::schema_validation_settings::SchemaRules;
use crate::erasure::{Eraser, EraserParts};
use crate::links::Links;
use crate::membership::disk_watch::DiskWatch;
use crate::membership::leaderless_replicas::LeaderlessReplicas;
use crate::membership::lease::LeaseKeeper;
use crate::membership::lifecycle::{Lifecycle, LifecycleParts};
use crate::membership::liveness::Liveness;
use crate::membership::recently_fenced::RecentlyFenced;
use crate::network::listeners::Listeners;
use crate::network::quotas::Quotas;
use crate::network::request_metrics::{ApiLatencies, RequestMetrics};
use crate::node::maintenance::{Maintenance, MaintenanceParts};
use crate::node::metadata_publisher::{Publisher, PublisherParts};
use crate::observability::consumer_lag::ConsumerLag;
use crate::observability::diagnostics::{Diagnostics, DiagnosticsParts};
use crate::observability::metrics::Metrics;
use crate::request_handling::apis::admin::AdminApi;
use crate::request_handling::apis::cluster::{ClusterApi, EncodedTopics, Telemetry};
use crate::request_handling::apis::groups::GroupsApi;
use crate::request_handling::apis::quorum::QuorumApi;
use crate::request_handling::apis::records::RecordsApi;
use crate::request_handling::apis::relay::Relay;
use crate::request_handling::apis::shares::SharesApi;
use crate::request_handling::apis::transactions::TransactionsApi;
use crate::request_handling::apis::{APIS, Apis};
use crate::request_handling::dispatch::Dispatch;
use crate::restore_catalog::broker_handles::CatalogParts;
use crate::restore_catalog::stored_rounds::StoredRounds;
use crate::security::audit::AuditLog;
use crate::security::authorizer::Authorizer;
use crate::tiering::manager::TieringManager;
use crate::tiering::reader::RemoteReader;
use crate::tiering::shared_handles::RemoteStorage;
use crate::tiering::status::StatusSource;
use keld_object_store::ObjectStore;
use keld_quorum::QuorumHandle;
use keld_replication::{DirtyPartitions, GroupCommitters, TailCaches};
use parking_lot::Mutex;
use std::sync::Arc;

/// The components that depend on no partition: networking, security and the controller client.
pub(super) struct Base {
    pub(super) node_context: Arc<NodeContext>,
    pub(super) writer: NodeContextWriter,
    pub(super) quorum: QuorumHandle,
    pub(super) failure: Arc<Failure>,
    pub(super) listeners: Arc<Listeners>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) lease: Arc<LeaseKeeper>,
    /// `None` if tiered storage is off.
    pub(super) remote: Option<Arc<RemoteStorage>>,
    audit: Option<Arc<AuditLog>>,
    authorizer: Option<Arc<Authorizer>>,
    quotas: Arc<Quotas>,
    request_metrics: Arc<RequestMetrics>,
    controller: Arc<ControllerClient>,
    topics: Arc<TopicCreator>,
}

/// The components that store and replicate partitions.
pub(super) struct DataPlane {
    pub(super) logs: Arc<LogDirectories>,
    pub(super) partitions: Arc<PartitionTable>,
    pub(super) throttles: Arc<Throttles>,
    pub(super) fetchers: Arc<Fetchers>,
    pub(super) moves: Arc<DirectoryMoves>,
    pub(super) cleaner: Arc<Cleaner>,
    pub(super) task_runs: Arc<TaskRuns>,
    pub(super) schemas: Arc<SchemaRules>,
    pub(super) tiering: Option<Arc<TieringManager>>,
    /// `None` if tiered storage is off.
    pub(super) reader: Option<Arc<RemoteReader>>,
    pub(super) tiering_status: Arc<StatusSource>,
    touched: Arc<DirtyPartitions>,
    round_queue: Arc<RoundQueue>,
    pub(super) assignments: Arc<Assignments>,
    committers: Arc<GroupCommitters>,
}

/// The group, transaction and share coordinators, plus the share partitions and cluster links that
/// store their state through them.
pub(super) struct Coordinators {
    pub(super) groups: Arc<Groups>,
    pub(super) transactions: Arc<Transactions>,
    pub(super) share_states: Arc<ShareStates>,
    pub(super) shares: Arc<Shares>,
    pub(super) links: Arc<Links>,
    pub(super) catalog: Option<Arc<Catalog>>,
    eraser: Arc<Eraser>,
    producer_ids: Arc<ProducerIds>,
    share_persister: Arc<Persister>,
}

/// This broker's registration, and failure detection of other brokers.
pub(super) struct Membership {
    pub(super) lifecycle: Arc<Lifecycle>,
    pub(super) liveness: Arc<Liveness>,
    recently_fenced: Arc<RecentlyFenced>,
}

/// The four groups of a node's components. The remaining components depend on several of these
/// groups, so they are built last, from this struct.
pub(super) struct Components {
    pub(super) base: Base,
    pub(super) data_plane: DataPlane,
    pub(super) coordinators: Coordinators,
    pub(super) membership: Membership,
}

impl Base {
    pub(super) fn new(writer: NodeContextWriter, store: Option<Arc<dyn ObjectStore>>) -> Self {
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
        let authorizer = Authorizer::new(&node_context, audit.clone());
        let quotas = Quotas::new(&node_context);
        let remote = RemoteStorage::new(&node_context, &topics, store);
        Self {
            node_context,
            writer,
            quorum,
            failure,
            listeners,
            metrics,
            lease,
            remote,
            audit,
            authorizer,
            quotas,
            request_metrics,
            controller,
            topics,
        }
    }
}

impl DataPlane {
    pub(super) fn new(base: &Base, logs: Arc<LogDirectories>) -> Self {
        let config = base.node_context.config();
        let partitions = Arc::new(PartitionTable::default());
        let touched = Arc::new(DirtyPartitions::default());
        let throttles = Arc::new(Throttles::new(&config.replication));
        let reader = |remote| RemoteReader::new(Arc::clone(&base.node_context), remote);
        let reader = base.remote.clone().map(reader);
        let round_queue = Arc::new(RoundQueue::default());
        let rounds = base.remote.as_ref().map(|it| Arc::clone(&it.rounds) as Arc<dyn RoundSource>);
        let fetchers = Arc::new(Fetchers::new(
            &base.node_context,
            Arc::clone(&base.controller),
            Arc::clone(&throttles),
            base.lease.lease(),
            reader.clone().map(|reader| reader as Arc<dyn RemoteStates>),
            (Arc::clone(&round_queue), rounds),
        ));
        let assignments = Arc::new(Assignments {
            node_context: Arc::clone(&base.node_context),
            controller: Arc::clone(&base.controller),
            logs: Arc::clone(&logs),
            partitions: Arc::clone(&partitions),
            impaired: Mutex::default(),
        });
        let moves = Arc::new(DirectoryMoves::new(MoveParts {
            node_context: Arc::clone(&base.node_context),
            logs: Arc::clone(&logs),
            partitions: Arc::clone(&partitions),
            throttles: Arc::clone(&throttles),
            assignments: Arc::clone(&assignments),
        }));
        let cleaner = Arc::new(Cleaner::new(
            Arc::clone(&base.node_context),
            Arc::clone(&partitions),
            Arc::clone(&base.metrics.cleaner),
        ));
        let schemas = Arc::new(SchemaRules::default());
        let committers = GroupCommitters::new(base.node_context.env.clone());
        let journals = logs.start_journals(base.node_context.config().log.journal_bytes);
        let period_ms = base.node_context.config().log.journal_checkpoint_ms.unsigned_abs();
        let period = std::time::Duration::from_millis(period_ms.into());
        journals.into_iter().for_each(|journal| committers.use_journal(journal, period));
        let manager =
            |(remote, reader)| TieringManager::new(remote, reader, &partitions, &base.quorum);
        let tiering = base.remote.as_ref().zip(reader.clone()).map(manager);
        let tiering_status = Arc::new(StatusSource {
            node_context: Arc::clone(&base.node_context),
            partitions: Arc::clone(&partitions),
            remote: base.remote.clone(),
            reader: reader.clone(),
        });
        Self {
            logs,
            partitions,
            throttles,
            fetchers,
            moves,
            cleaner,
            task_runs: Arc::default(),
            schemas,
            tiering,
            reader,
            tiering_status,
            touched,
            round_queue,
            assignments,
            committers,
        }
    }
}

impl Coordinators {
    pub(super) fn new(base: &Base, data_plane: &DataPlane) -> Self {
        let groups = Arc::new(Groups::new(
            Arc::clone(&base.node_context),
            Arc::clone(&data_plane.partitions),
        ));
        let producer_ids = Arc::new(ProducerIds::new(Arc::clone(&base.controller)));
        let transactions = Arc::new(Transactions::new(
            Arc::clone(&base.node_context),
            (Arc::clone(&data_plane.partitions), Arc::clone(&data_plane.logs)),
            Arc::clone(&groups),
            Arc::clone(&producer_ids),
            Arc::clone(&data_plane.round_queue),
        ));
        let share_states = Arc::new(ShareStates::new(
            Arc::clone(&base.node_context),
            Arc::clone(&data_plane.partitions),
        ));
        let share_persister = Arc::new(Persister::new(
            Arc::clone(&base.node_context),
            Arc::clone(&share_states),
            Arc::clone(&base.topics),
        ));
        let links = Arc::new(Links::new(
            &base.node_context,
            Arc::clone(&data_plane.partitions),
            Arc::clone(&base.controller),
            (Arc::clone(&groups), Arc::clone(&transactions)),
            Arc::clone(&share_persister),
            (Arc::clone(&base.topics), data_plane.reader.clone()),
        ));
        let state_persister: Arc<dyn StatePersister> = Arc::<Persister>::clone(&share_persister);
        let shares = Arc::new(Shares::new(
            Arc::clone(&base.node_context),
            Arc::clone(&data_plane.partitions),
            state_persister,
            Arc::clone(&base.topics),
            data_plane.reader.clone(),
        ));
        let catalog = base.remote.clone().zip(data_plane.reader.clone()).map(|(remote, reader)| {
            Catalog::new(CatalogParts {
                node_context: Arc::clone(&base.node_context),
                partitions: Arc::clone(&data_plane.partitions),
                groups: Arc::clone(&groups),
                share_states: Arc::clone(&share_states),
                transactions: Arc::clone(&transactions),
                stored_rounds: StoredRounds::new(
                    remote.store.clone(),
                    Arc::clone(&base.node_context.env.clock),
                ),
                remote,
                reader,
                searched_names: parking_lot::Mutex::default(),
                round_queue: Arc::clone(&data_plane.round_queue),
            })
        });
        let eraser = Eraser::new(EraserParts {
            node_context: Arc::clone(&base.node_context),
            logs: Arc::clone(&data_plane.logs),
            partitions: Arc::clone(&data_plane.partitions),
            moves: Arc::clone(&data_plane.moves),
            cleaner: Arc::clone(&data_plane.cleaner),
            remote: base.remote.clone(),
            reader: data_plane.reader.clone(),
            catalog: catalog.clone(),
        });
        Self {
            groups,
            transactions,
            catalog,
            eraser,
            share_states,
            shares,
            links,
            producer_ids,
            share_persister,
        }
    }
}

impl Membership {
    pub(super) fn new(base: &Base, data_plane: &DataPlane) -> Self {
        let disks = Arc::new(DiskWatch {
            node_context: Arc::clone(&base.node_context),
            logs: Arc::clone(&data_plane.logs),
            partitions: Arc::clone(&data_plane.partitions),
            committers: Arc::clone(&data_plane.committers),
            assignments: Arc::clone(&data_plane.assignments),
            nearly_full: Mutex::default(),
        });
        let local = base.node_context.config().node_id;
        let lifecycle = Arc::new(Lifecycle::new(LifecycleParts {
            disks,
            fetchers: Arc::clone(&data_plane.fetchers),
            leaderless: LeaderlessReplicas::new(local, Arc::clone(&data_plane.partitions)),
            writer: base.writer.clone(),
            controller: Arc::clone(&base.controller),
            quorum: base.quorum.clone(),
            listeners: Arc::clone(&base.listeners),
            logs: Arc::clone(&data_plane.logs),
            moves: Arc::clone(&data_plane.moves),
            lease: Arc::clone(&base.lease),
            failure: Arc::clone(&base.failure),
        }));
        let liveness = Arc::new(Liveness::new(Arc::clone(&base.node_context), base.quorum.clone()));
        let recently_fenced = Arc::new(RecentlyFenced::new(Arc::clone(&base.node_context)));
        Self { lifecycle, liveness, recently_fenced }
    }
}

impl Components {
    pub(super) fn maintenance(&self) -> Arc<Maintenance> {
        let Self { base, data_plane, membership, .. } = self;
        Arc::new(Maintenance::new(MaintenanceParts {
            node_context: Arc::clone(&base.node_context),
            logs: Arc::clone(&data_plane.logs),
            partitions: Arc::clone(&data_plane.partitions),
            lifecycle: Arc::clone(&membership.lifecycle),
            failure: Arc::clone(&base.failure),
            touched: Arc::clone(&data_plane.touched),
        }))
    }

    pub(super) fn diagnostics(&self) -> Arc<Diagnostics> {
        let Self { base, data_plane, coordinators, .. } = self;
        Arc::new(Diagnostics::new(DiagnosticsParts {
            node_context: Arc::clone(&base.node_context),
            partitions: Arc::clone(&data_plane.partitions),
            quotas: Arc::clone(&base.quotas),
            listeners: Arc::clone(&base.listeners),
            committers: Arc::clone(&data_plane.committers),
            request_metrics: Arc::clone(&base.request_metrics),
            tiering: Arc::clone(&data_plane.tiering_status),
            lag: Arc::new(ConsumerLag::new(
                Arc::clone(&base.node_context),
                Arc::clone(&data_plane.partitions),
                Arc::clone(&coordinators.groups),
                Arc::clone(&coordinators.share_persister),
                base.remote.clone(),
            )),
        }))
    }

    pub(super) fn publisher(&self) -> Arc<Publisher> {
        let Self { base, data_plane, coordinators, membership } = self;
        let config = base.node_context.config();
        Arc::new(Publisher::new(PublisherParts {
            audit: base.audit.clone(),
            writer: base.writer.clone(),
            throttles: Arc::clone(&data_plane.throttles),
            listeners: Arc::clone(&base.listeners),
            logs: Arc::clone(&data_plane.logs),
            partitions: Arc::clone(&data_plane.partitions),
            committers: Arc::clone(&data_plane.committers),
            tails: TailCaches::new(usize::try_from(config.limits.tail_bytes_max).unwrap_or(0)),
            touched: Arc::clone(&data_plane.touched),
            fetchers: Arc::clone(&data_plane.fetchers),
            cleaner: Arc::clone(&data_plane.cleaner),
            eraser: Arc::clone(&coordinators.eraser),
            groups: Arc::clone(&coordinators.groups),
            transactions: Arc::clone(&coordinators.transactions),
            share_states: Arc::clone(&coordinators.share_states),
            shares: Arc::clone(&coordinators.shares),
            assignments: Arc::clone(&data_plane.assignments),
            liveness: Arc::clone(&membership.liveness),
            recently_fenced: Arc::clone(&membership.recently_fenced),
            lease: Arc::clone(&base.lease),
            schemas: Arc::clone(&data_plane.schemas),
            authorizer: base.authorizer.clone(),
            quotas: Arc::clone(&base.quotas),
            links: Arc::clone(&coordinators.links),
            tiering: data_plane.tiering.clone(),
            request_metrics: Arc::clone(&base.request_metrics),
        }))
    }

    /// Builds the state that the request handlers use, one part per API family.
    pub(super) fn apis(&self, diagnostics: &Arc<Diagnostics>, telemetry: &Arc<Telemetry>) -> Apis {
        let Self { base, data_plane, coordinators, membership } = self;
        Apis {
            records: Arc::new(RecordsApi::new(
                Arc::clone(&base.node_context),
                Arc::clone(&data_plane.partitions),
                Arc::clone(&data_plane.throttles),
                Arc::clone(&coordinators.transactions),
                Arc::clone(&data_plane.schemas),
                data_plane.reader.clone(),
            )),
            groups: Arc::new(GroupsApi {
                node_context: Arc::clone(&base.node_context),
                groups: Arc::clone(&coordinators.groups),
                transactions: Arc::clone(&coordinators.transactions),
                share_states: Arc::clone(&coordinators.share_states),
                persister: Arc::clone(&coordinators.share_persister),
                partitions: Arc::clone(&data_plane.partitions),
                brokers: BrokerClient::new(Arc::clone(&base.node_context), "groups", 1),
                topics: Arc::clone(&base.topics),
            }),
            relay: Relay::new(&base.node_context),
            transactions: Arc::new(TransactionsApi {
                node_context: Arc::clone(&base.node_context),
                transactions: Arc::clone(&coordinators.transactions),
                markers: coordinators.transactions.markers(),
                groups: Arc::clone(&coordinators.groups),
                producer_ids: Arc::clone(&coordinators.producer_ids),
                producer_id_usage: Arc::clone(&base.metrics.producer_ids),
            }),
            share_states: Arc::clone(&coordinators.share_states),
            shares: Arc::new(SharesApi {
                node_context: Arc::clone(&base.node_context),
                partitions: Arc::clone(&data_plane.partitions),
                shares: Arc::clone(&coordinators.shares),
            }),
            cluster: Arc::new(ClusterApi {
                node_context: Arc::clone(&base.node_context),
                quorum: base.quorum.clone(),
                topics: Arc::clone(&base.topics),
                recently_fenced: Arc::clone(&membership.recently_fenced),
                fetchers: Arc::clone(&data_plane.fetchers),
                telemetry: Arc::clone(telemetry),
                served: APIS.iter().map(|api| api.key).collect(),
                encoded_topics: EncodedTopics::default(),
            }),
            admin: Arc::new(AdminApi {
                node_context: Arc::clone(&base.node_context),
                quorum: base.quorum.clone(),
                logs: Arc::clone(&data_plane.logs),
                partitions: Arc::clone(&data_plane.partitions),
                moves: Arc::clone(&data_plane.moves),
                quotas: Arc::clone(&base.quotas),
                links: Arc::clone(&coordinators.links),
                catalog: coordinators.catalog.clone(),
                eraser: Arc::clone(&coordinators.eraser),
                groups: Arc::clone(&coordinators.groups),
                shares: Arc::clone(&coordinators.shares),
                diagnostics: Arc::clone(diagnostics),
                storage: Arc::new(StorageQueries {
                    node_context: Arc::clone(&base.node_context),
                    partitions: Arc::clone(&data_plane.partitions),
                    cleaner: Arc::clone(&data_plane.cleaner),
                    quorum: base.quorum.clone(),
                    runs: Arc::clone(&data_plane.task_runs),
                    producer_ids: Arc::clone(&base.metrics.producer_ids),
                }),
                schemas: Arc::clone(&data_plane.schemas),
            }),
            quorum: Arc::new(QuorumApi {
                node_context: Arc::clone(&base.node_context),
                quorum: base.quorum.clone(),
                controller: Arc::clone(&base.controller),
                liveness: Arc::clone(&membership.liveness),
                refusal_log: LogRateLimiter::default(),
            }),
        }
    }

    pub(super) fn dispatch(&self, apis: Apis) -> Arc<Dispatch> {
        let Self { base, membership, .. } = self;
        Arc::new(Dispatch {
            node_context: Arc::clone(&base.node_context),
            apis: Arc::new(apis),
            controller: Arc::clone(&base.controller),
            liveness: Arc::clone(&membership.liveness),
            authorizer: base.authorizer.clone(),
            audit: base.audit.clone(),
            quotas: Arc::clone(&base.quotas),
            request_metrics: Arc::clone(&base.request_metrics),
            invalid_request_log: LogRateLimiter::default(),
        })
    }
}
