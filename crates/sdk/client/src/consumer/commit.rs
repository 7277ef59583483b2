//! Offset commits of a consumer, with either group protocol.

use super::GroupMetadata;
use crate::admin::{GroupOffset, OFFSETS_BY_NAME_VERSION, commit_request};
use crate::client::Client;
use crate::error::{ApiError, ClientError};
use keld_types::{ErrorCode, GroupId, TopicPartition};
use keld_wire::Str;
use keld_wire::messages::OffsetCommitRequest;
use std::collections::BTreeMap;

/// Whether a consumer commits offsets as a member of its group or as a standalone consumer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Committer {
    /// The consumer commits offsets as a group member, for the partitions that the group assigned
    /// to it.
    Member,
    /// The consumer commits offsets for manually assigned partitions, without being a group member.
    /// The coordinator allows this only while the group has no members.
    Standalone,
}

/// Returns the error for an offset commit by a consumer that was evicted from group `id`. Such a
/// commit must not be sent. If the group had become empty, the coordinator would accept it as a
/// standalone consumer's commit, and it would overwrite newer offsets.
pub(super) fn not_a_member(id: &GroupId) -> ClientError {
    let message = "this consumer is not a member of the group; poll again to rejoin";
    ClientError::Api {
        what: format!("committing offsets of group {id}"),
        error: ApiError { code: ErrorCode::UNKNOWN_MEMBER_ID, message: Some(message.to_owned()) },
    }
}

/// Commits `offsets` to the group coordinator, with retries. Each attempt calls `identity` for the
/// current member ID and epoch, because a heartbeat may have advanced the epoch. `on_error` is
/// called with the error code of each rejected attempt.
pub(super) async fn commit(
    client: &Client,
    offsets: &BTreeMap<TopicPartition, GroupOffset>,
    identity: impl Fn() -> Result<GroupMetadata, ClientError>,
    on_error: impl Fn(ErrorCode),
) -> Result<(), ClientError> {
    if offsets.is_empty() {
        return Ok(());
    }
    let attempt = || async {
        let GroupMetadata { group, generation, member_id, instance_id } = identity()?;
        let request = OffsetCommitRequest {
            generation_id_or_member_epoch: generation,
            member_id: Str::from(&member_id),
            group_instance_id: instance_id.as_ref().map(Str::from),
            ..commit_request(&group, offsets)
        };
        let timeout = client.config().request_timeout;
        let response =
            client.call_coordinator(&group, request, OFFSETS_BY_NAME_VERSION, timeout).await?;
        for topic in &response.topics {
            for partition in topic.partitions.iter().filter(|it| !it.error_code.is_none()) {
                let (code, index) = (partition.error_code, partition.partition_index);
                client.check_coordinator(&group, code);
                on_error(code);
                let what =
                    || format!("committing an offset of {}-{index} for group {group}", topic.name);
                ClientError::check(what, code, None)?;
            }
        }
        Ok(())
    };
    let is_retriable = |error: &ClientError| {
        error.is_retriable() || error.code() == Some(ErrorCode::STALE_MEMBER_EPOCH)
    };
    client.retrying_if("OffsetCommit", is_retriable, attempt).await
}
