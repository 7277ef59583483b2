//! The sections of a node's configuration, each the typed form of a family of options.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::listeners::parse_map;
use crate::error::ConfigError;
use crate::listener::{HostPort, SecurityProtocol};
use crate::parsed::Parsed;
use crate::properties::Properties;
use crate::protection::{ClientAuth, OfListener, SslOptions};
use crate::support::Warning;
use crate::synonyms::listener_base_name;

/// The logs as a whole: checks, flushes, checkpoints, recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogManagerConfig {
    /// Threads a directory is recovered and closed with.
    pub num_recovery_threads_per_data_dir: i32,
    /// How often retention looks for segments to delete.
    pub retention_check_interval_ms: i64,
    /// How often logs are looked at for a flush that is due.
    pub flush_scheduler_interval_ms: i64,
    /// How often recovery points are written down.
    pub flush_offset_checkpoint_interval_ms: i32,
    /// How often log start offsets are written down.
    pub flush_start_offset_checkpoint_interval_ms: i32,
    /// Wait after the start before the first of these tasks.
    pub initial_task_delay_ms: i64,
    /// Space that records never fill on a log directory's volume.
    pub disk_free_min_bytes: i64,
    /// Many small syncs are made shorter by zeros behind the last batch.
    pub disk_zeros_ahead: bool,
    /// How long a failed directory may go unreported to the controller.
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
            disk_zeros_ahead: parsed.boolean("keld.disk.zeros.ahead"),
            dir_failure_timeout_ms: parsed.long("log.dir.failure.timeout.ms"),
        }
    }
}

/// How topics come into being and go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicCreationConfig {
    /// A topic that a producer or consumer names is created.
    pub auto_create_topics_enable: bool,
    /// Partitions where a request leaves it open.
    pub num_partitions: i32,
    /// Replicas where a request leaves it open.
    pub default_replication_factor: i32,
    /// Topics may be deleted.
    pub delete_topic_enable: bool,
}

impl TopicCreationConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            auto_create_topics_enable: parsed.boolean("auto.create.topics.enable"),
            num_partitions: parsed.int("num.partitions"),
            default_replication_factor: parsed.int("default.replication.factor"),
            delete_topic_enable: parsed.boolean("delete.topic.enable"),
        }
    }
}

/// Sockets and connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SocketConfig {
    /// Send buffer; −1 leaves it to the system.
    pub send_buffer_bytes: i32,
    /// The algorithm of TCP congestion control; empty leaves it to the system.
    pub congestion_control: String,
    /// Largest request.
    pub request_max_bytes: i32,
    /// Connections waiting to be accepted.
    pub listen_backlog_size: i32,
    /// Open connections of the whole node.
    pub max_connections: i32,
    /// New connections a second.
    pub max_connection_creation_rate: i32,
    /// The same two of single listeners, by name in lower case.
    pub listeners: BTreeMap<String, ListenerConnections>,
    /// Open connections of one address.
    pub max_connections_per_ip: i32,
    /// Exceptions to that, by address or host name.
    pub max_connections_per_ip_overrides: BTreeMap<String, i32>,
    /// Idle connections are closed after this; negative for never.
    pub connections_max_idle_ms: i64,
    /// Longest time for TLS and a login together.
    pub handshake_timeout_ms: i32,
    /// Connections at once that are at it.
    pub max_handshakes: i32,
    /// Longest time in which a request must be whole or bring 64 KiB more.
    pub receive_timeout_ms: i32,
    /// Open connections of one user.
    pub max_connections_per_principal: i32,
    /// Memory of all requests together; a part of the machine's when it is not above 0.
    pub queued_max_request_bytes: i64,
    /// Threads asked for; advice only.
    pub num_network_threads: i32,
    /// Request handler threads asked for; advice only.
    pub num_io_threads: i32,
}

/// What one listener allows: `listener.name.<name>.<option>`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerConnections {
    /// Its open connections, where they are limited.
    pub max_connections: Option<i32>,
    /// Its new connections a second, where they are limited.
    pub max_connection_creation_rate: Option<i32>,
    /// Its algorithm of TCP congestion control.
    pub congestion_control: Option<String>,
}

/// The options of single listeners that have an effect.
pub(super) const OF_LISTENERS: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", CONGESTION_CONTROL];
const CONGESTION_CONTROL: &str = "keld.tcp.congestion.control";

impl SocketConfig {
    /// Exceptions for hosts by name have no effect: names are not looked up.
    pub(super) fn unused_overrides(&self) -> impl Iterator<Item = Warning> {
        let hosts = self.max_connections_per_ip_overrides.keys();
        hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(|host| Warning {
            name: "max.connections.per.ip.overrides".to_owned(),
            message: format!("has no effect for {host}: give its address, names are not looked up"),
        })
    }

    /// Reads the options of single listeners.
    pub(super) fn read_listeners(&mut self, given: &Properties) -> Result<(), ConfigError> {
        for (name, value) in given.iter() {
            let Some(base) = listener_base_name(name).filter(|base| OF_LISTENERS.contains(base))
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

/// Bounds of requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestLimits {
    /// Most bytes of one fetch answer.
    pub fetch_max_bytes: i32,
    /// Fetch sessions kept.
    pub max_incremental_fetch_session_cache_slots: i32,
    /// What the ends of all partitions in memory may hold.
    pub tail_bytes_max: i32,
    /// Most partitions of one DescribeTopicPartitions answer.
    pub max_request_partition_size_limit: i32,
    /// Longest wait for an answer between nodes.
    pub request_timeout_ms: i32,
    /// Most bytes of one push of client metrics.
    pub telemetry_max_bytes: i32,
    /// Versions that Kafka marks unstable are offered.
    pub unstable_api_versions_enable: bool,
    /// Feature levels that Kafka marks unstable are allowed.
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

/// A default with the bounds that a group's override must keep.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupRange {
    /// What a group has that overrides nothing.
    pub default: i32,
    /// Smallest override.
    pub min: i32,
    /// Largest override.
    pub max: i32,
}

/// What groups have where they override nothing, and the bounds of overrides.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDefaults {
    /// Shortest session timeout of a classic member.
    pub min_session_timeout_ms: i32,
    /// Longest session timeout of a classic member.
    pub max_session_timeout_ms: i32,
    /// How long an empty classic group waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// Most members of a classic group.
    pub max_size: i32,
    /// Wait before coordinator records are written; −1 adapts to load.
    pub append_linger_ms: i32,
    /// Shards work on this many threads; advice only.
    pub coordinator_threads: i32,
    /// By group option (`consumer.session.timeout.ms`): default and bounds, from `group.*`.
    pub ranges: BTreeMap<&'static str, GroupRange>,
    /// Consumer groups.
    pub consumer: ConsumerGroupDefaults,
    /// Streams groups.
    pub streams: StreamsGroupDefaults,
}

/// What holds for all streams groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupDefaults {
    /// Whether their protocol is offered.
    pub is_offered: bool,
    /// Most members.
    pub max_size: i32,
    /// Tags that members are asked for, where a group names none.
    pub rack_aware_tags: Vec<String>,
    /// Records that a copy of a state may be behind to be as good as the state.
    pub acceptable_recovery_lag: i64,
}

/// What holds for all consumer groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupDefaults {
    /// Whether their protocol is offered.
    pub is_offered: bool,
    /// Most members.
    pub max_size: i32,
    /// Names of assignors, the default first.
    pub assignors: Vec<&'static str>,
    /// A classic group with members can become one.
    pub allows_upgrade: bool,
    /// One with members can become a classic group.
    pub allows_downgrade: bool,
    /// Longest time before patterns are matched again.
    pub regex_refresh_interval_ms: i32,
}

/// The one assignor of streams groups.
pub(crate) const STREAMS_ASSIGNOR: &str = "sticky";

pub(super) const CONSUMER_ASSIGNORS: &str = "group.consumer.assignors";

/// The name of an assignor that is given by it, or by its class in Kafka.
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

/// The group options that have bounds: option, prefix of the broker's options, end of their names.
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

/// The broker options of a group option's bounds, where it has them.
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

/// An internal topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateTopicConfig {
    /// Partitions.
    pub num_partitions: i32,
    /// Replicas.
    pub replication_factor: i16,
    /// Size of a segment.
    pub segment_bytes: i32,
}

/// Committed offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetsConfig {
    /// `__consumer_offsets`.
    pub topic: StateTopicConfig,
    /// Codec of its batches, by number (0 is none).
    pub topic_compression_codec: i32,
    /// Bytes read at once when a shard is loaded.
    pub load_buffer_size: i32,
    /// Longest wait for a commit to be replicated.
    pub commit_timeout_ms: i32,
    /// Longest metadata of a commit.
    pub metadata_max_bytes: i32,
    /// Offsets of a group without members are kept this long.
    pub retention_minutes: i32,
    /// How often expired offsets are looked for.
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

/// Producers' state and transactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionConfig {
    /// A producer that was silent this long is forgotten.
    pub producer_id_expiration_ms: i32,
    /// How often silent producers are looked for.
    pub producer_id_expiration_check_interval_ms: i32,
    /// `__transaction_state`.
    pub topic: StateTopicConfig,
    /// Its `min.insync.replicas`.
    pub topic_min_isr: i32,
    /// Bytes read at once when a shard is loaded.
    pub load_buffer_size: i32,
    /// Longest transaction.
    pub max_timeout_ms: i32,
    /// Transactions may be left for an outside coordinator to end, however long that takes.
    pub two_phase_commit_enable: bool,
    /// How often transactions that take too long are looked for.
    pub timeout_check_interval_ms: i32,
    /// A transactional id that was silent this long is forgotten.
    pub transactional_id_expiration_ms: i32,
    /// How often such ids are looked for.
    pub expiration_check_interval_ms: i32,
    /// The first batch of a transaction in a partition is taken only if the coordinator knows of it.
    pub partition_verification_enable: bool,
    /// How long a request waits for the transaction before it to end.
    pub retry_backoff_max_ms: i32,
}

impl TransactionConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            producer_id_expiration_ms: parsed.int("producer.id.expiration.ms"),
            producer_id_expiration_check_interval_ms: parsed
                .int("producer.id.expiration.check.interval.ms"),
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

/// The share coordinator: the state of share groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareConfig {
    /// `__share_group_state`.
    pub topic: StateTopicConfig,
    /// Its `min.insync.replicas`.
    pub topic_min_isr: i32,
    /// Codec of what is written to it, by number.
    pub topic_compression_codec: i32,
    /// Bytes read at once when a shard is loaded.
    pub load_buffer_size: i32,
    /// How long a write may take to be committed.
    pub write_timeout_ms: i32,
    /// Updates of a share partition's state between two whole ones.
    pub updates_per_snapshot: i32,
    /// How often states that stand still are written again.
    pub cold_snapshot_interval_ms: i32,
    /// How often records are deleted that say nothing any more.
    pub prune_interval_ms: i32,
    /// Most members of a share group.
    pub max_group_size: i32,
    /// The wait before the state of a share partition is initialised again.
    pub initialize_retry_interval_ms: i32,
    /// Most share sessions.
    pub max_share_sessions: i32,
    /// Whether a topic for dead letters is created when the first comes.
    pub dead_letters_auto_create: bool,
    /// What the names of topics begin with that take dead letters.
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

/// The console in a browser.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsoleConfig {
    /// `keld.console.enable`
    pub is_enabled: bool,
    /// `keld.console.hosts`: names by which it is reached, beside those of the listeners.
    pub hosts: Vec<String>,
}

impl ConsoleConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            is_enabled: parsed.boolean("keld.console.enable"),
            hosts: parsed.list("keld.console.hosts").to_vec(),
        }
    }
}

/// Where something is served by HTTP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpListener {
    /// The address.
    pub at: HostPort,
    /// TLS, for `https://`.
    pub ssl: Option<SslOptions>,
}

/// Addresses of something that is served by HTTP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpConfig {
    /// Where to listen; nowhere when empty.
    pub listeners: Vec<HttpListener>,
    /// The option was set: a port in use is then an error, else only a warning.
    pub explicit: bool,
}

impl HttpConfig {
    /// Listeners of `https://` have the options `ssl.*`, and over them `listener.name.https.ssl.*`.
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
                OfListener::new("https", SecurityProtocol::Ssl, given)?.protection()?.ssl
            } else {
                None
            };
            listeners.push(HttpListener { at, ssl });
        }
        Ok(Self { listeners, explicit: given.contains(name) })
    }

    /// What is open to whom, where it is probably not meant.
    pub(super) fn advice(&self, name: &str) -> Vec<Warning> {
        let is_open = |listener: &&HttpListener| {
            let client_auth = listener.ssl.as_ref().map(|ssl| ssl.client_auth);
            !listener.at.is_local() && client_auth != Some(ClientAuth::Required)
        };
        let warning = |listener: &HttpListener| Warning {
            name: name.to_owned(),
            message: format!(
                "has {}, which answers everybody who reaches it: write https:// and \
                 ssl.client.auth=required, or an address of this machine only",
                listener.at
            ),
        };
        self.listeners.iter().filter(is_open).map(warning).collect()
    }
}
