//! Keeps output with old timestamps for its topic's retention from the time when it is written.
//!
//! A broker deletes the oldest segment first, once its largest timestamp has expired, and a
//! transaction marker has the broker's time. So a worker commits an empty transaction on a topic
//! before it writes old records there. Their own marker is too late, because it starts a new segment.

use super::WorkerError;
use crate::application::partition_counts::partitions;
use keld_client::wire::Rpc;
use keld_client::wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use keld_client::wire::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
};
use keld_client::{Admin, ApiError, Client, ClientError, ConfigResource, ConfigResourceType};
use keld_transport::timer;
use keld_types::{Backoff, BrokerId, ErrorCode, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;

/// The age from which a record needs a marker, and for which a marker serves. A record can expire
/// this much too early.
const AGE_MAX_MS: i64 = 60_000;

/// The last version of each of the four requests in which a client adds partitions itself.
const VERSION: i16 = 3;
const TRANSACTION_KEY_TYPE: i8 = 1;
const TRANSACTION_TIMEOUT_MS: i32 = 10_000;

/// A marker takes one replicated write.
const FIRST_BACKOFF: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct RetentionMarkers {
    client: Client,
    transactional_id: String,
    /// Records with an earlier timestamp need a marker.
    old_before_ms: i64,
    /// The topics that have had one since `marked_since_ms`, or need none.
    marked: BTreeSet<TopicName>,
    marked_since_ms: i64,
}

impl RetentionMarkers {
    pub(super) fn new(client: Client, application: &str) -> Self {
        let transactional_id = format!("{application}-{}", client.env().random.uuid());
        let marked = BTreeSet::new();
        Self { client, transactional_id, old_before_ms: 0, marked, marked_since_ms: 0 }
    }

    /// Call when a transaction begins, so that records need no clock.
    pub(super) fn read_clock(&mut self) {
        let wall_ms = self.client.env().clock.wall_ms();
        self.old_before_ms = wall_ms - AGE_MAX_MS;
        if self.marked_since_ms < self.old_before_ms {
            self.marked.clear();
            self.marked_since_ms = wall_ms;
        }
    }

    #[inline]
    pub(super) fn is_needed(&self, topic: &TopicName, timestamp: i64) -> bool {
        timestamp < self.old_before_ms && !self.marked.contains(topic)
    }

    /// Returns once each partition of `topic` has a new marker, unless its records never expire.
    pub(super) async fn write(&mut self, topic: &TopicName) -> Result<(), WorkerError> {
        let known = self.client.refresh_topics([topic.clone()], false).await?;
        // The producer reports a missing topic.
        if let Some(count) = partitions(&known, topic)
            && self.may_expire(topic).await?
        {
            match self.commit_nothing(topic, count).await {
                // A restart would postpone the check for deleted topics.
                Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    return Err(WorkerError::Retry(error.to_string()));
                }
                result => result?,
            }
        }
        self.marked.insert(topic.clone());
        Ok(())
    }

    /// Also `true` without the ACL DescribeConfigs.
    async fn may_expire(&self, topic: &TopicName) -> Result<bool, ClientError> {
        let resources = [ConfigResource::new(ConfigResourceType::Topic, topic.as_str())];
        let admin = Admin::new(self.client.clone());
        let described = admin.describe_configs(&resources, false, false).await?;
        Ok(!described.into_values().flatten().flatten().any(|entry| {
            matches!(
                (entry.name.as_str(), entry.value.as_deref()),
                ("cleanup.policy", Some("compact")) | ("retention.ms", Some("-1"))
            )
        }))
    }

    /// The transactional producer cannot do this, because it adds a partition only with a record.
    async fn commit_nothing(&self, topic: &TopicName, count: i32) -> Result<(), ClientError> {
        let id = self.transactional_id.as_str();
        let find = FindCoordinatorRequest {
            key: id.into(),
            key_type: TRANSACTION_KEY_TYPE,
            ..FindCoordinatorRequest::default()
        };
        let found = self.client.call_any_up_to(find, VERSION).await?;
        check(topic, found.error_code)?;
        let at = (BrokerId::new(found.node_id), topic);

        let init = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..InitProducerIdRequest::default()
        };
        let producer = self.call(at, init.clone(), |response| response.error_code).await?;

        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.into(),
            v3_and_below_producer_id: producer.producer_id,
            v3_and_below_producer_epoch: producer.producer_epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: topic.as_str().into(),
                partitions: (0..count).collect(),
                ..AddPartitionsToTxnTopic::default()
            }],
            ..AddPartitionsToTxnRequest::default()
        };
        let added = self.call(at, add, |response| {
            let topics = response.results_by_topic_v3_and_below.iter();
            let results = topics.flat_map(|topic| &topic.results_by_partition);
            let mut codes = results.map(|result| result.partition_error_code);
            // `OPERATION_NOT_ATTEMPTED` only accompanies another partition's error.
            let cause =
                codes.find(|code| !code.is_none() && *code != ErrorCode::OPERATION_NOT_ATTEMPTED);
            cause.unwrap_or(ErrorCode::NONE)
        });
        added.await?;

        let end = EndTxnRequest {
            transactional_id: id.into(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            committed: true,
            ..EndTxnRequest::default()
        };
        self.call(at, end, |response| response.error_code).await?;

        // The coordinator writes the markers after its response, and refuses this until it has.
        self.call(at, init, |response| response.error_code).await.map(drop)
    }

    /// Repeats `request` while the coordinator completes the previous transaction.
    async fn call<R: Rpc + Clone>(
        &self,
        (coordinator, topic): (BrokerId, &TopicName),
        request: R,
        code: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, ClientError> {
        let (clock, config) = (&*self.client.env().clock, self.client.config());
        let deadline = clock.monotonic() + config.api_timeout;
        let mut backoff = Backoff::new(FIRST_BACKOFF, config.retry_backoff);
        while clock.monotonic() < deadline {
            let timeout = config.request_timeout;
            let response =
                self.client.call_broker(coordinator, request.clone(), VERSION, timeout).await?;
            let code = code(&response);
            if code != ErrorCode::CONCURRENT_TRANSACTIONS {
                return check(topic, code).map(|()| response);
            }
            timer::sleep(clock, backoff.next_delay()).await;
        }
        Err(ClientError::Timeout { what: writing(topic), after: config.api_timeout })
    }
}

fn writing(topic: &TopicName) -> String {
    format!("writing a transaction marker to topic {topic}")
}

fn check(topic: &TopicName, code: ErrorCode) -> Result<(), ClientError> {
    if code.is_none() {
        return Ok(());
    }
    Err(ClientError::Api { what: writing(topic), error: ApiError { code, message: None } })
}
