//! Blocks writes to a topic for the last step of a rename.
//!
//! The fence is `max.message.bytes=0`. Every Keld and Apache Kafka broker enforces it, and setting
//! it needs no permission beyond the topic.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Admin, ApiResult, ConfigOperation, ConfigResourceType, PartitionDescription};
use keld_types::{BrokerId, ErrorCode, TopicName};
use keld_wire::messages::describe_configs_request::DescribeConfigsResource;
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use keld_wire::messages::{DescribeConfigsRequest, OffsetForLeaderEpochRequest};

use super::copy::resource;
use crate::backup::save;
use crate::command_error::{Failure, Outcome};

pub(super) const CONFIG: &str = "max.message.bytes";
const FENCED: &str = "0";

/// How long a leader may take to apply the fence.
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Whether a topic with these config overrides is fenced.
pub(super) fn is_set(configs: &BTreeMap<String, String>) -> bool {
    configs.get(CONFIG).is_some_and(|value| value == FENCED)
}

pub(super) async fn set(admin: &Admin, topic: &TopicName) -> Result<ApiResult<()>, Failure> {
    alter(admin, topic, ConfigOperation::Set(FENCED.to_owned())).await
}

/// Restores the limit from `configs`, the topic's overrides before the fence.
pub(super) async fn lift(
    admin: &Admin,
    topic: &TopicName,
    configs: &BTreeMap<String, String>,
) -> Outcome {
    let before = configs.get(CONFIG).cloned();
    Ok(alter(admin, topic, before.map_or(ConfigOperation::Delete, ConfigOperation::Set)).await??)
}

async fn alter(
    admin: &Admin,
    topic: &TopicName,
    operation: ConfigOperation,
) -> Result<ApiResult<()>, Failure> {
    let changes = BTreeMap::from([(resource(topic), vec![(CONFIG.to_owned(), operation)])]);
    Ok(admin.alter_configs(&changes, false).await?.into_values().collect())
}

/// Returns the log end offset of each partition. With `is_fenced`, first waits until its leader
/// enforces the fence. The high watermark would not do: it can be below an `acks=1` record.
pub(super) async fn log_ends(
    admin: &Admin,
    topic: &TopicName,
    is_fenced: bool,
) -> Result<BTreeMap<i32, i64>, Failure> {
    let mut by_leader: BTreeMap<BrokerId, Vec<PartitionDescription>> = BTreeMap::new();
    for partition in save::describe(admin, topic).await?.1.partitions {
        let leaderless = || Failure::failed(format!("{topic}-{} has no leader", partition.index));
        let leader = partition.leader.ok_or_else(leaderless)?;
        by_leader.entry(leader).or_default().push(partition);
    }

    let client = admin.client();
    let mut ends = BTreeMap::new();
    for (leader, partitions) in by_leader {
        if is_fenced {
            wait_until_enforced(admin, topic, leader).await?;
        }
        let partitions = partitions.iter().map(|partition| OffsetForLeaderPartition {
            partition: partition.index.get(),
            current_leader_epoch: partition.leader_epoch.get(),
            leader_epoch: partition.leader_epoch.get(),
            ..OffsetForLeaderPartition::default()
        });
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![OffsetForLeaderTopic {
                topic: topic.as_str().into(),
                partitions: partitions.collect(),
                ..OffsetForLeaderTopic::default()
            }],
            ..OffsetForLeaderEpochRequest::default()
        };
        let timeout = client.config().request_timeout;
        let response = client.call_broker(leader, request, i16::MAX, timeout).await?;
        for found in response.topics.iter().flat_map(|topic| &topic.partitions) {
            if found.error_code != ErrorCode::NONE || found.end_offset < 0 {
                return Err(Failure::failed(format!(
                    "broker {leader} did not confirm the end of {topic}-{}: {}",
                    found.partition, found.error_code
                )));
            }
            ends.insert(found.partition, found.end_offset);
        }
    }
    Ok(ends)
}

async fn wait_until_enforced(admin: &Admin, topic: &TopicName, broker: BrokerId) -> Outcome {
    let client = admin.client();
    let clock = &client.env().clock;
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: ConfigResourceType::Topic.id(),
            resource_name: topic.as_str().into(),
            configuration_keys: Some(vec![CONFIG.into()]),
            ..DescribeConfigsResource::default()
        }],
        ..DescribeConfigsRequest::default()
    };

    let deadline = clock.monotonic() + APPLY_TIMEOUT;
    while clock.monotonic() < deadline {
        let response = client.call_broker(broker, request.clone(), i16::MAX, APPLY_TIMEOUT).await?;
        let is_enforced = (response.results.iter().flat_map(|result| &result.configs))
            .any(|entry| &*entry.name == CONFIG && entry.value.as_deref() == Some(FENCED));
        if is_enforced {
            return Ok(());
        }
        clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
    }
    Err(Failure::failed(format!("broker {broker} has not blocked writes to {topic}")))
}
