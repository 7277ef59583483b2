//! The builder of a [`ShareConsumer`].

use super::setter_macro::{check_fetch, check_id, setters};
use crate::client::Client;
use crate::error::ClientError;
use crate::share::{ShareConsumer, ShareConsumerConfig};
use keld_types::GroupId;
use std::time::Duration;

/// Configures a [`ShareConsumer`]. Created by [`ShareConsumer::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ShareConsumerBuilder {
    client: Client,
    config: ShareConsumerConfig,
}

impl ShareConsumer {
    /// Starts configuring a member of the share group `group_id`.
    pub fn builder(client: &Client, group_id: &str) -> ShareConsumerBuilder {
        let config = ShareConsumerConfig::new(GroupId::new(group_id));
        ShareConsumerBuilder { client: client.clone(), config }
    }
}

impl ShareConsumerBuilder {
    setters! {
        /// If `true` (`share.acknowledgement.mode=implicit`), the next poll or commit accepts all
        /// unacknowledged records. If `false`, those records stay locked until their locks expire.
        /// Default: `true`.
        implicit_acknowledgement(enable: bool) => config.accepts_by_itself;
        /// `share.acquire.mode=record_limit`: never acquire more than `poll_records_max` records.
        /// If `false`, whole batches are acquired, which is cheaper. Default: `false`.
        strict_record_limit(enable: bool) => config.is_strict;
        /// `max.poll.records`: the number of records that a share consumer acquires per fetch.
        /// Default: 500.
        poll_records_max(records: i32) => config.poll_records_max;
        /// `fetch.min.bytes`: the broker waits for this many bytes before it responds. Default: 1.
        fetch_bytes_min(bytes: i32) => config.fetch_bytes_min;
        /// `fetch.max.bytes`: the size limit of a fetch response, in bytes. Default: 50 MiB.
        fetch_bytes_max(bytes: i32) => config.fetch_bytes_max;
        /// `fetch.max.wait.ms`: how long the broker waits for `fetch_bytes_min`. Default: 500 ms.
        fetch_wait_max(wait: Duration) => config.fetch_wait_max;
    }

    /// `client.rack`: the consumer's rack, which the broker's assignor may use. Default: none.
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.config.rack = Some(rack.into());
        self
    }

    /// Validates the settings and creates the share consumer.
    pub fn build(self) -> Result<ShareConsumer, ClientError> {
        let Self { client, config } = self;
        check_id("group.id", Some(config.group.as_str()))?;
        let bytes = (config.fetch_bytes_min, config.fetch_bytes_max);
        check_fetch(bytes, config.fetch_wait_max, client.config().request_timeout)?;
        ShareConsumer::new(&client, config)
    }
}
