//! The cut of a link as the topic `__keld_link_cut` has it (`docs/design/failover.md`).

use super::broker_handles::{Shared, marks_of};
use keld_catalog::{Id, LinkCut, PartitionCut};
use keld_client::{Admin, Append, Client, ClientConfig, ClientError, NewTopic, SharedLog};
use keld_env::Address;
use keld_links::{LINK_CUT_TOPIC, MirrorOptions};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const API_TIMEOUT: Duration = Duration::from_secs(10);

/// A cut takes about 50 bytes per partition, and 100 per group offset.
const RECORD_BYTES_MAX: i32 = 16 << 20;

/// The last record of the topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct StoredCut {
    pub(super) link: String,
    pub(super) cut: LinkCut,
    /// The mirrors by name.
    pub(super) mirrors: BTreeMap<String, MirrorIdentity>,
    /// Whether a failover has chosen this cut.
    pub(super) is_final: bool,
}

/// A mirror that is recreated or failed back differs in this.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct MirrorIdentity {
    pub(super) source_id: Id,
    id: Id,
    epoch: i32,
}

/// Reads and writes the topic with this broker's own permissions.
#[derive(Debug)]
pub(super) struct CutLog {
    client: Client,
    log: SharedLog,
    /// The offset after `last`, once the topic has been read.
    next: Option<Offset>,
    last: Option<Arc<StoredCut>>,
}

impl MirrorIdentity {
    /// The identity of the topic `name`, if it is a mirror of `link` that follows its source.
    pub(super) fn of(shared: &Shared, link: &str, name: &TopicName) -> Option<Self> {
        let image = shared.node_context.image();
        let marks = marks_of(&image, name);
        let source_id = marks.source_id.filter(|_| marks.link.as_deref() == Some(link))?.into();
        Some(Self { source_id, id: image.topic(name)?.id.into(), epoch: marks.epoch_min.get() })
    }
}

impl StoredCut {
    /// Whether the cut describes the current mirrors of `link`.
    pub(super) fn is_valid(&self, shared: &Shared, link: &str) -> bool {
        self.is_valid_for(shared, link, &shared.mirrors(link))
    }

    /// Like [`is_valid`](Self::is_valid), for a caller that has listed the link's `mirrors`.
    pub(super) fn is_valid_for(
        &self,
        shared: &Shared,
        link: &str,
        mirrors: &BTreeMap<TopicName, MirrorOptions>,
    ) -> bool {
        let known =
            mirrors.keys().filter_map(|name| Some((name, self.mirrors.get(name.as_str())?)));
        let mut known = known.peekable();
        self.link == link
            && known.peek().is_some()
            && known.all(|(name, stored)| MirrorIdentity::of(shared, link, name) == Some(*stored))
    }

    /// A partition that is newer than the cut has none of its transactions in it. A mirror whose source
    /// is gone keeps all of them.
    pub(super) fn partition(&self, at: &TopicPartition) -> PartitionCut {
        let Some(mirror) = self.mirrors.get(at.topic.as_str()) else {
            return PartitionCut::default();
        };
        match self.cut.partitions.get(&mirror.source_id) {
            Some(topic) => topic.get(&at.partition.get()).copied().unwrap_or_default(),
            None => PartitionCut { end: i64::MAX, ..PartitionCut::default() },
        }
    }

    pub(super) fn age(&self, now_ms: i64) -> Duration {
        Duration::from_millis(u64::try_from(now_ms.saturating_sub(self.cut.time_ms)).unwrap_or(0))
    }
}

impl CutLog {
    pub(super) fn new(shared: &Shared) -> Self {
        let (config, image) = (shared.node_context.config(), shared.node_context.image());
        let listener = config.inter_broker_listener_name.as_str();
        let endpoints = image.brokers.values().filter_map(|broker| broker.endpoint(listener));
        let addresses = endpoints.map(|it| Address { host: it.host.clone(), port: it.port });
        let settings = ClientConfig {
            client_id: format!("broker-{}-link-cut", config.node_id),
            api_timeout: API_TIMEOUT,
            ..ClientConfig::new(addresses.collect())
        };

        let client = Client::lazy(shared.node_context.to_brokers.clone(), settings);
        let partition = TopicPartition::new(TopicName::new(LINK_CUT_TOPIC), PartitionIndex::new(0));
        Self {
            log: SharedLog::sharing(&client, partition, 1 << 20),
            client,
            next: None,
            last: None,
        }
    }

    pub(super) fn exists(shared: &Shared) -> bool {
        shared.node_context.image().topic(&TopicName::new(LINK_CUT_TOPIC)).is_some()
    }

    pub(super) async fn create(&self) -> Result<(), ClientError> {
        let topic = NewTopic::new(TopicName::new(LINK_CUT_TOPIC))
            .with_config("max.message.bytes", RECORD_BYTES_MAX.to_string())
            .with_config("segment.bytes", (2 * RECORD_BYTES_MAX).to_string());
        Admin::new(self.client.clone()).create_state_topic(topic).await
    }

    /// Returns the last record, after waiting up to `wait` for a new one.
    pub(super) async fn read(
        &mut self,
        wait: Duration,
    ) -> Result<Option<Arc<StoredCut>>, ClientError> {
        let (mut next, mut wait) = match self.next.take() {
            Some(next) => (next, wait),
            None => {
                self.last = None;
                (Offset::new(0.max(self.log.end().await?.get() - 1)), Duration::ZERO)
            }
        };
        loop {
            let read = self.log.read(next, std::mem::take(&mut wait)).await?;
            if let Some(record) = read.records.last() {
                let value = record.value.as_deref();
                self.last = value.and_then(|it| serde_json::from_slice(it).ok()).map(Arc::new);
            }
            next = read.next;
            if next >= read.high_watermark {
                self.next = Some(next);
                return Ok(self.last.clone());
            }
        }
    }

    /// Replaces the record that was read last. Returns `false` if another broker has done so first.
    pub(super) async fn replace(&mut self, cut: Option<StoredCut>) -> Result<bool, ClientError> {
        let Some(next) = self.next.take() else { return Ok(false) };
        let value =
            cut.as_ref().map(|it| serde_json::to_vec(it).expect("all map keys are scalars"));
        let is_written =
            self.log.append(next, &[(b"cut".to_vec(), value)]).await? == Append::Written;
        if is_written {
            (self.next, self.last) = (Some(next + 1), cut.map(Arc::new));
        }
        Ok(is_written)
    }
}
