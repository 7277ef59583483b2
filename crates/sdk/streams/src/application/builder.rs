//! The validating builder of an application's [`Settings`].

use super::events::{Event, Listener};
use super::host::Host;
use super::settings::{GroupProtocol, Guarantee, Settings, StartPosition, Updates};
use keld_client::{ClientBuilder, Compression, Edition, parse_addresses};
use keld_types::TopicName;
use std::path::PathBuf;
use std::time::Duration;

/// A setting that is out of range or contradicts another. The message names the setting.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid application settings: {0}")]
pub struct InvalidSettings(String);

/// Configures an [`Application`](crate::Application). Created by [`Settings::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct SettingsBuilder {
    settings: Settings,
    client: ClientBuilder,
    serve_at: Option<String>,
    has_session_timeout: bool,
}

impl Settings {
    /// Starts configuring an application. `application` is the `application.id`: the group ID and
    /// the prefix of the internal topic names. `bootstrap` is a comma-separated `host:port` list.
    pub fn builder(application: &str, bootstrap: &str) -> SettingsBuilder {
        SettingsBuilder {
            settings: Self::with_addresses(application, Vec::new()),
            client: keld_client::Client::builder(bootstrap).client_id(application),
            serve_at: None,
            has_session_timeout: false,
        }
    }
}

impl SettingsBuilder {
    /// Has no effect.
    #[doc(hidden)]
    pub fn edition(self, _: Edition) -> Self {
        self
    }

    /// Changes the connection settings, such as TLS and SASL. Default: plaintext, with the
    /// application ID as `client.id`.
    ///
    /// The application runs on its own threads, so [`ClientBuilder::env`] is rejected.
    pub fn client(mut self, configure: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Self {
        self.client = configure(self.client);
        self
    }

    /// `group.protocol`. Must be the same for all instances. Default: [`GroupProtocol::Classic`].
    pub fn protocol(mut self, protocol: GroupProtocol) -> Self {
        self.settings.protocol = protocol;
        self
    }

    /// `group.instance.id`: an instance that restarts within the session timeout keeps its tasks
    /// without a rebalance. Default: none.
    pub fn instance_id(mut self, id: impl Into<String>) -> Self {
        self.settings.instance = Some(id.into());
        self
    }

    /// The number of processing threads. Default: 1.
    pub fn threads(mut self, threads: usize) -> Self {
        self.settings.threads = threads;
        self
    }

    /// The memory budget for state, in bytes. The excess spills to disk. Default: 256 MiB.
    pub fn memory_bytes(mut self, bytes: usize) -> Self {
        self.settings.memory_bytes = bytes;
        self
    }

    /// `state.dir`: the directory for on-disk state. Default: `keld-streams` in the system's
    /// temporary directory.
    pub fn state_directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.settings.directory = Some(directory.into());
        self
    }

    /// Keeps all state in memory instead of a state directory, and restores it from the cluster at
    /// every start.
    pub fn in_memory(mut self) -> Self {
        self.settings.directory = None;
        self
    }

    /// `application.server`: the `host:port` of the HTTP server for state queries and metrics. Port
    /// 0 picks a free port. Default: no server.
    pub fn serve_at(mut self, address: impl Into<String>) -> Self {
        self.serve_at = Some(address.into());
        self
    }

    /// The bearer token that callers of [`serve_at`](Self::serve_at) must send, except for
    /// `/metrics`. All instances need the same one. Default: none, with which state is served only
    /// at a loopback address.
    pub fn serve_token(mut self, token: &str) -> Self {
        self.settings.serve_token = Some(token.into());
        self
    }

    /// Sets whether tables emit every change immediately, or only the last change per key at each
    /// commit. Default: [`Updates::Each`].
    pub fn updates(mut self, updates: Updates) -> Self {
        self.settings.updates = updates;
        self
    }

    /// `commit.interval.ms`: how often results are committed and become visible. Default: 100 ms.
    pub fn commit_interval(mut self, interval: Duration) -> Self {
        self.settings.commit_interval = interval;
        self
    }

    /// How long a thread may postpone a commit while it is at least 10,000 records behind, up to a
    /// quarter of the transaction timeout. A thread processes nothing during a commit, and logs each
    /// changed key once per commit, so it catches up sooner with fewer. Default: zero.
    pub fn backlog_commit_interval(mut self, interval: Duration) -> Self {
        self.settings.backlog_commit_interval = interval;
        self
    }

    /// `session.timeout.ms`: the time after which an unresponsive instance's tasks are reassigned.
    /// Only for [`GroupProtocol::Classic`]. Default: 15 s.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        (self.settings.session_timeout, self.has_session_timeout) = (timeout, true);
        self
    }

    /// `transaction.timeout.ms`: the time after which a dead instance's transaction is aborted.
    /// Default: 10 s.
    pub fn transaction_timeout(mut self, timeout: Duration) -> Self {
        self.settings.transaction_timeout = timeout;
        self
    }

    /// `replication.factor` of the topics that the application creates. Default: the cluster's.
    pub fn replication_factor(mut self, replicas: i16) -> Self {
        self.settings.replication_factor = Some(replicas);
        self
    }

    /// The topic for records that fail processing. Default: `<application.id>-dead-letters`.
    pub fn dead_letter_topic(mut self, topic: impl Into<String>) -> Self {
        self.settings.dead_letters = Some(topic.into());
        self
    }

    /// Whether records that arrive after their window closed also go to the dead-letter topic.
    /// Default: `true`.
    pub fn keep_late(mut self, keep: bool) -> Self {
        self.settings.keep_late = keep;
        self
    }

    /// How far a record's timestamp may be ahead of the wall clock before the record is
    /// dead-lettered. Default: 24 hours.
    pub fn ahead_max(mut self, limit: Duration) -> Self {
        self.settings.ahead_max = limit;
        self
    }

    /// Whether the application stops if retention deletes input records before it has read them.
    /// See [`Settings::fail_on_data_loss`]. Default: `true`.
    pub fn fail_on_data_loss(mut self, fail: bool) -> Self {
        self.settings.fail_on_data_loss = fail;
        self
    }

    /// Whether the application expires changelog records by stream time, instead of the broker by
    /// its clock. See [`Settings::trim_changelogs`]. Default: `true`.
    pub fn trim_changelogs(mut self, trim: bool) -> Self {
        self.settings.trim_changelogs = trim;
        self
    }

    /// The largest record that the application writes, in bytes, up to 1 GiB. Default: 32 MiB.
    pub fn record_bytes_max(mut self, bytes: usize) -> Self {
        self.settings.record_bytes_max = bytes;
        self
    }

    /// `compression.type` of all records that the application writes. Default: none.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.settings.compression = compression;
        self
    }

    /// `linger.ms`: how long the producer waits to fill a batch. Default: 5 ms.
    pub fn linger(mut self, linger: Duration) -> Self {
        self.settings.linger = linger;
        self
    }

    /// `batch.size`, in bytes, up to 1 MB. Default: 64 KiB.
    pub fn batch_bytes(mut self, bytes: usize) -> Self {
        self.settings.batch_bytes = bytes;
        self
    }

    /// Where streams start to read a topic without committed offsets. Tables always start at the
    /// oldest record. Default: [`StartPosition::Earliest`].
    pub fn start_at(mut self, position: StartPosition) -> Self {
        self.settings.start_at = position;
        self
    }

    /// `processing.guarantee`. Default: [`Guarantee::ExactlyOnce`].
    pub fn guarantee(mut self, guarantee: Guarantee) -> Self {
        self.settings.guarantee = guarantee;
        self
    }

    /// Shares `host` with other applications of this process, so that this one needs almost no CPU
    /// time and no connection while it is idle. It excludes [`serve_at`](Self::serve_at). Default:
    /// none.
    pub fn host(mut self, host: &Host) -> Self {
        self.settings.host = Some(host.clone());
        self
    }

    /// Calls `listen` when tasks are assigned, restore their state and start to run. It runs on the
    /// processing threads, so it must not block or query the application. Default: no listener.
    pub fn on_event(mut self, listen: impl Fn(&Event) + Send + Sync + 'static) -> Self {
        self.settings.listener = Listener::new(Box::new(listen));
        self
    }

    /// Validates the settings.
    pub fn build(self) -> Result<Settings, InvalidSettings> {
        let mut settings = self.settings;
        settings.client = self.client.into_config().map_err(invalid)?;
        settings.serve_at = self.serve_at.as_deref().map(listen_address).transpose()?;
        let topics = [
            ("application.id", Some(&settings.application)),
            ("dead_letter_topic", settings.dead_letters.as_ref()),
        ];
        for (option, name) in topics {
            let parsed = name.map(|name| name.parse::<TopicName>()).transpose();
            parsed.map_err(|error| invalid(format_args!("`{option}`: {error}")))?;
        }
        let rules = [
            (settings.threads > 0, "`threads` must be positive"),
            (settings.memory_bytes > 0, "`memory_bytes` must be positive"),
            (
                (1..=1 << 30).contains(&settings.record_bytes_max),
                "`record_bytes_max` must be between 1 byte and 1 GiB",
            ),
            (
                (1..=1_000_000).contains(&settings.batch_bytes),
                "`batch.size` must be between 1 byte and 1 MB",
            ),
            (
                !matches!(settings.start_at, StartPosition::Timestamp(..0)),
                "the timestamp of `start_at` must not be negative",
            ),
            (
                settings.host.is_none() || settings.serve_at.is_none(),
                "an application with a `host` cannot have `serve_at`",
            ),
            (
                settings.serve_token.as_ref().map(|token| token.reveal()).is_none_or(|token| {
                    !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic())
                }),
                "`serve_token` must consist of one or more visible ASCII characters",
            ),
            (!settings.session_timeout.is_zero(), "`session.timeout.ms` must be positive"),
            (
                settings.replication_factor.is_none_or(|replicas| replicas > 0),
                "`replication.factor` must be positive",
            ),
            (
                settings.instance.as_ref().is_none_or(|id| !id.trim().is_empty()),
                "`group.instance.id` must not be empty",
            ),
            (
                settings.commit_interval < settings.transaction_timeout,
                "`commit.interval.ms` must be below `transaction.timeout.ms`",
            ),
            (
                !self.has_session_timeout || settings.protocol == GroupProtocol::Classic,
                "`session.timeout.ms` does not apply to the streams protocol: set the group config \
                 `streams.session.timeout.ms` instead",
            ),
        ];
        match rules.into_iter().find(|(is_valid, _)| !is_valid) {
            Some((_, message)) => Err(invalid(message)),
            None => Ok(settings),
        }
    }
}

fn invalid(reason: impl std::fmt::Display) -> InvalidSettings {
    InvalidSettings(reason.to_string())
}

/// Parses one `host:port`. Unlike a broker's address, it may have port 0.
fn listen_address(text: &str) -> Result<keld_env::Address, InvalidSettings> {
    let parsed = text.rsplit_once(':').and_then(|(host, port)| {
        let [address] = <[_; 1]>::try_from(parse_addresses(&format!("{host}:1")).ok()?).ok()?;
        Some(keld_env::Address { port: port.parse().ok()?, ..address })
    });
    parsed.ok_or_else(|| invalid(format_args!("`serve_at` must be host:port, but is `{text}`")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_applied_or_rejected_by_name() {
        let shop = || Settings::builder("shop", "localhost:9092");
        let settings = shop().serve_at("[::1]:0").build().expect("valid settings");
        assert_eq!(settings.client.client_id, "shop");
        assert_eq!(settings.serve_at.map(|at| at.to_string()).as_deref(), Some("[::1]:0"));
        let minute = Duration::from_secs(60);
        for (builder, option) in [
            (Settings::builder("a shop", "localhost:9092"), "`application.id`"),
            (Settings::builder("shop", "localhost"), "`bootstrap.servers`"),
            (shop().serve_at("8080"), "`serve_at`"),
            (shop().serve_token(""), "`serve_token`"),
            (shop().threads(0), "`threads`"),
            (shop().batch_bytes(0), "`batch.size`"),
            (shop().start_at(StartPosition::Timestamp(-1)), "`start_at`"),
            (shop().commit_interval(minute), "`transaction.timeout.ms`"),
            (shop().protocol(GroupProtocol::Streams).session_timeout(minute), "streams.session"),
        ] {
            let error = builder.build().expect_err(option);
            assert!(error.to_string().contains(option), "{error}");
        }
    }
}
