//! Validation of offset commits and fetches in consumer groups.

use super::ConsumerGroup;
use keld_types::{ErrorCode, PartitionIndex, TopicId};

/// First OffsetCommit version that supports member epochs.
const EPOCH_VERSION: i16 = 9;

/// The member identity in an offset commit request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitIdentity<'a> {
    pub(crate) member: &'a str,
    pub(crate) epoch: i32,
    /// The OffsetCommit version, or `None` for a transactional commit.
    pub(crate) api_version: Option<i16>,
}

impl ConsumerGroup {
    /// Validates an offset commit. A member with a stale epoch may commit partitions that it has
    /// owned since that epoch (KIP-1251).
    pub(crate) fn validate_commit(
        &self,
        by: CommitIdentity<'_>,
        mut partitions: impl Iterator<Item = (TopicId, PartitionIndex)>,
    ) -> Result<(), ErrorCode> {
        if by.epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.members.get(by.member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let is_classic = member.info().classic.is_some();
        if !is_classic && by.api_version.is_some_and(|version| version < EPOCH_VERSION) {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        let current = member.current();
        let had = |(topic, partition)| {
            current.held_since(topic, partition).is_some_and(|since| since <= by.epoch)
        };
        let may_commit = by.epoch == current.epoch
            || (by.epoch >= 0 && by.epoch < current.epoch && partitions.all(had));
        if may_commit { Ok(()) } else { Err(stale(is_classic)) }
    }

    /// Validates an offset fetch. It must have either no member identity or the member's current
    /// epoch.
    pub(crate) fn validate_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = self.members.get(member.unwrap_or_default());
        let member = member.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if member.current().epoch == epoch {
            return Ok(());
        }
        Err(stale(member.info().classic.is_some()))
    }
}

fn stale(is_classic: bool) -> ErrorCode {
    if is_classic { ErrorCode::ILLEGAL_GENERATION } else { ErrorCode::STALE_MEMBER_EPOCH }
}
