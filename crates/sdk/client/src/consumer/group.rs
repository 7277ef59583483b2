//! A consumer's group membership, independent of the group protocol.

use super::GroupMetadata;
use super::classic_protocol::{ClassicMember, Joined};
use super::commit::{Committer, commit};
use super::consumer_protocol::Member;
use crate::admin::GroupOffset;
use crate::client::Client;
use crate::error::ClientError;
use futures_util::future::BoxFuture;
use keld_env::Monotonic;
use keld_types::{GroupId, TopicPartition};
use std::collections::BTreeMap;

/// A consumer's group membership, with one variant per `group.protocol`.
#[derive(Debug)]
pub(super) enum Group {
    Classic(ClassicMember),
    Consumer(Member),
}

/// Waits for the next event of the consumer's group. Returns the result of a completed join in the
/// classic protocol, or `None` if the membership changed in another way.
pub(super) async fn event(group: &mut Option<Group>) -> Option<Result<Joined, ClientError>> {
    match group {
        Some(Group::Classic(member)) => member.event().await,
        Some(Group::Consumer(member)) => {
            member.changed().await;
            None
        }
        None => std::future::pending().await,
    }
}

impl Group {
    pub(super) fn id(&self) -> &GroupId {
        match self {
            Self::Classic(member) => member.group_id(),
            Self::Consumer(member) => member.group_id(),
        }
    }

    fn client(&self) -> &Client {
        match self {
            Self::Classic(member) => member.client(),
            Self::Consumer(member) => member.client(),
        }
    }

    pub(super) fn member_id(&self) -> Option<String> {
        match self {
            Self::Classic(member) => member.member_id(),
            Self::Consumer(member) => member.metadata().ok().map(|metadata| metadata.member_id),
        }
    }

    /// Returns the group ID, member ID and generation to send with an offset commit. `committer`
    /// says whether the consumer commits as a group member or standalone. Fails for a member that
    /// has lost its membership.
    pub(super) fn metadata(&self, committer: Committer) -> Result<GroupMetadata, ClientError> {
        match (committer, self) {
            (Committer::Standalone, _) => Ok(GroupMetadata::standalone(self.id().clone())),
            (Committer::Member, Self::Classic(member)) => member.metadata(),
            (Committer::Member, Self::Consumer(member)) => member.metadata(),
        }
    }

    /// Records a poll, for the `max.poll.interval.ms` check.
    pub(super) fn polled(&self, now: Monotonic) {
        match self {
            Self::Classic(member) => member.polled(now),
            Self::Consumer(member) => member.polled(now),
        }
    }

    /// Whether the member was evicted since the last call. If so, the caller must drop all its
    /// partitions.
    pub(super) fn take_lost(&self) -> bool {
        match self {
            Self::Classic(member) => member.take_lost(),
            Self::Consumer(member) => member.take_lost(),
        }
    }

    /// Commits offsets. A [`Committer::Member`] commit fails if the membership is lost.
    pub(super) fn commit<'a>(
        &'a self,
        offsets: &'a BTreeMap<TopicPartition, GroupOffset>,
        committer: Committer,
    ) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let on_error = |code| match self {
                Self::Classic(member) => member.commit_failed(code),
                Self::Consumer(member) if committer == Committer::Member => {
                    member.commit_failed(code)
                }
                Self::Consumer(_) => {}
            };
            commit(self.client(), offsets, || self.metadata(committer), on_error).await
        })
    }

    /// Leaves the group. A static member keeps its partitions until its session times out, since it
    /// may return.
    pub(super) async fn leave(&self) -> Result<(), ClientError> {
        match self {
            Self::Classic(member) => member.leave("the consumer is being closed").await,
            Self::Consumer(member) => member.leave().await,
        }
    }
}
