//! Settings of an application.

use keld_client::{ClientConfig, InvalidAddress, parse_addresses};
use keld_env::Address;
use std::path::PathBuf;
use std::time::Duration;

/// By which protocol the processes of an application share its work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum GroupProtocol {
    /// One of the members shares the partitions out. Every cluster has it.
    #[default]
    Classic,
    /// The broker hands out tasks, and copies of their state (KIP-1071). It moves less, and needs a cluster
    /// whose `streams.version` is 1.
    Streams,
}

/// When tables tell of their changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Updates {
    /// Of each, when it happens.
    #[default]
    Each,
    /// Of the last for each key, at every commit: far fewer records where keys change often. It is what the
    /// cache of Kafka Streams does.
    Last,
}

/// What an application is called, where its cluster is, and how it works. The defaults suit most.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// `application.id`: names the group that shares the work, and begins the names of the topics that the
    /// application keeps for itself.
    pub application: String,
    /// How to reach the cluster.
    pub client: ClientConfig,
    /// `group.protocol`. All processes of an application have the same.
    pub protocol: GroupProtocol,
    /// `group.instance.id`: a process that comes back under its name before `session_timeout` has passed
    /// has the same tasks as before, and nothing moves.
    pub instance: Option<String>,
    /// How many threads work in this process. More than the topics have partitions are idle.
    pub threads: usize,
    /// How much memory the state takes. What is beyond is on disk, where `directory` says so.
    pub memory_bytes: usize,
    /// `state.dir`: where state is on disk. Processes on one machine may share it. With `None` all state is
    /// in memory, and restored from the cluster at each start.
    pub directory: Option<PathBuf>,
    /// `application.server`: where this process answers questions about its state over HTTP, and where the
    /// others find it. With port 0 the system chooses one.
    pub serve_at: Option<Address>,
    /// When tables tell of their changes.
    pub updates: Updates,
    /// `commit.interval.ms`: how often results are committed, which is when others see them.
    pub commit_interval: Duration,
    /// `session.timeout.ms`: after how long a silent process counts as dead, and others take its work over.
    /// It is a third of Kafka's default, as no collector of garbage makes this library stand still. With
    /// the streams protocol the group's `streams.session.timeout.ms` says it.
    pub session_timeout: Duration,
    /// `transaction.timeout.ms`: after how long what a dead process has begun is aborted. Its work is taken
    /// over when that has happened.
    pub transaction_timeout: Duration,
    /// `replication.factor` of the application's own topics; `None` for the cluster's default.
    pub replication_factor: Option<i16>,
    /// The topic for records that could not be worked on; `None` for the application's id and
    /// `-dead-letters`.
    pub dead_letters: Option<String>,
    /// Whether records that came too late for a window go there, too.
    pub keep_late: bool,
    /// How far a record's time may be ahead of the clock. One from next year would close all windows until
    /// then, so it becomes a dead letter.
    pub ahead_max: Duration,
}

impl Settings {
    /// The defaults for an application id and `host:port` of some of the cluster's brokers.
    pub fn new(application: &str, bootstrap: &str) -> Result<Self, InvalidAddress> {
        let mut client = ClientConfig::new(parse_addresses(bootstrap)?);
        application.clone_into(&mut client.client_id);
        Ok(Self {
            application: application.to_owned(),
            client,
            protocol: GroupProtocol::default(),
            instance: None,
            threads: 1,
            memory_bytes: 256 << 20,
            directory: Some(std::env::temp_dir().join("keld-streams")),
            serve_at: None,
            updates: Updates::default(),
            commit_interval: Duration::from_millis(100),
            session_timeout: Duration::from_secs(15),
            transaction_timeout: Duration::from_secs(10),
            replication_factor: None,
            dead_letters: None,
            keep_late: false,
            ahead_max: Duration::from_secs(24 * 60 * 60),
        })
    }
}
