//! Uniform access to the members and offsets of consumer, streams and share groups.
//!
//! Consumer and streams groups commit offsets. For a share group, the start offset takes their
//! place.

use std::collections::BTreeMap;

use keld_client::{
    Admin, ApiError, ApiResult, ClientError, GroupDescription, GroupOffset, OffsetSpec,
};
use keld_types::{ErrorCode, GroupId, IsolationLevel, LeaderEpoch, Offset, TopicPartition};

use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;

/// The protocol type of share groups.
const SHARE: &str = "share";

/// A group's next offset by partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

type Described = ApiResult<GroupDescription>;

/// Describes a group of any type. A streams member's assignment is the partitions that its tasks
/// read.
pub async fn described(admin: &Admin, group: &GroupId) -> Result<Described, Failure> {
    let groups = std::slice::from_ref(group);
    let of_consumers = admin.describe_groups(groups).await?.remove(group);
    let missing = match of_consumers {
        Some(Err(error)) if error.code == ErrorCode::GROUP_ID_NOT_FOUND => error,
        Some(described) => return Ok(described),
        None => ApiError { code: ErrorCode::GROUP_ID_NOT_FOUND, message: None },
    };
    if let Some(mut found) = if_supported(admin.describe_streams_groups(groups).await)?
        && let Some(Ok(found)) = found.remove(group)
    {
        return Ok(Ok(found.as_consumers()));
    }
    if let Some(mut found) = if_supported(admin.describe_share_groups(groups).await)?
        && let Some(Ok(found)) = found.remove(group)
    {
        return Ok(Ok(found));
    }
    Ok(Err(missing))
}

/// Converts a broker's response about a group to `None` if the broker does not support that group
/// type.
fn if_supported<T>(response: Result<T, ClientError>) -> Result<Option<T>, Failure> {
    match response {
        Err(ClientError::Unsupported { .. }) => Ok(None),
        response => Ok(Some(response?)),
    }
}

/// Whether `group` really consumes `partition`, which is assigned to one of its members. This is
/// false only for the group of a pipe (built-in connector) and a partition of `__keld_pipes`. That
/// assignment only elects the node that runs a source pipe.
pub(crate) fn is_consumed(group: &GroupId, partition: &TopicPartition) -> bool {
    partition.topic.as_str() != keld_pipes::TOPIC || pipe_of(group.as_str()).is_none()
}

/// The name of the pipe that `group` belongs to, if any.
pub(crate) fn pipe_of(group: &str) -> Option<&str> {
    group.strip_prefix("keld-pipe-")
}

pub(super) fn is_share_group(described: &Described) -> bool {
    described.as_ref().is_ok_and(|found| found.protocol_type == SHARE)
}

/// A group's committed offsets, or a share group's start offsets.
pub(super) async fn committed(
    admin: &Admin,
    group: &GroupId,
    described: &Described,
) -> Result<Offsets, Failure> {
    if is_share_group(described) {
        let offsets = admin.list_share_group_offsets(group, None).await?.into_iter();
        let starts = offsets.filter_map(|(partition, result)| {
            Some((partition, result.ok().flatten()?.start_offset.get()))
        });
        return Ok(starts.collect());
    }
    let offsets = admin.list_group_offsets(group, None).await?.into_iter();
    let committed =
        offsets.filter_map(|(partition, result)| Some((partition, result.ok()?.offset.get())));
    Ok(committed.collect())
}

/// Returns a share group's lag by partition. Records past the start offset that have already been
/// delivered and settled do not count as lag. Empty for other group types.
pub(super) async fn share_lags(
    admin: &Admin,
    group: &GroupId,
    described: &Described,
) -> Result<Offsets, Failure> {
    if !is_share_group(described) {
        return Ok(Offsets::new());
    }
    let offsets = admin.list_share_group_offsets(group, None).await?.into_iter();
    Ok(offsets.filter_map(|(partition, it)| Some((partition, it.ok().flatten()?.lag?))).collect())
}

/// Sets the offsets of an inactive group.
pub(super) async fn set_offsets(
    admin: &Admin,
    group: &GroupId,
    described: &Described,
    offsets: &Offsets,
) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, Failure> {
    let offsets =
        offsets.iter().map(|(partition, offset)| (partition.clone(), Offset::new(*offset)));
    if is_share_group(described) {
        return Ok(admin.alter_share_group_offsets(group, &offsets.collect()).await?);
    }
    let committed =
        |offset| GroupOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() };
    let offsets = offsets.map(|(partition, offset)| (partition, committed(offset)));
    Ok(admin.alter_group_offsets(group, &offsets.collect()).await?)
}

/// Looks up the offset that `spec` selects, such as the earliest or the latest, in each partition.
/// Partitions that report an error are omitted.
pub(super) async fn list_offsets(
    admin: &Admin,
    partitions: impl Iterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let wanted = partitions.map(|partition| (partition, spec)).collect();
    let found = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    Ok(found
        .into_iter()
        .filter_map(|(partition, result)| Some((partition, result.ok()?.offset.get())))
        .collect())
}

/// Converts a coordinator's error into a failure that names the group.
pub(super) fn group_error(group: &GroupId, error: &ApiError) -> Failure {
    const LIST: &str = "`keld group list` shows all groups";
    if error.code == ErrorCode::GROUP_ID_NOT_FOUND {
        return Failure::failed(format!("group {group} does not exist")).with_hint(LIST);
    }
    Failure::failed(format!("group {group}: {}", kafka_message(error)))
        .with_hint(error.advice().unwrap_or(LIST))
}

/// Fails for a group that has neither a description nor offsets. Brokers before Kafka 4.0 describe
/// an unknown group as `Dead`.
pub(super) fn check_exists(group: &GroupId, described: &Described, has_offsets: bool) -> Outcome {
    match described {
        _ if has_offsets => Ok(()),
        Err(error) => Err(group_error(group, error)),
        Ok(description) if description.state == "Dead" => {
            let error = ApiError { code: ErrorCode::GROUP_ID_NOT_FOUND, message: None };
            Err(group_error(group, &error))
        }
        Ok(_) => Ok(()),
    }
}
