//! Consumer lag, by partition and in total.

use std::collections::BTreeMap;

use axum::response::Response;
use keld_client::{GroupDescription, GroupMember, OffsetSpec};
use keld_types::{ErrorCode, IsolationLevel, TopicPartition};
use serde::Serialize;

use super::groups::{self, consumer_location, lag_location};
use super::partial_response::{Checked, is_partial};
use super::partitions::PartitionId;
use super::response_envelope::{Link, Location, Resource};
use crate::error::{RestError, Result};
use crate::request::{Request, ok};

/// A group's position in one partition.
struct Position<'a> {
    partition: TopicPartition,
    committed: i64,
    end: i64,
    /// The consumer to which the partition is assigned.
    member: Option<&'a GroupMember>,
}

#[derive(Serialize)]
struct Lag<'a> {
    consumer_group_id: &'a str,
    #[serde(flatten)]
    id: PartitionId,
    current_offset: i64,
    log_end_offset: i64,
    lag: i64,
    consumer_id: Option<&'a str>,
    instance_id: Option<&'a str>,
    client_id: Option<&'a str>,
}

#[derive(Serialize)]
struct LagSummary<'a> {
    consumer_group_id: &'a str,
    max_lag_consumer_id: Option<&'a str>,
    max_lag_instance_id: Option<&'a str>,
    max_lag_client_id: Option<&'a str>,
    max_lag_topic_name: Option<&'a str>,
    max_lag_partition_id: Option<i32>,
    max_lag: i64,
    total_lag: i64,
    max_lag_consumer: Option<Link>,
    max_lag_partition: Option<Link>,
}

impl<'a> Position<'a> {
    fn lag(&self) -> i64 {
        (self.end - self.committed).max(0)
    }

    fn resource(&self, request: &'a Request) -> Resource<'a, Lag<'a>> {
        let lag = Lag {
            consumer_group_id: request.param("group"),
            id: (&self.partition).into(),
            current_offset: self.committed,
            log_end_offset: self.end,
            lag: self.lag(),
            consumer_id: self.member.map(|member| member.member_id.as_str()),
            instance_id: self.member.and_then(|member| member.instance_id.as_deref()),
            client_id: self.member.map(|member| member.client_id.as_str()),
        };
        lag_location(request, &self.partition).resource("KafkaConsumerLag", lag)
    }
}

/// Returns the group's position in each partition that has a committed offset, or just in the
/// partition `only` if that is given.
///
/// An unknown end offset is an error, because leaving the partition out would understate the lag.
async fn positions<'a>(
    request: &Request,
    group: &'a GroupDescription,
    only: Option<&TopicPartition>,
) -> Result<Vec<Position<'a>>> {
    let admin = request.admin();
    let mut committed = admin.list_group_offsets(&group.group, None).await?;
    committed.retain(|partition, _| only.is_none_or(|only| only == partition));
    let specs = committed.keys().map(|partition| (partition.clone(), OffsetSpec::Latest)).collect();
    let mut ends = admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await?;
    let mut owners: BTreeMap<&TopicPartition, &GroupMember> = BTreeMap::new();
    for member in &group.members {
        for partition in &member.assignment {
            owners.entry(partition).or_insert(member);
        }
    }

    let mut positions = Vec::new();
    for (partition, committed) in committed {
        let end = match ends.remove(&partition) {
            Some(Ok(end)) => end.offset.get(),
            Some(Err(error)) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                return Err(RestError::from(error).at(format!("end offset of {partition}")));
            }
            // The topic has been deleted.
            Some(Err(_)) | None => continue,
        };
        let member = owners.get(&partition).copied();
        positions.push(Position { partition, committed: committed?.offset.get(), end, member });
    }
    Ok(positions)
}

pub(crate) async fn list(request: &Request) -> Result<Response> {
    let group = groups::describe(request).await?;
    let positions = positions(request, &group, None).await?;
    let partial = is_partial(request).await?;
    let lags = positions.iter().map(|position| position.resource(request));
    let location = Location::group(request, group.group.as_str()).path("lags");
    ok(Checked { response: location.list("KafkaConsumerLag", lags), partial })
}

pub(crate) async fn get(request: &Request) -> Result<Response> {
    let (group, partition) = (groups::describe(request).await?, request.partition()?);
    if let Some(error) =
        request.admin().topic_denial(std::slice::from_ref(&partition.topic)).await?
    {
        return Err(error.into());
    }
    let position = positions(request, &group, Some(&partition)).await?.pop().ok_or_else(|| {
        let message = format!("group {} has no committed offset for {partition}", group.group);
        RestError::not_found(404, message)
    })?;
    ok(position.resource(request))
}

pub(crate) async fn summary(request: &Request) -> Result<Response> {
    let group = groups::describe(request).await?;
    let positions = positions(request, &group, None).await?;
    let partial = is_partial(request).await?;
    let max = positions.iter().max_by_key(|position| position.lag());
    let member = max.and_then(|position| position.member);
    let summary = LagSummary {
        consumer_group_id: group.group.as_str(),
        max_lag_consumer_id: member.map(|member| member.member_id.as_str()),
        max_lag_instance_id: member.and_then(|member| member.instance_id.as_deref()),
        max_lag_client_id: member.map(|member| member.client_id.as_str()),
        max_lag_topic_name: max.map(|max| max.partition.topic.as_str()),
        max_lag_partition_id: max.map(|max| max.partition.partition.get()),
        max_lag: max.map_or(0, Position::lag),
        total_lag: positions.iter().map(Position::lag).sum(),
        max_lag_consumer: member.map(|member| consumer_location(request, member).link()),
        max_lag_partition: max.map(|max| Location::partition(request, &max.partition).link()),
    };
    let location = Location::group(request, group.group.as_str()).singleton("lag-summary");
    ok(Checked { response: location.resource("KafkaConsumerGroupLagSummary", summary), partial })
}
