//! KRaft quorum (`controller.quorum.*`) and metadata log settings.

use std::collections::BTreeMap;

use keld_types::BrokerId;

use crate::error::ConfigError;
use crate::listener::HostPort;
use crate::parsed::Parsed;
use crate::voters::{parse_bootstrap_servers, parse_voters};

/// The KRaft quorum's members and timeouts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumConfig {
    /// `controller.quorum.voters`: a static quorum; empty for a dynamic one.
    pub voters: BTreeMap<BrokerId, HostPort>,
    /// Where to find the quorum when it is dynamic.
    pub bootstrap_servers: Vec<HostPort>,
    /// How long a candidate waits for votes.
    pub election_timeout_ms: i32,
    /// The maximum random backoff before a new election.
    pub election_backoff_max_ms: i32,
    /// The time without contact to the leader after which a voter starts an election.
    pub fetch_timeout_ms: i32,
    /// How long the leader accumulates records before it writes them.
    pub append_linger_ms: i32,
    /// How long a request to another voter may take.
    pub request_timeout_ms: i32,
    /// The backoff between request retries.
    pub retry_backoff_ms: i32,
    /// Whether the controller adds itself to the voters automatically.
    pub auto_join_enable: bool,
    /// The maximum size of a fetch response, in bytes.
    pub fetch_max_bytes: i32,
    /// The maximum size of a snapshot chunk, in bytes.
    pub fetch_snapshot_max_bytes: i32,
}

impl QuorumConfig {
    pub(super) fn new(parsed: &Parsed) -> Result<Self, ConfigError> {
        let int = |name: &str| parsed.int(&format!("controller.quorum.{name}"));
        Ok(Self {
            voters: parse_voters(parsed.list("controller.quorum.voters"), true)?,
            bootstrap_servers: parse_bootstrap_servers(
                parsed.list("controller.quorum.bootstrap.servers"),
            )?,
            election_timeout_ms: int("election.timeout.ms"),
            election_backoff_max_ms: int("election.backoff.max.ms"),
            fetch_timeout_ms: int("fetch.timeout.ms"),
            append_linger_ms: int("append.linger.ms"),
            request_timeout_ms: int("request.timeout.ms"),
            retry_backoff_ms: int("retry.backoff.ms"),
            auto_join_enable: parsed.boolean("controller.quorum.auto.join.enable"),
            fetch_max_bytes: int("fetch.max.bytes"),
            fetch_snapshot_max_bytes: int("fetch.snapshot.max.bytes"),
        })
    }
}

/// The metadata log: segments, snapshots, retention.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MetadataLogConfig {
    /// The segment size in bytes. `internal.metadata.log.segment.bytes` takes precedence.
    pub segment_bytes: i32,
    /// The age at which a segment is rolled.
    pub segment_ms: i64,
    /// The combined size of log and snapshots to retain.
    pub retention_bytes: i64,
    /// How long old records and snapshots are retained.
    pub retention_ms: i64,
    /// Bytes of new records after which a snapshot is taken.
    pub max_record_bytes_between_snapshots: i64,
    /// Time after which a snapshot is taken if there is anything new; 0 for never.
    pub max_snapshot_interval_ms: i64,
    /// How often the active controller writes a record when idle; 0 for never.
    pub max_idle_interval_ms: i32,
    /// The maximum batch size, in bytes.
    pub max_batch_bytes: i32,
    /// The delay before a deleted file is removed from disk.
    pub delete_delay_ms: i64,
}

impl MetadataLogConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            segment_bytes: parsed
                .int_or_null("internal.metadata.log.segment.bytes")
                .unwrap_or_else(|| parsed.int("metadata.log.segment.bytes")),
            segment_ms: parsed.long("metadata.log.segment.ms"),
            retention_bytes: parsed.long("metadata.max.retention.bytes"),
            retention_ms: parsed.long("metadata.max.retention.ms"),
            max_record_bytes_between_snapshots: parsed
                .long("metadata.log.max.record.bytes.between.snapshots"),
            max_snapshot_interval_ms: parsed.long("metadata.log.max.snapshot.interval.ms"),
            max_idle_interval_ms: parsed.int("metadata.max.idle.interval.ms"),
            max_batch_bytes: parsed.int("internal.metadata.max.batch.size.in.bytes"),
            delete_delay_ms: parsed.long("internal.metadata.delete.delay.millis"),
        }
    }
}
