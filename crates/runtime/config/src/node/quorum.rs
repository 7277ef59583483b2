//! KRaft quorum (`controller.quorum.*`) and metadata log settings.

use std::collections::BTreeMap;

use keld_types::BrokerId;

use crate::error::ConfigError;
use crate::listener::HostPort;
use crate::parsed_values::Parsed;
use crate::voters::{parse_bootstrap_servers, parse_voters};

/// The KRaft quorum's members and timeouts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumConfig {
    /// `controller.quorum.voters`: the address of each controller in a static KRaft quorum, by node
    /// ID. Empty if the quorum is dynamic.
    pub voters: BTreeMap<BrokerId, HostPort>,
    /// The controller addresses through which the node discovers a dynamic KRaft quorum.
    pub bootstrap_servers: Vec<HostPort>,
    /// How long a candidate in a KRaft leader election waits for votes, in milliseconds.
    pub election_timeout_ms: i32,
    /// The maximum random backoff before a new KRaft leader election, in milliseconds.
    pub election_backoff_max_ms: i32,
    /// The time without contact to the leader after which a voter starts an election.
    pub fetch_timeout_ms: i32,
    /// How long the KRaft leader accumulates metadata records before it writes them, in
    /// milliseconds.
    pub append_linger_ms: i32,
    /// The timeout of a request to another KRaft voter, in milliseconds.
    pub request_timeout_ms: i32,
    /// The backoff before a failed KRaft request is retried, in milliseconds.
    pub retry_backoff_ms: i32,
    /// Whether the controller adds itself to the voters automatically.
    pub auto_join_enable: bool,
    /// The maximum size of a response to a KRaft fetch of the metadata log, in bytes.
    pub fetch_max_bytes: i32,
    /// The maximum size of a metadata snapshot chunk in one FetchSnapshot response, in bytes.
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

/// The segment, snapshot and retention settings of the KRaft metadata log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MetadataLogConfig {
    /// The size of a metadata log segment in bytes. `internal.metadata.log.segment.bytes`, if set,
    /// overrides the regular option.
    pub segment_bytes: i32,
    /// The age at which a metadata log segment is rolled, in milliseconds.
    pub segment_ms: i64,
    /// The combined size of the metadata log and its snapshots to retain, in bytes.
    pub retention_bytes: i64,
    /// How long old metadata log segments and snapshots are retained, in milliseconds.
    pub retention_ms: i64,
    /// The bytes of new metadata records after which the node takes a metadata snapshot.
    pub max_record_bytes_between_snapshots: i64,
    /// The time in milliseconds after which the node takes a metadata snapshot if there are new
    /// records. 0 disables time-based snapshots.
    pub max_snapshot_interval_ms: i64,
    /// The interval in milliseconds at which an idle active controller writes a no-op record to the
    /// metadata log. 0 disables these records.
    pub max_idle_interval_ms: i32,
    /// The maximum size of a record batch in the metadata log, in bytes.
    pub max_batch_bytes: i32,
    /// The delay before a deleted metadata log file is removed from disk, in milliseconds.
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
