//! A node's configuration, typed: what `server.properties` and dynamic options amount to.

mod audit;
mod authorization;
mod changes;
mod cleaner;
mod delegation;
mod directories;
mod listeners;
mod otlp;
mod pipes;
mod protection;
mod quorum;
mod quotas;
mod replication;
mod roles;
mod rules;
mod sections;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use keld_types::BrokerId;

pub use audit::AuditConfig;
pub use authorization::AuthorizationConfig;
pub use cleaner::CleanerConfig;
pub use delegation::DelegationConfig;
pub use otlp::OtlpConfig;
pub use pipes::PipesConfig;
pub use protection::ProtectionConfig;
pub use quorum::{MetadataLogConfig, QuorumConfig};
pub use quotas::{QuotaConfig, QuotaWindow};
pub use replication::{ReplicationConfig, ThrottleConfig};
pub use roles::ProcessRoles;
pub use sections::{
    ConsoleConfig, ConsumerGroupDefaults, GroupDefaults, GroupRange, HttpConfig, HttpListener,
    ListenerConnections, LogManagerConfig, OffsetsConfig, RequestLimits, ShareConfig, SocketConfig,
    StateTopicConfig, StreamsGroupDefaults, TopicCreationConfig, TransactionConfig,
};
pub(crate) use sections::{GROUP_RANGES, STREAMS_ASSIGNOR, bound_names};

use crate::definition::Scope;
use crate::error::ConfigError;
use crate::listener::{Listener, ListenerName};
use crate::parsed::Parsed;
use crate::properties::Properties;
use crate::removed::check_zookeeper;
use crate::support::Warning;
use crate::topic::{TopicConfig, broker_defaults};
use crate::value::{Kind, Value};

/// Everything a node needs to know, checked: the rules of `node/rules.rs` hold.
#[derive(Clone, PartialEq, Debug)]
pub struct NodeConfig {
    /// `node.id`, the same as `broker.id`.
    pub node_id: BrokerId,
    /// `process.roles`.
    pub roles: ProcessRoles,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Every listener, controllers' included, in the order given.
    pub listeners: Vec<Listener>,
    /// What clients are told to connect to; broker listeners only.
    pub advertised_listeners: Vec<Listener>,
    /// What other nodes are told to reach the controller at.
    pub advertised_controller_listeners: Vec<Listener>,
    /// `controller.listener.names`.
    pub controller_listener_names: Vec<ListenerName>,
    /// The listener that brokers use among themselves.
    pub inter_broker_listener_name: ListenerName,
    /// How connections are protected.
    pub protection: ProtectionConfig,
    /// `log.dirs`, else `log.dir`.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, else the first of `log_dirs`.
    pub metadata_log_dir: PathBuf,
    /// Whether `metadata.log.dir` names it.
    pub is_metadata_log_dir_named: bool,
    /// Directories that get no new partitions.
    pub cordoned_log_dirs: Vec<PathBuf>,
    /// The quorum.
    pub quorum: QuorumConfig,
    /// The metadata log.
    pub metadata_log: MetadataLogConfig,
    /// What a topic has where it overrides nothing.
    pub topic_defaults: TopicConfig,
    /// The same as texts by topic option, for describing and for laying overrides over them.
    pub topic_default_values: BTreeMap<String, String>,
    /// The logs as a whole.
    pub log: LogManagerConfig,
    /// Compaction.
    pub cleaner: CleanerConfig,
    /// How topics come into being.
    pub topics: TopicCreationConfig,
    /// Sockets and connections.
    pub socket: SocketConfig,
    /// Bounds of requests.
    pub limits: RequestLimits,
    /// Groups.
    pub groups: GroupDefaults,
    /// Committed offsets.
    pub offsets: OffsetsConfig,
    /// Producers and transactions.
    pub transactions: TransactionConfig,
    /// Share groups.
    pub share: ShareConfig,
    /// Replication.
    pub replication: ReplicationConfig,
    /// Who may do what; `None` where everybody may do everything.
    pub authorization: Option<AuthorizationConfig>,
    /// Delegation tokens.
    pub delegation: DelegationConfig,
    /// What the audit log tells, and where; `None` where there is none.
    pub audit: Option<AuditConfig>,
    /// Quotas of clients.
    pub quotas: QuotaConfig,
    /// Health and metrics.
    pub http: HttpConfig,
    /// The schema registry.
    pub registry: HttpConfig,
    /// Kafka Connect's interface.
    pub connect: HttpConfig,
    /// Pipes.
    pub pipes: PipesConfig,
    /// Metrics and traces for OpenTelemetry.
    pub otlp: OtlpConfig,
    /// The console.
    pub console: ConsoleConfig,
    /// `keld.log.format` is `json`.
    pub log_as_json: bool,
    /// `keld.log.level`.
    pub log_level: String,
    /// `keld.log.slow.requests.ms`: from so long on requests are logged.
    pub log_slow_requests: Option<Duration>,
    /// What to tell the operator.
    pub warnings: Vec<Warning>,
}

impl NodeConfig {
    /// Checks and types a configuration. The error is the first one, in Kafka's words.
    pub fn from_properties(given: &Properties) -> Result<Self, ConfigError> {
        // Before the other name gets its value: the message must have the one of the file.
        for name in ["node.id", "broker.id"] {
            given.get(name).map(|id| Value::parse(name, id, Kind::Int)).transpose()?;
        }
        let given = with_node_id(given.clone());
        check_zookeeper(&given)?;
        let mut parsed = Parsed::new(Scope::Broker, given.as_map())?;
        let mut warnings = rules::check_support(&given)?;
        warnings.append(&mut parsed.warnings);
        if parsed.int("node.id") != parsed.int("broker.id") {
            return Err(ConfigError::Invalid(
                "You must set `node.id` to the same value as `broker.id`.".to_owned(),
            ));
        }
        let roles = parsed.list("process.roles");
        let roles = ProcessRoles {
            broker: roles.iter().any(|role| role == "broker"),
            controller: roles.iter().any(|role| role == "controller"),
        };
        rules::check_groups(&parsed)?;
        let quorum = QuorumConfig::new(&parsed)?;
        let listeners = listeners::Listeners::new(&parsed, &given, &quorum)?;
        let directories = directories::Directories::new(&parsed)?;
        rules::check_values(&parsed, &directories.logs)?;
        listeners.check(&parsed, roles, &quorum)?;
        let protection = ProtectionConfig::new(&parsed, &given, &listeners)?;
        warnings.extend(protection.advice(&listeners.all));
        warnings.extend(rules::advice(&parsed, &given, roles));
        warnings.extend(authorization::advice(&given));
        let http = HttpConfig::new(&parsed, &given, "keld.http.listeners")?;
        let registry = HttpConfig::new(&parsed, &given, "keld.registry.listeners")?;
        let connect = HttpConfig::new(&parsed, &given, "keld.connect.listeners")?;
        warnings.extend(connect.advice("keld.connect.listeners"));
        warnings.extend(http.advice("keld.http.listeners"));
        warnings.extend(registry.advice("keld.registry.listeners"));
        let topic_default_values = broker_defaults(&parsed);
        Ok(Self {
            node_id: BrokerId::new(parsed.int("node.id")),
            roles,
            rack: parsed.text_or_null("broker.rack").map(str::to_owned),
            advertised_controller_listeners: listeners.advertised_controller,
            advertised_listeners: listeners.advertised_broker,
            controller_listener_names: listeners.controller_names,
            inter_broker_listener_name: listeners.inter_broker,
            listeners: listeners.all,
            protection,
            metadata_log_dir: directories.metadata,
            is_metadata_log_dir_named: parsed.text_or_null("metadata.log.dir").is_some(),
            log_dirs: directories.logs,
            cordoned_log_dirs: directories.cordoned,
            quorum,
            metadata_log: MetadataLogConfig::new(&parsed),
            topic_defaults: TopicConfig::from_values(&topic_default_values)?,
            topic_default_values,
            log: LogManagerConfig::new(&parsed),
            cleaner: CleanerConfig::new(&parsed),
            topics: TopicCreationConfig::new(&parsed),
            socket: {
                let mut socket = SocketConfig::new(&parsed)?;
                socket.read_listeners(&given)?;
                warnings.extend(socket.unused_overrides());
                socket
            },
            limits: RequestLimits::new(&parsed),
            groups: GroupDefaults::new(&parsed),
            offsets: OffsetsConfig::new(&parsed),
            transactions: TransactionConfig::new(&parsed),
            share: ShareConfig::new(&parsed),
            replication: ReplicationConfig::new(&parsed),
            authorization: AuthorizationConfig::new(&parsed)?,
            delegation: DelegationConfig::new(&parsed),
            audit: AuditConfig::new(&parsed),
            quotas: QuotaConfig::new(&parsed),
            http,
            registry,
            connect,
            pipes: PipesConfig::new(&parsed, &given)?,
            otlp: OtlpConfig::new(&parsed, &given),
            console: ConsoleConfig::new(&parsed),
            log_as_json: parsed.text("keld.log.format") == "json",
            log_level: parsed.text("keld.log.level").to_owned(),
            log_slow_requests: u64::try_from(parsed.long("keld.log.slow.requests.ms"))
                .ok()
                .map(Duration::from_millis),
            warnings,
        })
    }

    /// The listeners that clients and brokers use.
    pub fn broker_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| !self.is_controller_listener(&listener.name))
    }

    /// The listeners of the controller role.
    pub fn controller_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| self.is_controller_listener(&listener.name))
    }

    /// Whether a listener belongs to the controller role.
    pub fn is_controller_listener(&self, name: &ListenerName) -> bool {
        self.controller_listener_names.contains(name)
    }
}

/// `broker.id` and `node.id` are one: each fills the other in.
pub(crate) fn with_node_id(mut properties: Properties) -> Properties {
    for (from, to) in [("broker.id", "node.id"), ("node.id", "broker.id")] {
        if let (Some(id), false) = (properties.get(from), properties.contains(to)) {
            let id = id.to_owned();
            properties.set(to, id);
        }
    }
    properties
}

#[cfg(test)]
mod tests;
