//! The inputs of one run of a cluster link's group offset sync, and the messages for groups whose
//! offsets it cannot copy.

use super::eligible_mirrors::Mirrors;
use super::group_listing::GroupKind;
use crate::links::broker_handles::Shared;
use crate::links::link::Link;
use crate::links::source_cluster_requests::Source;
use keld_client::ClientError;
use keld_links::GroupProblem;
use keld_types::{ErrorCode, GroupId};

/// The message that a cluster link reports for a group whose offsets it cannot sync yet, because
/// the failback of one of the group's topics has only just begun.
pub(super) const PENDING: &str =
    "the link has not matched the topic with its source yet; see `keld link describe`";

/// The inputs shared by all groups in one run of a cluster link's offset sync.
pub(super) struct Pass<'a> {
    pub(super) shared: &'a Shared,
    pub(super) link: &'a Link,
    pub(super) source: &'a Source,
    pub(super) mirrors: Mirrors,
}

impl Pass<'_> {
    /// Drops the `loss` of a moved group if the link has a prefix, because each cluster then has
    /// its own groups.
    pub(super) fn relevant(&self, loss: Option<GroupProblem>) -> Option<GroupProblem> {
        loss.filter(|_| self.link.config.prefix.is_empty())
    }
}

/// A group whose offsets a cluster link's offset sync examines.
pub(super) struct GroupSync {
    pub(super) group: GroupId,
    pub(super) kind: GroupKind,
    /// Whether to fetch the group's offsets from the source cluster. False for a group that exists
    /// only in this cluster, which is still examined because its offsets may point into a truncated
    /// log.
    pub(super) ask_source: bool,
}

/// Builds the problem message for a group whose offsets the source cluster did not return.
pub(super) fn source_problem(error: &ClientError) -> String {
    match error {
        ClientError::Api { error, .. } if error.code == ErrorCode::GROUP_AUTHORIZATION_FAILED => {
            "the link's user may not read its offsets: grant DESCRIBE on the group at the source, or \
             add the group to the link's `groups.exclude`"
                .to_owned()
        }
        _other => format!("cannot read its offsets at the source ({error}): check its coordinator there"),
    }
}

/// Builds the problem message for a group whose copied offsets this cluster did not accept.
pub(super) fn write_problem(code: ErrorCode) -> String {
    let next = match code {
        ErrorCode::GROUP_ID_NOT_FOUND => {
            "a group of another type has its name here; delete that group, or add the name to the \
             link's `groups.exclude`"
        }
        ErrorCode::OFFSET_METADATA_TOO_LARGE => "raise `offset.metadata.max.bytes` here",
        _other => "the link retries; if this lasts, run `keld cluster health`",
    };
    format!("this cluster refused its offsets ({code}): {next}")
}
