//! Uniform access to the members and offsets of consumer, streams and share groups.
//!
//! Consumer and streams groups commit offsets. For a share group, the start offset takes their
//! place.

use std::collections::BTreeMap;

use keld_client::{Admin, ApiError, ApiResult, ClientError, GroupDescription, GroupOffset};
use keld_types::{ErrorCode, GroupId, LeaderEpoch, Offset, TopicPartition};

use keld_ops::failure::Failure;

/// The protocol type of share groups.
const SHARE: &str = "share";

/// A group's next offset by partition.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

type Described = ApiResult<GroupDescription>;

/// Describes a group of any type. A streams member's assignment is the partitions that its tasks
/// read.
pub(in crate::verbs) async fn described(
    admin: &Admin,
    group: &GroupId,
) -> Result<Described, Failure> {
    let groups = std::slice::from_ref(group);
    let of_consumers = admin.describe_groups(groups).await?.remove(group);
    let missing = match of_consumers {
        Some(Err(error)) if error.code == ErrorCode::GROUP_ID_NOT_FOUND => error,
        Some(described) => return Ok(described),
        None => ApiError { code: ErrorCode::GROUP_ID_NOT_FOUND, message: None },
    };
    if let Some(mut found) = known(admin.describe_streams_groups(groups).await)?
        && let Some(Ok(found)) = found.remove(group)
    {
        return Ok(Ok(found.as_consumers()));
    }
    if let Some(mut found) = known(admin.describe_share_groups(groups).await)?
        && let Some(Ok(found)) = found.remove(group)
    {
        return Ok(Ok(found));
    }
    Ok(Err(missing))
}

/// Maps the error of a broker that does not support the group type to `None`.
fn known<T>(answer: Result<T, ClientError>) -> Result<Option<T>, Failure> {
    match answer {
        Err(ClientError::Unsupported { .. }) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

fn shares(described: &Described) -> bool {
    described.as_ref().is_ok_and(|found| found.protocol_type == SHARE)
}

/// A group's committed offsets, or a share group's start offsets.
pub(super) async fn committed(
    admin: &Admin,
    group: &GroupId,
    described: &Described,
) -> Result<Offsets, Failure> {
    if shares(described) {
        let offsets = admin.list_share_group_offsets(group, None).await?.into_iter();
        let begun = offsets.filter_map(|(partition, result)| {
            Some((partition, result.ok().flatten()?.start_offset.get()))
        });
        return Ok(begun.collect());
    }
    let offsets = admin.list_group_offsets(group, None).await?.into_iter();
    let committed =
        offsets.filter_map(|(partition, result)| Some((partition, result.ok()?.offset.get())));
    Ok(committed.collect())
}

/// Sets the offsets of an inactive group.
pub(super) async fn set(
    admin: &Admin,
    group: &GroupId,
    described: &Described,
    offsets: &Offsets,
) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, Failure> {
    let offsets =
        offsets.iter().map(|(partition, offset)| (partition.clone(), Offset::new(*offset)));
    if shares(described) {
        return Ok(admin.alter_share_group_offsets(group, &offsets.collect()).await?);
    }
    let committed =
        |offset| GroupOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() };
    let offsets = offsets.map(|(partition, offset)| (partition, committed(offset)));
    Ok(admin.alter_group_offsets(group, &offsets.collect()).await?)
}
