//! The builder of a [`Consumer`].

use super::option_values::OptionValue;
use super::setter_macro::{check_durations, check_fetch, check_id, require, setters};
use crate::assignor::Assignor;
use crate::client::Client;
use crate::consumer::{Consumer, ConsumerConfig, GroupProtocol, OffsetReset};
use crate::error::ClientError;
use keld_types::{GroupId, IsolationLevel};
use std::time::Duration;

/// Configures a [`Consumer`]. Created by [`Consumer::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ConsumerBuilder {
    client: Client,
    config: ConsumerConfig,
    protocol: GroupProtocol,
    remote_assignor: Option<String>,
    // The settings of the classic protocol are optional, so that `build` can reject them for the
    // consumer protocol.
    assignors: Option<Vec<Assignor>>,
    session_timeout: Option<Duration>,
    heartbeat_interval: Option<Duration>,
}

impl Consumer {
    /// Starts configuring a consumer.
    pub fn builder(client: &Client) -> ConsumerBuilder {
        ConsumerBuilder {
            client: client.clone(),
            config: ConsumerConfig::default(),
            protocol: GroupProtocol::default(),
            remote_assignor: None,
            assignors: None,
            session_timeout: None,
            heartbeat_interval: None,
        }
    }
}

impl ConsumerBuilder {
    /// Starts from the settings in `config` instead of the defaults. Call it before the setters.
    pub fn config(mut self, config: ConsumerConfig) -> Self {
        self.config = config;
        self
    }

    /// `group.id`. Without it the consumer can only use [`assign`](Consumer::assign) and cannot
    /// commit. Default: none.
    pub fn group_id(mut self, id: &str) -> Self {
        self.config.group = Some(GroupId::new(id));
        self
    }

    /// `group.instance.id`: enables static membership. A member that restarts within the session
    /// timeout keeps its partitions without a rebalance. Default: none.
    pub fn instance_id(mut self, id: impl Into<String>) -> Self {
        self.config.instance_id = Some(id.into());
        self
    }

    /// `group.remote.assignor`: the broker's assignor, such as `uniform` or `range`. Only for
    /// [`GroupProtocol::Consumer`]. Default: the first of the broker's `group.consumer.assignors`.
    pub fn remote_assignor(mut self, name: impl Into<String>) -> Self {
        self.remote_assignor = Some(name.into());
        self
    }

    /// `partition.assignment.strategy`, in order of preference. Only for
    /// [`GroupProtocol::Classic`]. Default: range, cooperative-sticky.
    pub fn assignors(mut self, assignors: impl IntoIterator<Item = Assignor>) -> Self {
        self.assignors = Some(assignors.into_iter().collect());
        self
    }

    setters! {
        /// `group.protocol`: the rebalance protocol. Default: [`GroupProtocol::Classic`].
        group_protocol(protocol: GroupProtocol) => protocol;
        /// `session.timeout.ms`: the coordinator removes a member after this long without a
        /// heartbeat. Only for [`GroupProtocol::Classic`]. Default: 45 s.
        session_timeout(timeout: Duration) => session_timeout;
        /// `heartbeat.interval.ms`: the time between heartbeats to the group coordinator. Only for
        /// [`GroupProtocol::Classic`]. Default: 3 s.
        heartbeat_interval(interval: Duration) => heartbeat_interval;
        /// `enable.auto.commit`: commit positions periodically during `poll`, before a revocation
        /// and on `close`. Default: `true`.
        auto_commit(enable: bool) => config.auto_commit;
        /// `auto.commit.interval.ms`: the time between automatic commits. Default: 5 s.
        auto_commit_interval(interval: Duration) => config.auto_commit_interval;
        /// `auto.offset.reset`: where to start without a valid committed offset. Default: latest.
        offset_reset(reset: OffsetReset) => config.offset_reset;
        /// `isolation.level`: whether uncommitted and aborted records are returned. Default:
        /// `read_uncommitted`.
        isolation(level: IsolationLevel) => config.isolation;
        /// `max.poll.interval.ms`: the consumer leaves the group after this long without a poll.
        /// Default: 5 minutes.
        poll_interval_max(interval: Duration) => config.poll_interval_max;
        /// `max.poll.records`: the maximum number of records per poll. Default: 500.
        poll_records_max(records: usize) => config.poll_records_max;
        /// `fetch.min.bytes`: the broker waits for this many bytes before it responds. Default: 1.
        fetch_bytes_min(bytes: i32) => config.fetch_bytes_min;
        /// `fetch.max.bytes`: the size limit of a fetch response, in bytes. Default: 50 MiB.
        fetch_bytes_max(bytes: i32) => config.fetch_bytes_max;
        /// `max.partition.fetch.bytes`: the fetch size limit per partition, in bytes. Default:
        /// 1 MiB.
        partition_fetch_bytes_max(bytes: i32) => config.partition_fetch_bytes_max;
        /// `fetch.max.wait.ms`: how long the broker waits for `fetch_bytes_min`. Default: 500 ms.
        fetch_wait_max(wait: Duration) => config.fetch_wait_max;
        /// `allow.auto.create.topics`: subscribing may create missing topics. Default: `true`.
        create_topics(allow: bool) => config.create_topics;
    }

    /// Sets an option by the Kafka name that its setter documents. An unknown name is an error.
    pub fn set(self, name: &str, text: &str) -> Result<Self, ClientError> {
        let value = OptionValue { name, text };
        Ok(match name {
            "group.id" => self.group_id(text),
            "group.instance.id" => self.instance_id(text),
            "group.remote.assignor" => self.remote_assignor(text),
            "partition.assignment.strategy" => {
                let assignors: Option<Vec<Assignor>> =
                    text.split(',').map(|name| Assignor::from_name(name.trim())).collect();
                let expected = "a list of range, roundrobin and cooperative-sticky";
                self.assignors(assignors.ok_or_else(|| value.invalid(expected))?)
            }
            "group.protocol" => self.group_protocol(value.one_of(&[
                ("classic", GroupProtocol::Classic),
                ("consumer", GroupProtocol::Consumer),
            ])?),
            "session.timeout.ms" => self.session_timeout(value.millis()?),
            "heartbeat.interval.ms" => self.heartbeat_interval(value.millis()?),
            "enable.auto.commit" => self.auto_commit(value.boolean()?),
            "auto.commit.interval.ms" => self.auto_commit_interval(value.millis()?),
            "auto.offset.reset" => self.offset_reset(value.one_of(&[
                ("earliest", OffsetReset::Earliest),
                ("latest", OffsetReset::Latest),
                ("none", OffsetReset::None),
            ])?),
            "isolation.level" => self.isolation(value.one_of(&[
                ("read_uncommitted", IsolationLevel::ReadUncommitted),
                ("read_committed", IsolationLevel::ReadCommitted),
            ])?),
            "max.poll.interval.ms" => self.poll_interval_max(value.millis()?),
            "max.poll.records" => self.poll_records_max(value.number()?),
            "fetch.min.bytes" => self.fetch_bytes_min(value.number()?),
            "fetch.max.bytes" => self.fetch_bytes_max(value.number()?),
            "max.partition.fetch.bytes" => self.partition_fetch_bytes_max(value.number()?),
            "fetch.max.wait.ms" => self.fetch_wait_max(value.millis()?),
            "allow.auto.create.topics" => self.create_topics(value.boolean()?),
            _ => return Err(value.unknown("ConsumerBuilder")),
        })
    }

    /// Validates the settings and creates the consumer. A setting that the chosen group protocol
    /// would ignore is an error.
    pub fn build(self) -> Result<Consumer, ClientError> {
        self.check_protocol()?;
        let mut config = self.config;
        config.assignors = self.assignors.unwrap_or(config.assignors);
        config.session_timeout = self.session_timeout.unwrap_or(config.session_timeout);
        config.heartbeat_interval = self.heartbeat_interval.unwrap_or(config.heartbeat_interval);
        check_id("group.id", config.group.as_ref().map(GroupId::as_str))?;
        check_id("group.instance.id", config.instance_id.as_deref())?;
        check_id("group.remote.assignor", self.remote_assignor.as_deref())?;
        require(
            config.group.is_some() || config.instance_id.is_none(),
            "`group.instance.id` requires a `group.id`",
        )?;
        let durations = [
            ("session.timeout.ms", config.session_timeout),
            ("heartbeat.interval.ms", config.heartbeat_interval),
            ("max.poll.interval.ms", config.poll_interval_max),
        ];
        check_durations(1, &durations)?;
        let bytes = (config.fetch_bytes_min, config.fetch_bytes_max);
        check_fetch(bytes, config.fetch_wait_max, self.client.config().request_timeout)?;
        let has_room = config.partition_fetch_bytes_max > 0;
        require(has_room, "`max.partition.fetch.bytes` must be positive")?;
        Consumer::with_protocol(&self.client, config, self.protocol, self.remote_assignor)
    }

    fn check_protocol(&self) -> Result<(), ClientError> {
        if self.protocol == GroupProtocol::Classic {
            let message = "`group.remote.assignor` requires `group.protocol=consumer`";
            return require(self.remote_assignor.is_none(), message);
        }
        require(self.config.group.is_some(), "`group.protocol=consumer` requires a `group.id`")?;
        let classic_only = [
            (self.assignors.is_some(), "partition.assignment.strategy", "`group.remote.assignor`"),
            (
                self.session_timeout.is_some(),
                "session.timeout.ms",
                "the group config `consumer.session.timeout.ms`",
            ),
            (
                self.heartbeat_interval.is_some(),
                "heartbeat.interval.ms",
                "the group config `consumer.heartbeat.interval.ms`",
            ),
        ];
        classic_only.into_iter().try_for_each(|(is_set, option, replacement)| {
            let message = format!(
                "`{option}` does not apply to `group.protocol=consumer`: set {replacement} instead"
            );
            require(!is_set, &message)
        })
    }
}
