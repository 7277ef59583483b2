//! The groups of related settings that make up `NodeConfig`, such as socket, log, group and
//! transaction settings, each parsed into a struct.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::listeners::parse_map;
use crate::error::ConfigError;
use crate::listener::{HostPort, SecurityProtocol};
use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::support_level::Warning;
use crate::synonyms::listener_base_name;
use crate::tls_sasl::{ClientAuth, ListenerSecurityOptions, SslOptions};

/// Log manager settings: retention checks, flushes, checkpoints and recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogManagerConfig {
    /// The threads per log directory for recovery at startup and closing at shutdown.
    pub num_recovery_threads_per_data_dir: i32,
    /// How often retention looks for segments to delete.
    pub retention_check_interval_ms: i64,
    /// The interval between checks for logs that are due for a flush.
    pub flush_scheduler_interval_ms: i64,
    /// The interval between recovery point checkpoints.
    pub flush_offset_checkpoint_interval_ms: i32,
    /// The interval between log start offset checkpoints.
    pub flush_start_offset_checkpoint_interval_ms: i32,
    /// The delay after startup before the periodic log tasks first run.
    pub initial_task_delay_ms: i64,
    /// The free space to keep on each log directory's volume, in bytes.
    pub disk_free_min_bytes: i64,
    /// `keld.journal.bytes`: the size limit of each log directory's write-ahead journal, which
    /// makes small appends to many partitions durable with one disk write. 0 disables the journal.
    pub journal_bytes: i64,
    /// `keld.scrub.bytes.per.second`: the read rate of the background scrub. 0 disables it.
    pub scrub_bytes_per_second: i64,
    /// `keld.scrub.interval.ms`: the time between the starts of two scrubs.
    pub scrub_interval_ms: i64,
    /// `log.dir.failure.timeout.ms`: how long Kafka lets a failed log directory go unreported to
    /// the controller before it shuts down. The option has no effect in Keld.
    pub dir_failure_timeout_ms: i64,
}

impl LogManagerConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            num_recovery_threads_per_data_dir: parsed.int("num.recovery.threads.per.data.dir"),
            retention_check_interval_ms: parsed.long("log.retention.check.interval.ms"),
            flush_scheduler_interval_ms: parsed.long("log.flush.scheduler.interval.ms"),
            flush_offset_checkpoint_interval_ms: parsed
                .int("log.flush.offset.checkpoint.interval.ms"),
            flush_start_offset_checkpoint_interval_ms: parsed
                .int("log.flush.start.offset.checkpoint.interval.ms"),
            initial_task_delay_ms: parsed.long("log.initial.task.delay.ms"),
            disk_free_min_bytes: parsed.long("keld.disk.free.min.bytes"),
            scrub_bytes_per_second: parsed.long("keld.scrub.bytes.per.second"),
            scrub_interval_ms: parsed.long("keld.scrub.interval.ms"),
            journal_bytes: match parsed.boolean("keld.disk.zeros.ahead") {
                true => parsed.long("keld.journal.bytes"),
                false => 0,
            },
            dir_failure_timeout_ms: parsed.long("log.dir.failure.timeout.ms"),
        }
    }
}

/// Topic creation and deletion settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicCreationConfig {
    /// Whether a topic is created when a producer or consumer first uses it.
    pub auto_create_topics_enable: bool,
    /// The names that are never created automatically.
    pub auto_create_exclude: Vec<String>,
    /// The default partition count of new topics.
    pub num_partitions: i32,
    /// The default replication factor of new topics.
    pub default_replication_factor: i32,
    /// `keld.internal.topics.min.replicas`: a broker that joins the cluster adds itself as a
    /// replica to Keld's internal topics, such as `_schemas`, if they have fewer replicas than
    /// this.
    pub internal_replicas_min: i32,
    /// Whether topic names that differ only in case collide.
    pub names_ignore_case: bool,
    /// Whether topics may be deleted.
    pub delete_topic_enable: bool,
    /// How long after its deletion a topic can still be undeleted, in milliseconds. With 0, a
    /// deleted topic's data is not kept.
    pub delete_grace_ms: i64,
    /// The ids of the deleted topics to erase without waiting for the grace period.
    pub purged_ids: Vec<String>,
}

impl TopicCreationConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            auto_create_topics_enable: parsed.boolean("auto.create.topics.enable"),
            auto_create_exclude: parsed.list(crate::topic_rename::AUTO_CREATE_EXCLUDE).to_vec(),
            num_partitions: parsed.int("num.partitions"),
            default_replication_factor: parsed.int("default.replication.factor"),
            internal_replicas_min: parsed.int("keld.internal.topics.min.replicas"),
            names_ignore_case: parsed.boolean("keld.topic.names.ignore.case"),
            delete_topic_enable: parsed.boolean("delete.topic.enable"),
            delete_grace_ms: parsed.long("keld.topic.delete.grace.ms"),
            purged_ids: parsed.list(crate::undelete::Undelete::PURGED_IDS).to_vec(),
        }
    }
}

/// Socket settings and connection limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SocketConfig {
    /// The socket send buffer size. −1 uses the OS default.
    pub send_buffer_bytes: i32,
    /// The TCP congestion control algorithm. Empty uses the OS default.
    pub congestion_control: String,
    /// The maximum request size, in bytes.
    pub request_max_bytes: i32,
    /// The listen backlog: connections waiting to be accepted.
    pub listen_backlog_size: i32,
    /// The maximum number of open connections on the node.
    pub max_connections: i32,
    /// The maximum number of new connections per second.
    pub max_connection_creation_rate: i32,
    /// The connection settings that individual listeners override, by lower-case listener name.
    pub listeners: BTreeMap<String, ListenerConnections>,
    /// The maximum number of open connections per IP address.
    pub max_connections_per_ip: i32,
    /// Overrides of the per-IP limit, by address or host name.
    pub max_connections_per_ip_overrides: BTreeMap<String, i32>,
    /// The idle time after which a connection is closed. Negative disables the timeout.
    pub connections_max_idle_ms: i64,
    /// The timeout for the TLS handshake and SASL authentication together.
    pub handshake_timeout_ms: i32,
    /// The maximum number of connections that may be in their TLS or SASL handshake at the same
    /// time.
    pub max_handshakes: i32,
    /// How long the node waits for the rest of a partly received request, in milliseconds. Within
    /// this time, the client must complete the request or send another 64 KiB of it.
    pub receive_timeout_ms: i32,
    /// The maximum number of open connections per principal.
    pub max_connections_per_principal: i32,
    /// The memory budget for all requests, in bytes. If it is zero or negative, the budget is a
    /// fraction of the machine's memory.
    pub queued_max_request_bytes: i64,
    /// `num.network.threads`: Kafka's network thread count. Keld parses it but does not size its
    /// thread pools by it.
    pub num_network_threads: i32,
    /// `num.io.threads`: Kafka's request handler thread count. Keld parses it but does not size its
    /// thread pools by it.
    pub num_io_threads: i32,
}

/// A listener's connection overrides (`listener.name.<name>.<option>`).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerConnections {
    /// The maximum number of open connections, if limited.
    pub max_connections: Option<i32>,
    /// The maximum number of new connections per second, if limited.
    pub max_connection_creation_rate: Option<i32>,
    /// The TCP congestion control algorithm for this listener, if it overrides the node's setting.
    pub congestion_control: Option<String>,
}

/// The socket options that can be overridden per listener.
pub(super) const LISTENER_SOCKET_OPTIONS: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", CONGESTION_CONTROL];
const CONGESTION_CONTROL: &str = "keld.tcp.congestion.control";

impl SocketConfig {
    /// Warns about entries of `max.connections.per.ip.overrides` that use a host name. They have no
    /// effect, because Keld does not resolve host names.
    pub(super) fn unused_overrides(&self) -> impl Iterator<Item = Warning> {
        let hosts = self.max_connections_per_ip_overrides.keys();
        hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(|host| Warning {
            name: "max.connections.per.ip.overrides".to_owned(),
            message: format!(
                "has no effect for {host}: host names are not resolved, so use its IP address"
            ),
        })
    }

    /// Reads the per-listener connection settings (`listener.name.<name>.<option>`) from `given`.
    pub(super) fn read_listeners(&mut self, given: &Properties) -> Result<(), ConfigError> {
        for (name, value) in given.iter() {
            let Some(base) =
                listener_base_name(name).filter(|base| LISTENER_SOCKET_OPTIONS.contains(base))
            else {
                continue;
            };
            let listener = name.trim_start_matches("listener.name.").trim_end_matches(base);
            let own = self.listeners.entry(listener.trim_end_matches('.').to_lowercase());
            let own = own.or_default();
            if base == CONGESTION_CONTROL {
                own.congestion_control = Some(value.trim().to_owned());
                continue;
            }
            let number = match value.trim().parse::<i32>() {
                Ok(number) if number >= 0 => number,
                Ok(_) => return Err(ConfigError::value(name, value, "Value must be at least 0")),
                Err(_) => {
                    return Err(ConfigError::value(name, value, "Not a number of type INT"));
                }
            };
            match base {
                "max.connections" => own.max_connections = Some(number),
                _ => own.max_connection_creation_rate = Some(number),
            }
        }
        Ok(())
    }

    pub(super) fn new(parsed: &Parsed) -> Result<Self, ConfigError> {
        let overrides = "max.connections.per.ip.overrides";
        let mut by_address = BTreeMap::new();
        for (address, count) in parse_map(overrides, parsed.text(overrides))? {
            let count = count
                .parse()
                .map_err(|_| ConfigError::value(overrides, &count, "Not a number of type INT"))?;
            by_address.insert(address, count);
        }
        Ok(Self {
            send_buffer_bytes: parsed.int("socket.send.buffer.bytes"),
            congestion_control: parsed.text(CONGESTION_CONTROL).to_owned(),
            request_max_bytes: parsed.int("socket.request.max.bytes"),
            listen_backlog_size: parsed.int("socket.listen.backlog.size"),
            max_connections: parsed.int("max.connections"),
            max_connection_creation_rate: parsed.int("max.connection.creation.rate"),
            listeners: BTreeMap::new(),
            max_connections_per_ip: parsed.int("max.connections.per.ip"),
            max_connections_per_ip_overrides: by_address,
            connections_max_idle_ms: parsed.long("connections.max.idle.ms"),
            handshake_timeout_ms: parsed.int("keld.handshake.timeout.ms"),
            max_handshakes: parsed.int("keld.max.handshakes"),
            receive_timeout_ms: parsed.int("keld.receive.timeout.ms"),
            max_connections_per_principal: parsed.int("keld.max.connections.per.principal"),
            queued_max_request_bytes: parsed.long("queued.max.request.bytes"),
            num_network_threads: parsed.int("num.network.threads"),
            num_io_threads: parsed.int("num.io.threads"),
        })
    }
}

/// Request size limits, timeouts and API version settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestLimits {
    /// The maximum size of a fetch response, in bytes.
    pub fetch_max_bytes: i32,
    /// The maximum number of cached fetch sessions.
    pub max_incremental_fetch_session_cache_slots: i32,
    /// The total size in bytes of the in-memory caches that hold each partition's most recent
    /// batches.
    pub tail_bytes_max: i32,
    /// The maximum number of partitions in a DescribeTopicPartitions response.
    pub max_request_partition_size_limit: i32,
    /// The timeout of inter-node requests.
    pub request_timeout_ms: i32,
    /// The maximum size of a client metrics push, in bytes.
    pub telemetry_max_bytes: i32,
    /// Whether API versions that Kafka marks unstable are offered.
    pub unstable_api_versions_enable: bool,
    /// Whether the configuration enables the feature levels that Kafka marks unstable. Keld never
    /// runs such levels, so this setting only changes the wording of the error that rejects them.
    pub unstable_feature_versions_enable: bool,
}

impl RequestLimits {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            fetch_max_bytes: parsed.int("fetch.max.bytes"),
            max_incremental_fetch_session_cache_slots: parsed
                .int("max.incremental.fetch.session.cache.slots"),
            tail_bytes_max: parsed.int("keld.tail.bytes.max"),
            max_request_partition_size_limit: parsed.int("max.request.partition.size.limit"),
            request_timeout_ms: parsed.int("request.timeout.ms"),
            telemetry_max_bytes: parsed.int("telemetry.max.bytes"),
            unstable_api_versions_enable: parsed.boolean("unstable.api.versions.enable"),
            unstable_feature_versions_enable: parsed.boolean("unstable.feature.versions.enable"),
        }
    }
}

/// The broker's default for a numeric group option, and the minimum and maximum that an individual
/// group may set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupRange {
    /// The broker's default for this group config option. It applies to groups that do not override
    /// it.
    pub default: i32,
    /// The smallest value to which a group may override this group config option.
    pub min: i32,
    /// The largest value to which a group may override this group config option.
    pub max: i32,
}

/// Broker-level group defaults and the bounds for per-group overrides.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDefaults {
    /// The shortest session timeout that a member of a classic consumer group may request, in
    /// milliseconds.
    pub min_session_timeout_ms: i32,
    /// The longest session timeout that a member of a classic consumer group may request, in
    /// milliseconds.
    pub max_session_timeout_ms: i32,
    /// How long the coordinator waits for more members to join a new or empty classic group before
    /// the first rebalance, in milliseconds.
    pub initial_rebalance_delay_ms: i32,
    /// The maximum number of members in a classic group.
    pub max_size: i32,
    /// How long the group coordinator accumulates records before it writes them, in milliseconds.
    /// With −1, the time adapts to the load.
    pub append_linger_ms: i32,
    /// `group.coordinator.threads`: Kafka's group coordinator thread count. Keld parses it but does
    /// not size its thread pools by it.
    pub coordinator_threads: i32,
    /// The default and bounds of each group option, such as `consumer.session.timeout.ms`.
    pub ranges: BTreeMap<&'static str, GroupRange>,
    /// Settings for KIP-848 consumer groups.
    pub consumer: ConsumerGroupDefaults,
    /// Settings for streams groups.
    pub streams: StreamsGroupDefaults,
}

/// Broker-level settings for streams groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupDefaults {
    /// Whether the rebalance protocol for Kafka Streams groups is enabled.
    pub is_offered: bool,
    /// The maximum number of members in a streams group.
    pub max_size: i32,
    /// The client tags used for rack-aware task assignment in streams groups that do not set their
    /// own.
    pub rack_aware_tags: Vec<String>,
    /// The changelog lag in records up to which a standby task of a streams group counts as caught
    /// up.
    pub acceptable_recovery_lag: i64,
}

/// Broker-level settings for KIP-848 consumer groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupDefaults {
    /// Whether the KIP-848 `consumer` rebalance protocol is enabled.
    pub is_offered: bool,
    /// The maximum number of members in a KIP-848 consumer group.
    pub max_size: i32,
    /// The names of the server-side partition assignors that consumer groups may use. The first is
    /// the default.
    pub assignors: Vec<&'static str>,
    /// Whether a non-empty classic group can be upgraded to a consumer group.
    pub allows_upgrade: bool,
    /// Whether a non-empty consumer group can be downgraded to a classic group.
    pub allows_downgrade: bool,
    /// The maximum interval between refreshes of regex subscriptions.
    pub regex_refresh_interval_ms: i32,
}

/// The only assignor for streams groups.
pub(crate) const STREAMS_ASSIGNOR: &str = "sticky";

pub(super) const CONSUMER_ASSIGNORS: &str = "group.consumer.assignors";

/// Resolves a consumer group assignor from its short name or Kafka class name.
pub(super) fn assignor(text: &str) -> Option<&'static str> {
    match text {
        "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => {
            Some("uniform")
        }
        "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some("range"),
        _class => None,
    }
}

impl ConsumerGroupDefaults {
    fn new(parsed: &Parsed) -> Self {
        let policy = parsed.text("group.consumer.migration.policy").to_lowercase();
        let protocols = parsed.list("group.coordinator.rebalance.protocols");
        let assignors = parsed.list(CONSUMER_ASSIGNORS).iter();
        Self {
            is_offered: protocols.iter().any(|protocol| protocol == "consumer"),
            max_size: parsed.int("group.consumer.max.size"),
            assignors: assignors.filter_map(|text| assignor(text)).collect(),
            allows_upgrade: matches!(&*policy, "upgrade" | "bidirectional"),
            allows_downgrade: matches!(&*policy, "downgrade" | "bidirectional"),
            regex_refresh_interval_ms: parsed.int("group.consumer.regex.refresh.interval.ms"),
        }
    }
}

/// The numeric group options for which the broker's configuration sets a minimum and a maximum.
/// Each entry is `(group option, prefix, suffix)`. The broker options for the limits are normally
/// named `<prefix>min.<suffix>` and `<prefix>max.<suffix>`, such as
/// `group.consumer.min.session.timeout.ms`.
pub(crate) const GROUP_RANGES: [(&str, &str, &str); 16] = [
    ("consumer.session.timeout.ms", "group.consumer.", "session.timeout.ms"),
    ("consumer.heartbeat.interval.ms", "group.consumer.", "heartbeat.interval.ms"),
    ("consumer.assignment.interval.ms", "group.consumer.", "assignment.interval.ms"),
    ("share.session.timeout.ms", "group.share.", "session.timeout.ms"),
    ("share.heartbeat.interval.ms", "group.share.", "heartbeat.interval.ms"),
    ("share.assignment.interval.ms", "group.share.", "assignment.interval.ms"),
    ("share.record.lock.duration.ms", "group.share.", "record.lock.duration.ms"),
    ("share.delivery.count.limit", "group.share.", "delivery.count.limit"),
    ("share.partition.max.record.locks", "group.share.", "partition.max.record.locks"),
    ("streams.session.timeout.ms", "group.streams.", "session.timeout.ms"),
    ("streams.heartbeat.interval.ms", "group.streams.", "heartbeat.interval.ms"),
    ("streams.assignment.interval.ms", "group.streams.", "assignment.interval.ms"),
    ("streams.num.standby.replicas", "group.streams.", "num.standby.replicas"),
    ("streams.initial.rebalance.delay.ms", "group.streams.", "initial.rebalance.delay.ms"),
    ("streams.task.offset.interval.ms", "group.streams.", "task.offset.interval.ms"),
    ("streams.num.warmup.replicas", "group.streams.", "num.warmup.replicas"),
];

/// The names of the broker options that hold a group option's minimum and maximum, if any.
pub(crate) fn bound_names(
    option: &str,
    prefix: &str,
    end: &str,
) -> (Option<String>, Option<String>) {
    match option {
        "streams.num.standby.replicas" => (None, Some(format!("{prefix}max.standby.replicas"))),
        "streams.num.warmup.replicas" => (None, Some(format!("{prefix}max.warmup.replicas"))),
        "streams.task.offset.interval.ms" => (Some(format!("{prefix}min.{end}")), None),
        "streams.initial.rebalance.delay.ms" => (None, None),
        _ => (Some(format!("{prefix}min.{end}")), Some(format!("{prefix}max.{end}"))),
    }
}

impl GroupDefaults {
    pub(super) fn new(parsed: &Parsed) -> Self {
        let ranges = GROUP_RANGES.into_iter().map(|(option, prefix, end)| {
            let (min, max) = bound_names(option, prefix, end);
            let range = GroupRange {
                default: parsed.int(&format!("{prefix}{end}")),
                min: min.map_or(0, |name| parsed.int(&name)),
                max: max.map_or(i32::MAX, |name| parsed.int(&name)),
            };
            (option, range)
        });
        let protocols = parsed.list("group.coordinator.rebalance.protocols");
        Self {
            min_session_timeout_ms: parsed.int("group.min.session.timeout.ms"),
            max_session_timeout_ms: parsed.int("group.max.session.timeout.ms"),
            initial_rebalance_delay_ms: parsed.int("group.initial.rebalance.delay.ms"),
            max_size: parsed.int("group.max.size"),
            append_linger_ms: parsed.int("group.coordinator.append.linger.ms"),
            coordinator_threads: parsed.int("group.coordinator.threads"),
            ranges: ranges.collect(),
            consumer: ConsumerGroupDefaults::new(parsed),
            streams: StreamsGroupDefaults {
                is_offered: protocols.iter().any(|protocol| protocol == "streams"),
                max_size: parsed.int("group.streams.max.size"),
                rack_aware_tags: parsed.list("group.streams.rack.aware.assignment.tags").to_vec(),
                acceptable_recovery_lag: parsed.long("group.streams.acceptable.recovery.lag"),
            },
        }
    }
}

/// The partition count, replication factor and segment size of a coordinator's internal topic, such
/// as `__consumer_offsets`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateTopicConfig {
    /// The partition count of the coordinator's internal topic.
    pub num_partitions: i32,
    /// The replication factor of the coordinator's internal topic.
    pub replication_factor: i16,
    /// The segment size of the coordinator's internal topic, in bytes.
    pub segment_bytes: i32,
}

/// Settings for committed offset storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetsConfig {
    /// The partition count, replication factor and segment size of `__consumer_offsets`.
    pub topic: StateTopicConfig,
    /// The compression codec ID of the offsets topic. 0 is none.
    pub topic_compression_codec: i32,
    /// The bytes read at a time when the coordinator loads a partition of `__consumer_offsets`.
    pub load_buffer_size: i32,
    /// The timeout for replicating an offset commit.
    pub commit_timeout_ms: i32,
    /// The maximum size of an offset's metadata, in bytes.
    pub metadata_max_bytes: i32,
    /// How long the offsets of an empty group are retained.
    pub retention_minutes: i32,
    /// The interval between checks for expired offsets.
    pub retention_check_interval_ms: i64,
}

impl OffsetsConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            topic: StateTopicConfig {
                num_partitions: parsed.int("offsets.topic.num.partitions"),
                replication_factor: parsed.short("offsets.topic.replication.factor"),
                segment_bytes: parsed.int("offsets.topic.segment.bytes"),
            },
            topic_compression_codec: parsed.int("offsets.topic.compression.codec"),
            load_buffer_size: parsed.int("offsets.load.buffer.size"),
            commit_timeout_ms: parsed.int("offsets.commit.timeout.ms"),
            metadata_max_bytes: parsed.int("offset.metadata.max.bytes"),
            retention_minutes: parsed.int("offsets.retention.minutes"),
            retention_check_interval_ms: parsed.long("offsets.retention.check.interval.ms"),
        }
    }
}

/// Producer ID and transaction settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionConfig {
    /// The inactivity time after which a producer ID expires.
    pub producer_id_expiration_ms: i32,
    /// The interval between checks for expired producer IDs.
    pub producer_id_expiration_check_interval_ms: i32,
    /// `keld.producer.ids.per.minute`: the limit on new producer IDs per user and host.
    pub producer_ids_per_minute: i32,
    /// The partition count, replication factor and segment size of `__transaction_state`.
    pub topic: StateTopicConfig,
    /// The `min.insync.replicas` of `__transaction_state`.
    pub topic_min_isr: i32,
    /// The bytes read at a time when the coordinator loads a partition of `__transaction_state`.
    pub load_buffer_size: i32,
    /// The largest transaction timeout that a producer may request.
    pub max_timeout_ms: i32,
    /// Whether an external coordinator may keep transactions open indefinitely (two-phase commit).
    pub two_phase_commit_enable: bool,
    /// The interval between checks for timed-out transactions.
    pub timeout_check_interval_ms: i32,
    /// The inactivity time after which a transactional ID expires.
    pub transactional_id_expiration_ms: i32,
    /// The interval between checks for expired transactional IDs.
    pub expiration_check_interval_ms: i32,
    /// Whether a partition leader asks the transaction coordinator to confirm that the partition is
    /// part of the transaction, before it appends the transaction's first batch.
    pub partition_verification_enable: bool,
    /// How long the broker holds a request of a new transaction while the same producer's previous
    /// transaction is still completing, in milliseconds. After that, the client must retry.
    pub retry_backoff_max_ms: i32,
}

impl TransactionConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            producer_id_expiration_ms: parsed.int("producer.id.expiration.ms"),
            producer_id_expiration_check_interval_ms: parsed
                .int("producer.id.expiration.check.interval.ms"),
            producer_ids_per_minute: parsed.int("keld.producer.ids.per.minute"),
            topic: StateTopicConfig {
                num_partitions: parsed.int("transaction.state.log.num.partitions"),
                replication_factor: parsed.short("transaction.state.log.replication.factor"),
                segment_bytes: parsed.int("transaction.state.log.segment.bytes"),
            },
            topic_min_isr: parsed.int("transaction.state.log.min.isr"),
            load_buffer_size: parsed.int("transaction.state.log.load.buffer.size"),
            max_timeout_ms: parsed.int("transaction.max.timeout.ms"),
            two_phase_commit_enable: parsed.boolean("transaction.two.phase.commit.enable"),
            timeout_check_interval_ms: parsed
                .int("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            transactional_id_expiration_ms: parsed.int("transactional.id.expiration.ms"),
            expiration_check_interval_ms: parsed
                .int("transaction.remove.expired.transaction.cleanup.interval.ms"),
            partition_verification_enable: parsed
                .boolean("transaction.partition.verification.enable"),
            retry_backoff_max_ms: parsed.int("add.partitions.to.txn.retry.backoff.max.ms"),
        }
    }
}

/// Share coordinator and share group settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareConfig {
    /// The partition count, replication factor and segment size of `__share_group_state`.
    pub topic: StateTopicConfig,
    /// The `min.insync.replicas` of `__share_group_state`.
    pub topic_min_isr: i32,
    /// The compression codec ID of `__share_group_state`.
    pub topic_compression_codec: i32,
    /// The bytes read at a time when the coordinator loads a partition of `__share_group_state`.
    pub load_buffer_size: i32,
    /// The timeout in milliseconds for the share coordinator's writes to `__share_group_state` to
    /// be committed.
    pub write_timeout_ms: i32,
    /// The number of update records between two snapshots of a share partition.
    pub updates_per_snapshot: i32,
    /// The interval at which the snapshots of idle share partitions are rewritten.
    pub cold_snapshot_interval_ms: i32,
    /// The interval in milliseconds at which the share coordinator deletes obsolete records from
    /// `__share_group_state`.
    pub prune_interval_ms: i32,
    /// The maximum number of members per share group.
    pub max_group_size: i32,
    /// The backoff before share partition initialization is retried.
    pub initialize_retry_interval_ms: i32,
    /// The maximum number of share sessions.
    pub max_share_sessions: i32,
    /// Whether a share group's dead-letter topic is created on first use if it does not exist.
    pub dead_letters_auto_create: bool,
    /// The prefix with which the name of a share group's dead-letter topic must start.
    pub dead_letters_prefix: String,
}

impl ShareConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            topic: StateTopicConfig {
                num_partitions: parsed.int("share.coordinator.state.topic.num.partitions"),
                replication_factor: parsed
                    .short("share.coordinator.state.topic.replication.factor"),
                segment_bytes: parsed.int("share.coordinator.state.topic.segment.bytes"),
            },
            topic_min_isr: parsed.int("share.coordinator.state.topic.min.isr"),
            topic_compression_codec: parsed.int("share.coordinator.state.topic.compression.codec"),
            load_buffer_size: parsed.int("share.coordinator.load.buffer.size"),
            write_timeout_ms: parsed.int("share.coordinator.write.timeout.ms"),
            updates_per_snapshot: parsed
                .int("share.coordinator.snapshot.update.records.per.snapshot"),
            cold_snapshot_interval_ms: parsed
                .int("share.coordinator.cold.partition.snapshot.interval.ms"),
            prune_interval_ms: parsed.int("share.coordinator.state.topic.prune.interval.ms"),
            max_group_size: parsed.int("group.share.max.size"),
            initialize_retry_interval_ms: parsed.int("group.share.initialize.retry.interval.ms"),
            max_share_sessions: parsed.int("group.share.max.share.sessions"),
            dead_letters_auto_create: parsed
                .boolean("errors.deadletterqueue.auto.create.topics.enable"),
            dead_letters_prefix: parsed.text("errors.deadletterqueue.topic.name.prefix").to_owned(),
        }
    }
}

/// Web console settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsoleConfig {
    /// `keld.console.enable`: whether the node serves the web console.
    pub is_enabled: bool,
    /// `keld.console.hosts`: the host names under which the web console may be reached, in addition
    /// to those of the node's listeners.
    pub hosts: Vec<String>,
    /// `keld.console.mask.fields`: the JSON fields and headers that viewers do not see in records.
    pub masked_fields: Vec<String>,
}

impl ConsoleConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            is_enabled: parsed.boolean("keld.console.enable"),
            hosts: parsed.list("keld.console.hosts").to_vec(),
            masked_fields: parsed.list("keld.console.mask.fields").to_vec(),
        }
    }
}

/// The address and TLS options of an HTTP listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpListener {
    /// The host and port on which the HTTP listener accepts connections.
    pub at: HostPort,
    /// The TLS options, for `https://` listeners.
    pub ssl: Option<SslOptions>,
}

/// The listeners of one HTTP service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpConfig {
    /// The listeners on which the HTTP service is served. The service is disabled if there are
    /// none.
    pub listeners: Vec<HttpListener>,
    /// Whether the HTTP service's listeners were set explicitly in the configuration. If they were,
    /// a port that is already in use is an error. For the default listeners it is only a warning.
    pub explicit: bool,
}

impl HttpConfig {
    /// Parses the option `name`, which lists the addresses of one HTTP service. HTTPS listeners use
    /// the `ssl.*` options, overridden by `listener.name.https.ssl.*`.
    pub(super) fn new(
        parsed: &Parsed,
        given: &Properties,
        name: &str,
    ) -> Result<Self, ConfigError> {
        let mut listeners = Vec::new();
        for text in parsed.list(name) {
            let Some(at) = HostPort::parse(text) else { continue };
            let scheme = text.split("://").next().unwrap_or_default();
            let ssl = if scheme.eq_ignore_ascii_case("https") {
                ListenerSecurityOptions::new("https", SecurityProtocol::Ssl, given)?
                    .protection()?
                    .ssl
            } else {
                None
            };
            listeners.push(HttpListener { at, ssl });
        }
        Ok(Self { listeners, explicit: given.contains(name) })
    }

    /// Warns about non-loopback listeners that do not require a client certificate.
    pub(super) fn advice(&self, name: &str) -> Vec<Warning> {
        let is_open = |listener: &&HttpListener| {
            let client_auth = listener.ssl.as_ref().map(|ssl| ssl.client_auth);
            !listener.at.is_local() && client_auth != Some(ClientAuth::Required)
        };
        let warning = |listener: &HttpListener| Warning {
            name: name.to_owned(),
            message: format!(
                "has {}, which accepts connections from other hosts without a client certificate: \
                 use https:// with ssl.client.auth=required, or a loopback address",
                listener.at
            ),
        };
        self.listeners.iter().filter(is_open).map(warning).collect()
    }
}
