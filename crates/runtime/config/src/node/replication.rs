//! Replication, the broker's lease, and the throttles of what is copied.

use crate::parsed::Parsed;

/// The option that names what sends consumers to replicas.
pub(super) const REPLICA_SELECTOR: &str = "replica.selector.class";
/// The one selector there is: a replica of the consumer's rack, by the name of Kafka's class.
pub(super) const BY_RACK: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Whether consumers are to be sent to a replica of their rack.
pub(super) fn is_by_rack(selector: &str) -> bool {
    selector.trim() == BY_RACK
}

/// Replication and the broker's lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicationConfig {
    /// How often the broker renews its lease.
    pub broker_heartbeat_interval_ms: i32,
    /// How long a lease lasts.
    pub broker_session_timeout_ms: i32,
    /// How long a first registration may take.
    pub initial_broker_registration_timeout_ms: i32,
    /// How often high watermarks are written down.
    pub high_watermark_checkpoint_interval_ms: i64,
    /// A follower this far behind in time leaves the ISR.
    pub replica_lag_time_max_ms: i64,
    /// Bytes of one partition in a follower's fetch.
    pub replica_fetch_max_bytes: i32,
    /// Bytes of a follower's fetch.
    pub replica_fetch_response_max_bytes: i32,
    /// Fewest bytes of a follower's fetch before its wait ends.
    pub replica_fetch_min_bytes: i32,
    /// Longest wait of a follower's fetch.
    pub replica_fetch_wait_max_ms: i32,
    /// How long a follower waits for an answer beyond the time that its leader may hold it.
    pub replica_socket_timeout_ms: i32,
    /// Wait after a follower's failed fetch.
    pub replica_fetch_backoff_ms: i32,
    /// The broker hands leadership over before it stops.
    pub controlled_shutdown_enable: bool,
    /// The controller moves leadership back to preferred replicas.
    pub auto_leader_rebalance_enable: bool,
    /// How often it does.
    pub leader_imbalance_check_interval_seconds: i64,
    /// How often leaderless partitions are looked at for an unclean election.
    pub unclean_leader_election_interval_ms: i64,
    /// Consumers are sent to a replica of their rack.
    pub selects_replica_by_rack: bool,
    /// Connections over which a broker copies from each other broker.
    pub num_replica_fetchers: i32,
    /// Replicas that move between log directories at once, where that was said.
    pub num_replica_alter_log_dirs_threads: Option<i32>,
    /// What leaders send to throttled replicas that are not in sync.
    pub leader_throttle: ThrottleConfig,
    /// What is fetched of throttled replicas that are not in sync.
    pub follower_throttle: ThrottleConfig,
    /// What is copied between log directories.
    pub directory_throttle: ThrottleConfig,
}

/// A bound of bytes a second, and over which time it is held.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ThrottleConfig {
    /// Bytes a second; `None` is unlimited.
    pub rate: Option<u64>,
    /// How many samples.
    pub samples: u32,
    /// Length of one.
    pub sample_seconds: u32,
}

impl ThrottleConfig {
    fn new(parsed: &Parsed, rate: &str, window: &str) -> Self {
        let positive = |name: &str| u32::try_from(parsed.int(name)).unwrap_or(1).max(1);
        Self {
            rate: Some(parsed.long(rate))
                .filter(|rate| *rate != i64::MAX)
                .and_then(|rate| u64::try_from(rate).ok()),
            samples: positive(&format!("{window}replication.quota.window.num")),
            sample_seconds: positive(&format!("{window}replication.quota.window.size.seconds")),
        }
    }
}

impl ReplicationConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            broker_heartbeat_interval_ms: parsed.int("broker.heartbeat.interval.ms"),
            broker_session_timeout_ms: parsed.int("broker.session.timeout.ms"),
            initial_broker_registration_timeout_ms: parsed
                .int("initial.broker.registration.timeout.ms"),
            high_watermark_checkpoint_interval_ms: parsed
                .long("replica.high.watermark.checkpoint.interval.ms"),
            replica_lag_time_max_ms: parsed.long("replica.lag.time.max.ms"),
            replica_fetch_max_bytes: parsed.int("replica.fetch.max.bytes"),
            replica_fetch_response_max_bytes: parsed.int("replica.fetch.response.max.bytes"),
            replica_fetch_min_bytes: parsed.int("replica.fetch.min.bytes"),
            replica_fetch_wait_max_ms: parsed.int("replica.fetch.wait.max.ms"),
            replica_socket_timeout_ms: parsed.int("replica.socket.timeout.ms"),
            replica_fetch_backoff_ms: parsed.int("replica.fetch.backoff.ms"),
            controlled_shutdown_enable: parsed.boolean("controlled.shutdown.enable"),
            auto_leader_rebalance_enable: parsed.boolean("auto.leader.rebalance.enable"),
            leader_imbalance_check_interval_seconds: parsed
                .long("leader.imbalance.check.interval.seconds"),
            unclean_leader_election_interval_ms: parsed.long("unclean.leader.election.interval.ms"),
            selects_replica_by_rack: parsed.text_or_null(REPLICA_SELECTOR).is_some_and(is_by_rack),
            num_replica_fetchers: parsed.int("num.replica.fetchers"),
            num_replica_alter_log_dirs_threads: parsed
                .int_or_null("num.replica.alter.log.dirs.threads"),
            leader_throttle: ThrottleConfig::new(parsed, "leader.replication.throttled.rate", ""),
            follower_throttle: ThrottleConfig::new(
                parsed,
                "follower.replication.throttled.rate",
                "",
            ),
            directory_throttle: ThrottleConfig::new(
                parsed,
                "replica.alter.log.dirs.io.max.bytes.per.second",
                "alter.log.dirs.",
            ),
        }
    }
}
