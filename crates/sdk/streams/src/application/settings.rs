//! Application configuration.

use super::events::Listener;
use super::host::Host;
use keld_client::{ClientConfig, Compression, InvalidAddress, parse_addresses};
use keld_config::Secret;
use keld_env::Address;
use std::path::PathBuf;
use std::time::Duration;

/// The group protocol with which an application's instances share tasks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum GroupProtocol {
    /// The classic consumer protocol, in which a member computes the assignment. Works with every
    /// cluster.
    #[default]
    Classic,
    /// The streams protocol (KIP-1071): the broker assigns active and standby tasks and moves less
    /// state. Requires `streams.version` 1.
    Streams,
}

/// Selects when the tables of a topology emit their changes to downstream operators.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Updates {
    /// Tables forward every change to downstream operators immediately.
    #[default]
    Each,
    /// Emit only the last change per key, at each commit, like the Kafka Streams record cache. This
    /// greatly reduces the output for frequently updated keys.
    Last,
}

/// Where an application starts to read a topic for which its group has no offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum StartPosition {
    /// The oldest record.
    #[default]
    Earliest,
    /// The end of the topic when the application starts.
    Latest,
    /// The first record with this timestamp or a later one, in Unix milliseconds.
    Timestamp(i64),
}

/// How often a result can appear in an output topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Guarantee {
    /// Results are part of the transaction, and become visible at its commit.
    #[default]
    ExactlyOnce,
    /// Results are visible at once, and are repeated after a failure. Offsets and internal topics
    /// are still written in transactions, so state counts each record once.
    AtLeastOnce,
}

/// The configuration of an [`Application`](crate::Application).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// `application.id`: the group ID and the prefix of the internal topic names.
    pub application: String,
    /// The connection settings. `client_id` defaults to the application ID.
    pub client: ClientConfig,
    /// `group.protocol`. Must be the same for all instances. Default: classic.
    pub protocol: GroupProtocol,
    /// `group.instance.id`: an instance that restarts within `session_timeout` keeps its tasks
    /// without a rebalance. Default: none.
    pub instance: Option<String>,
    /// The number of processing threads. Threads beyond the number of tasks stay idle. Default: 1.
    pub threads: usize,
    /// The memory budget for state, in bytes. The excess spills to `directory`. Default: 256 MiB.
    pub memory_bytes: usize,
    /// `state.dir`: the directory for on-disk state, which processes on one machine may share. With
    /// `None`, all state stays in memory and is restored from the cluster at every start.
    ///
    /// Default: `keld-streams` in the system's temporary directory.
    pub directory: Option<PathBuf>,
    /// `application.server`: the HTTP address for state queries and metrics, which other instances
    /// also use. Port 0 picks a free port. Default: none.
    pub serve_at: Option<Address>,
    /// The bearer token that callers of `serve_at` must send, except for `/metrics`. All instances
    /// need the same one. Without it, state is served only at a loopback address. Default: none.
    pub serve_token: Option<Secret>,
    /// Whether tables emit every change immediately, or only the last change per key at each
    /// commit. Default: [`Updates::Each`].
    pub updates: Updates,
    /// `commit.interval.ms`: how often results are committed and become visible. Default: 100 ms.
    pub commit_interval: Duration,
    /// How long a thread may postpone a commit while it is at least 10,000 records behind, up to a
    /// quarter of `transaction_timeout`. Default: zero.
    pub backlog_commit_interval: Duration,
    /// `session.timeout.ms`: the time after which an unresponsive instance's tasks are reassigned.
    ///
    /// Default: 15 s, a third of Kafka's, because there are no garbage collection pauses. The
    /// streams protocol uses the group's `streams.session.timeout.ms` instead.
    pub session_timeout: Duration,
    /// `transaction.timeout.ms`: the time after which a dead instance's transaction is aborted. Its
    /// tasks cannot resume elsewhere before that. Default: 10 s.
    pub transaction_timeout: Duration,
    /// `replication.factor` of the topics that the application creates. Default: the cluster's.
    pub replication_factor: Option<i16>,
    /// The topic for records that fail processing. Default: `<application.id>-dead-letters`.
    pub dead_letters: Option<String>,
    /// Whether records that arrive after their window closed also go to the dead-letter topic.
    /// Default: `true`.
    pub keep_late: bool,
    /// How far a record's timestamp may be ahead of the wall clock. A record that is further ahead
    /// goes to the dead-letter topic, because it would close all windows up to its timestamp.
    /// Default: 24 hours.
    pub ahead_max: Duration,
    /// Whether the application stops if retention deletes input records before it has read them.
    /// With `false`, it logs a warning and continues with the oldest remaining record. Default: `true`.
    pub fail_on_data_loss: bool,
    /// Whether the changelogs of windows and keys with a time to live have unlimited retention, and
    /// the application deletes their expired records. That needs the ACL Delete on them, or they only
    /// grow. With `false`, the broker expires the records by its clock, which can delete open
    /// windows. Default: `true`.
    pub trim_changelogs: bool,
    /// The largest record that the application writes, in bytes. An input record whose output is
    /// larger goes to the dead-letter topic. Default: 32 MiB.
    pub record_bytes_max: usize,
    /// `compression.type` of all records that the application writes. Default: none.
    pub compression: Compression,
    /// `linger.ms`: how long the producer waits to fill a batch. Default: 5 ms.
    pub linger: Duration,
    /// `batch.size`, in bytes. Default: 64 KiB.
    pub batch_bytes: usize,
    /// Where streams start to read a topic without committed offsets. Tables always start at the
    /// oldest record. Default: [`StartPosition::Earliest`].
    pub start_at: StartPosition,
    /// `processing.guarantee`. Default: [`Guarantee::ExactlyOnce`].
    pub guarantee: Guarantee,
    /// The host that the application shares with others in this process. It excludes `serve_at`.
    /// Default: none.
    pub host: Option<Host>,
    /// Whether the cluster is a standby, whose topics a link mirrors. The application then processes
    /// and writes nothing, and keeps the state of all tasks in `directory`, so that a start after a
    /// failover has little to restore. Default: `false`.
    pub is_standby_cluster: bool,
    pub(super) listener: Listener,
}

impl Settings {
    /// Creates the default settings for an application ID and a comma-separated `host:port` list.
    pub fn new(application: &str, bootstrap: &str) -> Result<Self, InvalidAddress> {
        Ok(Self::with_addresses(application, parse_addresses(bootstrap)?))
    }

    pub(super) fn with_addresses(application: &str, bootstrap: Vec<Address>) -> Self {
        let mut client = ClientConfig::new(bootstrap);
        application.clone_into(&mut client.client_id);
        Self {
            application: application.to_owned(),
            client,
            protocol: GroupProtocol::default(),
            instance: None,
            threads: 1,
            memory_bytes: 256 << 20,
            directory: Some(std::env::temp_dir().join("keld-streams")),
            serve_at: None,
            serve_token: None,
            updates: Updates::default(),
            commit_interval: Duration::from_millis(100),
            backlog_commit_interval: Duration::ZERO,
            session_timeout: Duration::from_secs(15),
            transaction_timeout: Duration::from_secs(10),
            replication_factor: None,
            dead_letters: None,
            keep_late: true,
            ahead_max: Duration::from_secs(24 * 60 * 60),
            fail_on_data_loss: true,
            trim_changelogs: true,
            record_bytes_max: 32 << 20,
            compression: Compression::None,
            linger: Duration::from_millis(5),
            batch_bytes: 64 << 10,
            start_at: StartPosition::default(),
            guarantee: Guarantee::default(),
            host: None,
            is_standby_cluster: false,
            listener: Listener::default(),
        }
    }

    /// The size of a batch with one record of `record_bytes_max`, with room for its framing.
    pub(super) fn batch_bytes_max(&self) -> usize {
        self.record_bytes_max.saturating_add(64 << 10).max(self.batch_bytes)
    }
}
